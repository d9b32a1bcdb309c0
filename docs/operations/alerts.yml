# Prometheus rules for the metrics of packages broker/otel and dedup/otel. README.md explains
# each alert and what to do about it. Adjust the thresholds to your service.
groups:
  - name: onceline-records
    rules:
      # The share of messages of which the store couldn't say whether they were new: it
      # wasn't there, it keeps no markers of their time, or they are older than markers
      # are kept and were applied all the same.
      - record: dedup_store_miss_rate
        expr: |
          (
            sum by (job, onceline_consumer, onceline_guard) (rate(onceline_dedup_messages_total{onceline_outcome=~"unknown|outside_window"}[5m]))
            + (
              sum by (job, onceline_consumer, onceline_guard) (rate(onceline_dedup_late_total[5m]))
              or 0 * sum by (job, onceline_consumer, onceline_guard) (rate(onceline_dedup_messages_total[5m]))
            )
          )
          / (sum by (job, onceline_consumer, onceline_guard) (rate(onceline_dedup_messages_total[5m])) > 0)
      - record: onceline:duplicates_caught:rate5m
        expr: sum by (job, onceline_consumer, onceline_guard) (rate(duplicates_caught_total[5m]))
      - record: onceline:relay_retry_age_seconds:p99_10m
        expr: histogram_quantile(0.99, sum by (job, messaging_destination_name, le) (rate(onceline_relay_retry_age_seconds_bucket[10m])))
      - record: onceline:publish_age_seconds:p99_10m
        expr: histogram_quantile(0.99, sum by (job, messaging_destination_name, le) (rate(onceline_publish_age_seconds_bucket[10m])))
      # A service's events that are retrying or blocked. Each replica reports them all.
      - record: onceline:retry_messages:sum
        expr: sum by (job, messaging_destination_name, onceline_group) (max by (job, messaging_destination_name, onceline_group, onceline_state) (last_over_time(onceline_retry_messages[3m])))

  - name: onceline-effects
    rules:
      - alert: OncelineDuplicatesApplied
        # The second half is for a process that began with a number above zero.
        expr: |
          increase(duplicate_processing_total[1h]) > 0
          or (duplicate_processing_total > 0 unless duplicate_processing_total offset 1h)
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.onceline_consumer }} has applied effects more than once"
          runbook: docs/operations/README.md#oncelineduplicatesapplied
      - alert: OncelineDuplicatesSuspected
        expr: sum by (job, onceline_consumer, onceline_guard) (increase(onceline_dedup_suspected_duplicates_total[15m])) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.onceline_consumer }} may have applied {{ $value | humanize }} effects twice"
          runbook: docs/operations/README.md#oncelineduplicatessuspected
      - alert: OncelineStoreMisses
        expr: dedup_store_miss_rate > 0.001
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "the store of {{ $labels.onceline_consumer }} can't say of {{ $value | humanizePercentage }} of the messages whether they are new"
          runbook: docs/operations/README.md#oncelinestoremisses
      - alert: OncelinePartitionsRunOut
        expr: min by (job, onceline_store) (onceline_dedup_partitions_left_seconds) < 86400
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "the day partitions of {{ $labels.onceline_store }} run out in less than a day"
          runbook: docs/operations/README.md#oncelinepartitionsrunout
      - alert: OncelineOutsideWindow
        expr: sum by (job, onceline_consumer, onceline_guard) (increase(onceline_dedup_messages_total{onceline_outcome="outside_window"}[15m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.onceline_consumer }} gets messages of a time of which no markers are kept"
          runbook: docs/operations/README.md#oncelineoutsidewindow
      - alert: OncelineLateApplied
        expr: sum by (job, onceline_consumer, onceline_guard) (increase(onceline_dedup_late_total[15m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.onceline_consumer }} applies messages that are older than its markers are kept"
          runbook: docs/operations/README.md#oncelinelateapplied
      - alert: OncelineStuckRecords
        expr: sum by (job, onceline_consumer, onceline_guard) (increase(stuck_processing_records_total[15m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.onceline_consumer }} finds messages begun by somebody who crashed or froze"
          runbook: docs/operations/README.md#oncelinestuckrecords
      - alert: OncelineCallsOpen
        expr: max by (job, onceline_consumer) (onceline_calls_open) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} calls of {{ $labels.onceline_consumer }} wait for somebody to decide"
          runbook: docs/operations/README.md#oncelinecallsopen
      - alert: OncelineEffectsHang
        expr: |
          sum by (job, instance, onceline_consumer, onceline_guard) (onceline_dedup_running) > 0
          and sum by (job, instance, onceline_consumer, onceline_guard) (increase(onceline_dedup_messages_total[10m])) == 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} messages are at work in {{ $labels.onceline_consumer }} on {{ $labels.instance }}, and none ends"
          runbook: docs/operations/README.md#oncelineeffectshang
      - alert: OncelineDuplicatesSpike
        expr: |
          onceline:duplicates_caught:rate5m > 1
          and onceline:duplicates_caught:rate5m > 5 * avg_over_time(onceline:duplicates_caught:rate5m[1d])
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.onceline_consumer }} catches {{ $value | humanize }} duplicates a second, far more than usual"
          runbook: docs/operations/README.md#oncelineduplicatesspike
      - alert: OncelineInFlight
        expr: |
          sum by (job, onceline_consumer, onceline_guard) (rate(onceline_dedup_messages_total{onceline_outcome="in_flight"}[10m]))
          / (sum by (job, onceline_consumer, onceline_guard) (rate(onceline_dedup_messages_total[10m])) > 0) > 0.05
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the messages of {{ $labels.onceline_consumer }} meet another copy at work"
          runbook: docs/operations/README.md#oncelineinflight
      - alert: OncelineAmbiguousCommits
        expr: sum by (job, onceline_consumer, onceline_guard) (increase(onceline_dedup_ambiguous_commits_total[15m])) > 10
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.onceline_consumer }} loses the answers to commits"
          runbook: docs/operations/README.md#oncelineambiguouscommits
      - alert: OncelineFenced
        expr: sum by (job, onceline_consumer) (increase(onceline_dedup_fenced_total[10m])) > 5
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.onceline_consumer }} goes on with partitions that others own"
          runbook: docs/operations/README.md#oncelinefenced
      - alert: OncelineLeaseLost
        expr: sum by (job, onceline_consumer) (increase(onceline_dedup_lease_lost_total[15m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.onceline_consumer }} loses leases while effects run"
          runbook: docs/operations/README.md#oncelineleaselost
      - alert: OncelineSuspectIDs
        expr: sum by (job, onceline_consumer, onceline_guard) (increase(onceline_dedup_suspect_ids_total[1h])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.onceline_consumer }} gets messages whose IDs find no duplicates"
          runbook: docs/operations/README.md#oncelinesuspectids
      - alert: OncelineDeadLetters
        expr: sum by (job, onceline_consumer, onceline_guard, onceline_reason) (increase(onceline_dedup_decisions_total{onceline_decision="dead_letter"}[15m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.onceline_consumer }} dead-letters messages: {{ $labels.onceline_reason }}"
          runbook: docs/operations/README.md#oncelinedeadletters
      - alert: OncelineRebalances
        expr: sum by (job, instance, messaging_destination_name) (increase(consumer_group_rebalance_count_total[5m])) > 3
        labels: {severity: ticket}
        annotations:
          summary: "the group of {{ $labels.messaging_destination_name }} rebalances all the time"
          runbook: docs/operations/README.md#oncelinerebalances
      - alert: OncelineMetricsBlind
        expr: sum by (job, instance) (increase(onceline_dedup_query_errors_total[10m])) > 3
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} can't ask its stores for metrics"
          runbook: docs/operations/README.md#oncelinemetricsblind

  - name: onceline-outbox
    rules:
      - alert: OncelineRelayLag
        # After a pause of sending, the relay has ten minutes to catch up.
        expr: |
          max by (job, messaging_destination_name) (onceline_outbox_lag_seconds) > 60
          unless on (job, messaging_destination_name) last_over_time(onceline_pause_age_seconds{onceline_pause="topic"}[10m])
          unless on (job) last_over_time(onceline_pause_age_seconds{onceline_pause="all"}[10m])
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "messages of {{ $labels.messaging_destination_name }} wait for {{ $value | humanizeDuration }} to be sent"
          runbook: docs/operations/README.md#oncelinerelaylag
      - alert: OncelineRelayStopped
        expr: max by (job, messaging_destination_name, onceline_state) (onceline_outbox_messages{onceline_state=~"held|parked"}) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} messages of {{ $labels.messaging_destination_name }} are {{ $labels.onceline_state }}, and their keys wait behind them"
          runbook: docs/operations/README.md#oncelinerelaystopped
      - alert: OncelineRelayRetryAge
        expr: |
          onceline:relay_retry_age_seconds:p99_10m
          > on (job, messaging_destination_name) 0.5 * max by (job, messaging_destination_name) (onceline_relay_window_seconds)
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "retries of {{ $labels.messaging_destination_name }} come {{ $value | humanizeDuration }} after the first attempt, which the broker soon forgets"
          runbook: docs/operations/README.md#oncelinerelayretryage
      - alert: OncelinePublishAge
        expr: |
          onceline:publish_age_seconds:p99_10m
          > on (job, messaging_destination_name) 0.5 * max by (job, messaging_destination_name) (onceline_publish_window_seconds)
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "messages of {{ $labels.messaging_destination_name }} are sent {{ $value | humanizeDuration }} after their first attempt"
          runbook: docs/operations/README.md#oncelinepublishage
      - alert: OncelineRelayInDoubt
        expr: |
          sum by (job, messaging_destination_name) (rate(onceline_relay_messages_total{onceline_verdict="unknown"}[10m]))
          / (sum by (job, messaging_destination_name) (rate(onceline_relay_messages_total[10m])) > 0) > 0.05
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "the broker doesn't answer {{ $value | humanizePercentage }} of what is sent to {{ $labels.messaging_destination_name }}"
          runbook: docs/operations/README.md#oncelinerelayindoubt
      - alert: OncelineRelayErrors
        expr: sum by (job, messaging_destination_name) (increase(onceline_relay_errors_total[10m])) > 20
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "the relay of {{ $labels.messaging_destination_name }} fails again and again"
          runbook: docs/operations/README.md#oncelinerelayerrors

  # Each replica reports the whole backlog, so the rules take the maximum. A failed query
  # removes the gauges; last_over_time keeps a short failure from resetting an alert.
  - name: onceline-backlog
    rules:
      - alert: OncelineDeadLettersWaiting
        expr: max by (job, messaging_destination_name, onceline_group) (last_over_time(onceline_dead_letter_messages[3m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} dead letters wait in group {{ $labels.onceline_group }} of {{ $labels.messaging_destination_name }}"
          runbook: docs/operations/README.md#oncelinedeadletterswaiting
      - alert: OncelineRetriesWaiting
        # The range of three hours exceeds the longest default delay between two attempts.
        expr: |
          label_join(
            max by (job, messaging_destination_name, onceline_group) (last_over_time(onceline_retry_messages{onceline_state="retrying"}[3m])) > 0,
            "onceline_consumer", "/", "messaging_destination_name", "onceline_group")
          and ignoring (messaging_destination_name, onceline_group)
          sum by (job, onceline_consumer) (increase(onceline_dedup_decisions_total{onceline_decision="retry"}[3h])) > 0
          unless on (job, messaging_destination_name, onceline_group) last_over_time(onceline_pause_age_seconds{onceline_pause="group"}[10m])
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} events of {{ $labels.onceline_consumer }} wait for a retry"
          runbook: docs/operations/README.md#oncelineretrieswaiting
      - alert: OncelineRetriesGrowing
        # The age of the oldest due event can fall while the number grows, so this rule counts.
        expr: |
          onceline:retry_messages:sum > 100
          and onceline:retry_messages:sum > onceline:retry_messages:sum offset 10m
          unless on (job, messaging_destination_name, onceline_group) last_over_time(onceline_pause_age_seconds{onceline_pause="group"}[10m])
        for: 20m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} stored events wait in group {{ $labels.onceline_group }} of {{ $labels.messaging_destination_name }}, and their number keeps growing"
          runbook: docs/operations/README.md#oncelineretriesgrowing
      - alert: OncelineKeyBlocked
        expr: |
          max by (job, messaging_destination_name, onceline_group) (last_over_time(onceline_retry_oldest_age_seconds{onceline_state="blocked"}[3m])) > 1800
          unless on (job, messaging_destination_name, onceline_group) last_over_time(onceline_pause_age_seconds{onceline_pause="group"}[10m])
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "a key in group {{ $labels.onceline_group }} of {{ $labels.messaging_destination_name }} has been blocked for {{ $value | humanizeDuration }}"
          runbook: docs/operations/README.md#oncelinekeyblocked
      - alert: OncelineRetriesOverdue
        expr: |
          max by (job, messaging_destination_name, onceline_group) (last_over_time(onceline_retry_oldest_age_seconds{onceline_state="due"}[3m])) > 600
          unless on (job, messaging_destination_name, onceline_group) last_over_time(onceline_pause_age_seconds{onceline_pause="group"}[10m])
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "an event in group {{ $labels.onceline_group }} of {{ $labels.messaging_destination_name }} has been due for {{ $value | humanizeDuration }}, and no replica has taken it"
          runbook: docs/operations/README.md#oncelineretriesoverdue
      - alert: OncelinePausedLong
        expr: max by (job, onceline_pause, messaging_destination_name, onceline_group) (onceline_pause_age_seconds) > 3600
        labels: {severity: ticket}
        annotations:
          summary: "{{ if $labels.onceline_group }}group {{ $labels.onceline_group }}{{ else }}the sending{{ end }} of {{ or $labels.messaging_destination_name \"all topics\" }} has been paused for {{ $value | humanizeDuration }}"
          runbook: docs/operations/README.md#oncelinepausedlong
      - alert: OncelineBacklogOld
        expr: max by (job, messaging_destination_name, onceline_group) (last_over_time(onceline_backlog_oldest_age_seconds[3m])) > 900
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "the oldest message of group {{ $labels.onceline_group }} of {{ $labels.messaging_destination_name }} has waited for {{ $value | humanizeDuration }}"
          runbook: docs/operations/README.md#oncelinebacklogold
      - alert: OncelineBacklogStuck
        expr: |
          max by (job, messaging_destination_name, onceline_group) (last_over_time(onceline_backlog_messages{onceline_state="waiting"}[3m])) > 0
          unless sum by (job, messaging_destination_name, onceline_group) (rate(onceline_message_age_seconds_count[10m])) > 0
          unless on (job, messaging_destination_name, onceline_group) last_over_time(onceline_pause_age_seconds{onceline_pause="group"}[10m])
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} messages wait for group {{ $labels.onceline_group }} of {{ $labels.messaging_destination_name }}, which handles none"
          runbook: docs/operations/README.md#oncelinebacklogstuck
      - alert: OncelineBacklogGrowing
        expr: |
          max by (job, messaging_destination_name, onceline_group) (last_over_time(onceline_backlog_messages{onceline_state="waiting"}[3m])) > 1000
          and max by (job, messaging_destination_name, onceline_group) (deriv(onceline_backlog_messages{onceline_state="waiting"}[10m])) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "the backlog of group {{ $labels.onceline_group }} of {{ $labels.messaging_destination_name }} keeps growing"
          runbook: docs/operations/README.md#oncelinebackloggrowing
      - alert: OncelineMessagesLate
        expr: histogram_quantile(0.5, sum by (job, messaging_destination_name, onceline_group, le) (rate(onceline_message_age_seconds_bucket[10m]))) > 300
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "group {{ $labels.onceline_group }} of {{ $labels.messaging_destination_name }} handles most messages more than five minutes after they were sent"
          runbook: docs/operations/README.md#oncelinemessageslate
      - alert: OncelineBacklogUnknown
        expr: max by (job, messaging_destination_name, onceline_group) (onceline_backlog_up) == 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "the backlog of group {{ $labels.onceline_group }} of {{ $labels.messaging_destination_name }} can't be queried"
          runbook: docs/operations/README.md#oncelinebacklogunknown
