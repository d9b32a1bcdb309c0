# Each alert firing and, with other series, not:
#
#	promtool test rules docs/operations/alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'duplicate_processing_total{job="shop", instance="a", onceline_consumer="billing"}', values: '0x10 1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineDuplicatesApplied
        exp_alerts:
          - exp_labels: {job: shop, instance: a, onceline_consumer: billing, severity: page}
            exp_annotations:
              summary: "billing has applied effects more than once"
              runbook: docs/operations/README.md#oncelineduplicatesapplied
  - interval: 1m
    input_series:
      - {series: 'duplicate_processing_total{job="shop", instance="a", onceline_consumer="billing"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OncelineDuplicatesApplied, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'duplicate_processing_total{job="shop", instance="a", onceline_consumer="billing"}', values: '2x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineDuplicatesApplied
        exp_alerts:
          - exp_labels: {job: shop, instance: a, onceline_consumer: billing, severity: page}
            exp_annotations:
              summary: "billing has applied effects more than once"
              runbook: docs/operations/README.md#oncelineduplicatesapplied
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_suspected_duplicates_total{job="shop", instance="a", onceline_consumer="psp", onceline_guard="calls"}', values: '0x10 3x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineDuplicatesSuspected
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: psp, onceline_guard: calls, severity: page}
            exp_annotations:
              summary: "psp may have applied 3 effects twice"
              runbook: docs/operations/README.md#oncelineduplicatessuspected
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_suspected_duplicates_total{job="shop", instance="a", onceline_consumer="psp", onceline_guard="calls"}', values: '3x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OncelineDuplicatesSuspected, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="applied"}', values: '0+990x60'}
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="unknown"}', values: '0+10x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: OncelineStoreMisses
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: billing, onceline_guard: inbox, severity: page}
            exp_annotations:
              summary: "the store of billing can't say of 1% of the messages whether they are new"
              runbook: docs/operations/README.md#oncelinestoremisses
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="applied"}', values: '0+9999x60'}
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="unknown"}', values: '0+1x60'}
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="outside_window"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 30m, alertname: OncelineStoreMisses, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="applied"}', values: '0+1000x60'}
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="unknown"}', values: '0x60'}
      - {series: 'onceline_dedup_late_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox"}', values: '0+20x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: OncelineStoreMisses
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: billing, onceline_guard: inbox, severity: page}
            exp_annotations:
              summary: "the store of billing can't say of 2% of the messages whether they are new"
              runbook: docs/operations/README.md#oncelinestoremisses
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="applied"}', values: '0x60'}
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="unknown"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 30m, alertname: OncelineStoreMisses, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="outside_window"}', values: '0x10 1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineOutsideWindow
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: billing, onceline_guard: inbox, severity: ticket}
            exp_annotations:
              summary: "billing gets messages of a time of which no markers are kept"
              runbook: docs/operations/README.md#oncelineoutsidewindow
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="unknown"}', values: '0+1x60'}
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="outside_window"}', values: '7x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OncelineOutsideWindow, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_late_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox"}', values: '0x10 1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineLateApplied
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: billing, onceline_guard: inbox, severity: ticket}
            exp_annotations:
              summary: "billing applies messages that are older than its markers are kept"
              runbook: docs/operations/README.md#oncelinelateapplied
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_late_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox"}', values: '5x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OncelineLateApplied, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'stuck_processing_records_total{job="shop", instance="a", onceline_consumer="psp", onceline_guard="calls"}', values: '0x10 1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineStuckRecords
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: psp, onceline_guard: calls, severity: ticket}
            exp_annotations:
              summary: "psp finds messages begun by somebody who crashed or froze"
              runbook: docs/operations/README.md#oncelinestuckrecords
  - interval: 1m
    input_series:
      - {series: 'stuck_processing_records_total{job="shop", instance="a", onceline_consumer="psp", onceline_guard="calls"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OncelineStuckRecords, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_calls_open{job="shop", instance="a", onceline_consumer="psp", onceline_guard="calls"}', values: '0x5 2x30'}
    alert_rule_test:
      - eval_time: 30m
        alertname: OncelineCallsOpen
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: psp, severity: ticket}
            exp_annotations:
              summary: "2 calls of psp wait for somebody to decide"
              runbook: docs/operations/README.md#oncelinecallsopen
  - interval: 1m
    input_series:
      - {series: 'onceline_calls_open{job="shop", instance="a", onceline_consumer="psp", onceline_guard="calls"}', values: '0x20 1x5 0x30'}
    alert_rule_test:
      - {eval_time: 30m, alertname: OncelineCallsOpen, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_running{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox"}', values: '8x60'}
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="applied"}', values: '0+10x10 100x60'}
    alert_rule_test:
      - eval_time: 40m
        alertname: OncelineEffectsHang
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: billing, onceline_guard: inbox, instance: a, severity: page}
            exp_annotations:
              summary: "8 messages are at work in billing on a, and none ends"
              runbook: docs/operations/README.md#oncelineeffectshang
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_running{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox"}', values: '8x60'}
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="applied"}', values: '0+10x60'}
    alert_rule_test:
      - {eval_time: 40m, alertname: OncelineEffectsHang, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'duplicates_caught_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox"}', values: '0+60x360 21600+1200x120'}
    alert_rule_test:
      - eval_time: 7h
        alertname: OncelineDuplicatesSpike
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: billing, onceline_guard: inbox, severity: ticket}
            exp_annotations:
              summary: "billing catches 20 duplicates a second, far more than usual"
              runbook: docs/operations/README.md#oncelineduplicatesspike
  - interval: 1m
    input_series:
      - {series: 'duplicates_caught_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox"}', values: '0+1200x480'}
    alert_rule_test:
      - {eval_time: 7h, alertname: OncelineDuplicatesSpike, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="applied"}', values: '0+90x60'}
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="in_flight"}', values: '0+10x60'}
    alert_rule_test:
      - eval_time: 40m
        alertname: OncelineInFlight
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: billing, onceline_guard: inbox, severity: ticket}
            exp_annotations:
              summary: "10% of the messages of billing meet another copy at work"
              runbook: docs/operations/README.md#oncelineinflight
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="applied"}', values: '0+990x60'}
      - {series: 'onceline_dedup_messages_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_outcome="in_flight"}', values: '0+10x60'}
    alert_rule_test:
      - {eval_time: 40m, alertname: OncelineInFlight, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_ambiguous_commits_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox"}', values: '0+1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineAmbiguousCommits
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: billing, onceline_guard: inbox, severity: ticket}
            exp_annotations:
              summary: "billing loses the answers to commits"
              runbook: docs/operations/README.md#oncelineambiguouscommits
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_ambiguous_commits_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox"}', values: '0x10 3x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OncelineAmbiguousCommits, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_fenced_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="position"}', values: '0+1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineFenced
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: billing, severity: ticket}
            exp_annotations:
              summary: "billing goes on with partitions that others own"
              runbook: docs/operations/README.md#oncelinefenced
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_fenced_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="position"}', values: '0x15 2x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OncelineFenced, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_lease_lost_total{job="shop", instance="a", onceline_consumer="mail", onceline_guard="lease"}', values: '0x10 1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineLeaseLost
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: mail, severity: ticket}
            exp_annotations:
              summary: "mail loses leases while effects run"
              runbook: docs/operations/README.md#oncelineleaselost
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_lease_lost_total{job="shop", instance="a", onceline_consumer="mail", onceline_guard="lease"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OncelineLeaseLost, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_suspect_ids_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox"}', values: '0x10 1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineSuspectIDs
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: billing, onceline_guard: inbox, severity: ticket}
            exp_annotations:
              summary: "billing gets messages whose IDs find no duplicates"
              runbook: docs/operations/README.md#oncelinesuspectids
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_suspect_ids_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox"}', values: '9x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OncelineSuspectIDs, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_decisions_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_decision="dead_letter", onceline_reason="poison"}', values: '0x10 1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineDeadLetters
        exp_alerts:
          - exp_labels: {job: shop, onceline_consumer: billing, onceline_guard: inbox, onceline_reason: poison, severity: ticket}
            exp_annotations:
              summary: "billing dead-letters messages: poison"
              runbook: docs/operations/README.md#oncelinedeadletters
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_decisions_total{job="shop", instance="a", onceline_consumer="billing", onceline_guard="inbox", onceline_decision="retry"}', values: '0+1x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OncelineDeadLetters, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'consumer_group_rebalance_count_total{job="shop", instance="a", messaging_destination_name="orders/billing"}', values: '0x10 0+1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineRebalances
        exp_alerts:
          - exp_labels: {job: shop, instance: a, messaging_destination_name: orders/billing, severity: ticket}
            exp_annotations:
              summary: "the group of orders/billing rebalances all the time"
              runbook: docs/operations/README.md#oncelinerebalances
  - interval: 1m
    input_series:
      - {series: 'consumer_group_rebalance_count_total{job="shop", instance="a", messaging_destination_name="orders/billing"}', values: '0x17 2x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OncelineRebalances, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_query_errors_total{job="shop", instance="a"}', values: '0+1x60'}
    alert_rule_test:
      - eval_time: 40m
        alertname: OncelineMetricsBlind
        exp_alerts:
          - exp_labels: {job: shop, instance: a, severity: ticket}
            exp_annotations:
              summary: "a can't ask its stores for metrics"
              runbook: docs/operations/README.md#oncelinemetricsblind
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_query_errors_total{job="shop", instance="a"}', values: '0x20 2x60'}
    alert_rule_test:
      - {eval_time: 40m, alertname: OncelineMetricsBlind, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_outbox_lag_seconds{job="shop", instance="a", messaging_destination_name="orders"}', values: '90x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineRelayLag
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, severity: page}
            exp_annotations:
              summary: "messages of orders wait for 1m 30s to be sent"
              runbook: docs/operations/README.md#oncelinerelaylag
  - interval: 1m
    input_series:
      - {series: 'onceline_outbox_lag_seconds{job="shop", instance="a", messaging_destination_name="orders"}', values: '30x17 300 5x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OncelineRelayLag, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_outbox_messages{job="shop", instance="a", messaging_destination_name="orders", onceline_state="held"}', values: '0x10 4x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineRelayStopped
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, onceline_state: held, severity: ticket}
            exp_annotations:
              summary: "4 messages of orders are held, and their keys wait behind them"
              runbook: docs/operations/README.md#oncelinerelaystopped
  - interval: 1m
    input_series:
      - {series: 'onceline_outbox_messages{job="shop", instance="a", messaging_destination_name="orders", onceline_state="waiting"}', values: '900x60'}
      - {series: 'onceline_outbox_messages{job="shop", instance="a", messaging_destination_name="orders", onceline_state="held"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OncelineRelayStopped, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_relay_retry_age_seconds_bucket{job="shop", instance="a", messaging_destination_name="orders", le="60"}', values: '0x60'}
      - {series: 'onceline_relay_retry_age_seconds_bucket{job="shop", instance="a", messaging_destination_name="orders", le="120"}', values: '0+100x60'}
      - {series: 'onceline_relay_retry_age_seconds_bucket{job="shop", instance="a", messaging_destination_name="orders", le="+Inf"}', values: '0+100x60'}
      - {series: 'onceline_relay_window_seconds{job="shop", instance="a", messaging_destination_name="orders"}', values: '120x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: OncelineRelayRetryAge
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, severity: page}
            exp_annotations:
              summary: "retries of orders come 1m 59s after the first attempt, which the broker soon forgets"
              runbook: docs/operations/README.md#oncelinerelayretryage
  - interval: 1m
    input_series:
      - {series: 'onceline_relay_retry_age_seconds_bucket{job="shop", instance="a", messaging_destination_name="orders", le="60"}', values: '0x60'}
      - {series: 'onceline_relay_retry_age_seconds_bucket{job="shop", instance="a", messaging_destination_name="orders", le="120"}', values: '0+100x60'}
      - {series: 'onceline_relay_retry_age_seconds_bucket{job="shop", instance="a", messaging_destination_name="orders", le="+Inf"}', values: '0+100x60'}
      - {series: 'onceline_relay_window_seconds{job="shop", instance="a", messaging_destination_name="orders"}', values: '600x60'}
    alert_rule_test:
      - {eval_time: 30m, alertname: OncelineRelayRetryAge, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_publish_age_seconds_bucket{job="shop", instance="a", messaging_destination_name="orders", le="60"}', values: '0x60'}
      - {series: 'onceline_publish_age_seconds_bucket{job="shop", instance="a", messaging_destination_name="orders", le="120"}', values: '0+100x60'}
      - {series: 'onceline_publish_age_seconds_bucket{job="shop", instance="a", messaging_destination_name="orders", le="+Inf"}', values: '0+100x60'}
      - {series: 'onceline_publish_window_seconds{job="shop", instance="a", messaging_destination_name="orders"}', values: '120x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: OncelinePublishAge
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, severity: page}
            exp_annotations:
              summary: "messages of orders are sent 1m 59s after their first attempt"
              runbook: docs/operations/README.md#oncelinepublishage
  - interval: 1m
    input_series:
      - {series: 'onceline_publish_age_seconds_bucket{job="shop", instance="a", messaging_destination_name="orders", le="0.1"}', values: '0+100x60'}
      - {series: 'onceline_publish_age_seconds_bucket{job="shop", instance="a", messaging_destination_name="orders", le="+Inf"}', values: '0+100x60'}
      - {series: 'onceline_publish_window_seconds{job="shop", instance="a", messaging_destination_name="orders"}', values: '120x60'}
    alert_rule_test:
      - {eval_time: 30m, alertname: OncelinePublishAge, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_relay_messages_total{job="shop", instance="a", messaging_destination_name="orders", onceline_verdict="stored"}', values: '0+90x60'}
      - {series: 'onceline_relay_messages_total{job="shop", instance="a", messaging_destination_name="orders", onceline_verdict="unknown"}', values: '0+10x60'}
    alert_rule_test:
      - eval_time: 40m
        alertname: OncelineRelayInDoubt
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, severity: ticket}
            exp_annotations:
              summary: "the broker doesn't answer 10% of what is sent to orders"
              runbook: docs/operations/README.md#oncelinerelayindoubt
  - interval: 1m
    input_series:
      - {series: 'onceline_relay_messages_total{job="shop", instance="a", messaging_destination_name="orders", onceline_verdict="stored"}', values: '0+990x60'}
      - {series: 'onceline_relay_messages_total{job="shop", instance="a", messaging_destination_name="orders", onceline_verdict="unknown"}', values: '0+10x60'}
    alert_rule_test:
      - {eval_time: 40m, alertname: OncelineRelayInDoubt, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_relay_errors_total{job="shop", instance="a", messaging_destination_name="orders"}', values: '0+6x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: OncelineRelayErrors
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, severity: ticket}
            exp_annotations:
              summary: "the relay of orders fails again and again"
              runbook: docs/operations/README.md#oncelinerelayerrors
  - interval: 1m
    input_series:
      - {series: 'onceline_relay_errors_total{job="shop", instance="a", messaging_destination_name="orders"}', values: '0+1x60'}
    alert_rule_test:
      - {eval_time: 30m, alertname: OncelineRelayErrors, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'onceline_dedup_partitions_left_seconds{job="shop", instance="a", onceline_store="orders"}', values: '87000-60x60'}
    alert_rule_test:
      - {eval_time: 10m, alertname: OncelinePartitionsRunOut, exp_alerts: []}
      - eval_time: 40m
        alertname: OncelinePartitionsRunOut
        exp_alerts:
          - exp_labels: {job: shop, onceline_store: orders, severity: page}
            exp_annotations:
              summary: "the day partitions of orders run out in less than a day"
              runbook: docs/operations/README.md#oncelinepartitionsrunout
  # Two replicas report the same dead letters, which are then redriven.
  - interval: 1m
    input_series:
      - {series: 'onceline_dead_letter_messages{job="shop", instance="a", messaging_destination_name="orders.dead", onceline_group="dead-letters"}', values: '0x10 2x10 0x10'}
      - {series: 'onceline_dead_letter_messages{job="shop", instance="b", messaging_destination_name="orders.dead", onceline_group="dead-letters"}', values: '0x10 2x10 0x10'}
    alert_rule_test:
      - {eval_time: 5m, alertname: OncelineDeadLettersWaiting, exp_alerts: []}
      - eval_time: 15m
        alertname: OncelineDeadLettersWaiting
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders.dead, onceline_group: dead-letters, severity: ticket}
            exp_annotations:
              summary: "2 dead letters wait in group dead-letters of orders.dead"
              runbook: docs/operations/README.md#oncelinedeadletterswaiting
      - {eval_time: 25m, alertname: OncelineDeadLettersWaiting, exp_alerts: []}
  # The events of billing fail. Those of mail are only postponed.
  - interval: 1m
    input_series:
      - {series: 'onceline_retry_messages{job="shop", instance="a", messaging_destination_name="orders", onceline_group="billing", onceline_state="retrying"}', values: '0x5 3x45 0x10'}
      - {series: 'onceline_dedup_decisions_total{job="shop", instance="a", onceline_consumer="orders/billing", onceline_guard="inbox", onceline_decision="retry"}', values: '0x5 9x56'}
      - {series: 'onceline_retry_messages{job="shop", instance="a", messaging_destination_name="orders", onceline_group="mail", onceline_state="retrying"}', values: '0x5 3x45 0x10'}
      - {series: 'onceline_dedup_decisions_total{job="shop", instance="a", onceline_consumer="orders/mail", onceline_guard="inbox", onceline_decision="retry"}', values: '0x62'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OncelineRetriesWaiting, exp_alerts: []}
      - eval_time: 45m
        alertname: OncelineRetriesWaiting
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, onceline_group: billing, onceline_consumer: orders/billing, severity: ticket}
            exp_annotations:
              summary: "3 events of orders/billing wait for a retry"
              runbook: docs/operations/README.md#oncelineretrieswaiting
      - {eval_time: 60m, alertname: OncelineRetriesWaiting, exp_alerts: []}
  # The blocked events of billing grow for 50 minutes. Mail is paused, and shipping has one burst.
  - interval: 1m
    input_series:
      - {series: 'onceline_retry_messages{job="shop", instance="a", messaging_destination_name="orders", onceline_group="billing", onceline_state="retrying"}', values: '10x80'}
      - {series: 'onceline_retry_messages{job="shop", instance="a", messaging_destination_name="orders", onceline_group="billing", onceline_state="blocked"}', values: '0+20x50 980-20x29'}
      - {series: 'onceline_retry_messages{job="shop", instance="b", messaging_destination_name="orders", onceline_group="billing", onceline_state="blocked"}', values: '0+20x50 980-20x29'}
      - {series: 'onceline_retry_messages{job="shop", instance="a", messaging_destination_name="orders", onceline_group="mail", onceline_state="blocked"}', values: '0+20x80'}
      - {series: 'onceline_pause_age_seconds{job="shop", instance="a", messaging_destination_name="orders", onceline_group="mail", onceline_pause="group"}', values: '0+60x80'}
      - {series: 'onceline_retry_messages{job="shop", instance="a", messaging_destination_name="orders", onceline_group="shipping", onceline_state="retrying"}', values: '0x19 5000x60'}
    alert_rule_test:
      - {eval_time: 25m, alertname: OncelineRetriesGrowing, exp_alerts: []}
      - eval_time: 35m
        alertname: OncelineRetriesGrowing
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, onceline_group: billing, severity: page}
            exp_annotations:
              summary: "710 stored events wait in group billing of orders, and their number keeps growing"
              runbook: docs/operations/README.md#oncelineretriesgrowing
      - {eval_time: 70m, alertname: OncelineRetriesGrowing, exp_alerts: []}
  # Both groups are stuck for 50 minutes, but mail is paused.
  - interval: 1m
    input_series:
      - {series: 'onceline_retry_oldest_age_seconds{job="shop", instance="a", messaging_destination_name="orders", onceline_group="billing", onceline_state="blocked"}', values: '0+60x50 0x29'}
      - {series: 'onceline_retry_oldest_age_seconds{job="shop", instance="a", messaging_destination_name="orders", onceline_group="billing", onceline_state="due"}', values: '0+60x50 0x29'}
      - {series: 'onceline_retry_oldest_age_seconds{job="shop", instance="a", messaging_destination_name="orders", onceline_group="mail", onceline_state="blocked"}', values: '0+60x80'}
      - {series: 'onceline_retry_oldest_age_seconds{job="shop", instance="a", messaging_destination_name="orders", onceline_group="mail", onceline_state="due"}', values: '0+60x80'}
      - {series: 'onceline_pause_age_seconds{job="shop", instance="a", messaging_destination_name="orders", onceline_group="mail", onceline_pause="group"}', values: '0+60x80'}
    alert_rule_test:
      - {eval_time: 12m, alertname: OncelineRetriesOverdue, exp_alerts: []}
      - eval_time: 20m
        alertname: OncelineRetriesOverdue
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, onceline_group: billing, severity: page}
            exp_annotations:
              summary: "an event in group billing of orders has been due for 20m 0s, and no replica has taken it"
              runbook: docs/operations/README.md#oncelineretriesoverdue
      - {eval_time: 30m, alertname: OncelineKeyBlocked, exp_alerts: []}
      - eval_time: 40m
        alertname: OncelineKeyBlocked
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, onceline_group: billing, severity: page}
            exp_annotations:
              summary: "a key in group billing of orders has been blocked for 40m 0s"
              runbook: docs/operations/README.md#oncelinekeyblocked
      - {eval_time: 55m, alertname: OncelineKeyBlocked, exp_alerts: []}
  # One failed query does not delay the alert.
  - interval: 1m
    input_series:
      - {series: 'onceline_backlog_oldest_age_seconds{job="shop", instance="a", messaging_destination_name="orders", onceline_group="billing"}', values: '0+60x17 stale 1140+60x10'}
    alert_rule_test:
      - {eval_time: 15m, alertname: OncelineBacklogOld, exp_alerts: []}
      - eval_time: 22m
        alertname: OncelineBacklogOld
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, onceline_group: billing, severity: page}
            exp_annotations:
              summary: "the oldest message of group billing of orders has waited for 22m 0s"
              runbook: docs/operations/README.md#oncelinebacklogold
  # The handler has never been called, so its histogram is absent.
  - interval: 1m
    input_series:
      - {series: 'onceline_backlog_messages{job="shop", instance="a", messaging_destination_name="orders", onceline_group="billing", onceline_state="waiting"}', values: '7x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OncelineBacklogStuck
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, onceline_group: billing, severity: page}
            exp_annotations:
              summary: "7 messages wait for group billing of orders, which handles none"
              runbook: docs/operations/README.md#oncelinebacklogstuck
  # The handler stops after half an hour.
  - interval: 1m
    input_series:
      - {series: 'onceline_backlog_messages{job="shop", instance="a", messaging_destination_name="orders", onceline_group="billing", onceline_state="waiting"}', values: '7x90'}
      - {series: 'onceline_message_age_seconds_count{job="shop", instance="a", messaging_destination_name="orders", onceline_group="billing"}', values: '0+5x30 150x60'}
    alert_rule_test:
      - {eval_time: 30m, alertname: OncelineBacklogStuck, exp_alerts: []}
      - eval_time: 60m
        alertname: OncelineBacklogStuck
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, onceline_group: billing, severity: page}
            exp_annotations:
              summary: "7 messages wait for group billing of orders, which handles none"
              runbook: docs/operations/README.md#oncelinebacklogstuck
  # The backlog grows, and then shrinks while it is still large.
  - interval: 1m
    input_series:
      - {series: 'onceline_backlog_messages{job="shop", instance="a", messaging_destination_name="orders", onceline_group="billing", onceline_state="waiting"}', values: '0+100x60 5950-50x60'}
    alert_rule_test:
      - {eval_time: 30m, alertname: OncelineBacklogGrowing, exp_alerts: []}
      - eval_time: 50m
        alertname: OncelineBacklogGrowing
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, onceline_group: billing, severity: ticket}
            exp_annotations:
              summary: "the backlog of group billing of orders keeps growing"
              runbook: docs/operations/README.md#oncelinebackloggrowing
      - {eval_time: 80m, alertname: OncelineBacklogGrowing, exp_alerts: []}
  # Messages are on time for 40 minutes, and then late.
  - interval: 1m
    input_series:
      - {series: 'onceline_message_age_seconds_bucket{job="shop", instance="a", messaging_destination_name="orders", onceline_group="billing", le="300"}', values: '0+10x40 400x60'}
      - {series: 'onceline_message_age_seconds_bucket{job="shop", instance="a", messaging_destination_name="orders", onceline_group="billing", le="900"}', values: '0+10x100'}
      - {series: 'onceline_message_age_seconds_bucket{job="shop", instance="a", messaging_destination_name="orders", onceline_group="billing", le="+Inf"}', values: '0+10x100'}
    alert_rule_test:
      - {eval_time: 40m, alertname: OncelineMessagesLate, exp_alerts: []}
      - eval_time: 90m
        alertname: OncelineMessagesLate
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, onceline_group: billing, severity: ticket}
            exp_annotations:
              summary: "group billing of orders handles most messages more than five minutes after they were sent"
              runbook: docs/operations/README.md#oncelinemessageslate
  # The alert fires only when no replica can query the backlog.
  - interval: 1m
    input_series:
      - {series: 'onceline_backlog_up{job="shop", instance="a", messaging_destination_name="orders", onceline_group="billing"}', values: '0x60'}
      - {series: 'onceline_backlog_up{job="shop", instance="b", messaging_destination_name="orders", onceline_group="billing"}', values: '1x30 0x30'}
    alert_rule_test:
      - {eval_time: 30m, alertname: OncelineBacklogUnknown, exp_alerts: []}
      - eval_time: 50m
        alertname: OncelineBacklogUnknown
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, onceline_group: billing, severity: ticket}
            exp_annotations:
              summary: "the backlog of group billing of orders can't be queried"
              runbook: docs/operations/README.md#oncelinebacklogunknown
  # A pause silences the alerts of its own work, and only those. After an hour it has its own alert.
  - interval: 1m
    input_series:
      - {series: 'onceline_pause_age_seconds{job="shop", instance="a", onceline_pause="topic", messaging_destination_name="orders"}', values: '0+60x90'}
      - {series: 'onceline_pause_age_seconds{job="shop", instance="b", onceline_pause="topic", messaging_destination_name="orders"}', values: '0+60x90'}
      - {series: 'onceline_pause_age_seconds{job="shop", instance="a", onceline_pause="group", messaging_destination_name="invoices", onceline_group="mail"}', values: '0+60x90'}
      - {series: 'onceline_pause_age_seconds{job="billing", instance="c", onceline_pause="all"}', values: '0+60x90'}
      - {series: 'onceline_outbox_lag_seconds{job="shop", instance="a", messaging_destination_name="orders"}', values: '0+60x90'}
      - {series: 'onceline_outbox_lag_seconds{job="shop", instance="a", messaging_destination_name="invoices"}', values: '90x90'}
      - {series: 'onceline_outbox_lag_seconds{job="billing", instance="c", messaging_destination_name="payments"}', values: '0+60x90'}
      - {series: 'onceline_backlog_messages{job="shop", instance="a", messaging_destination_name="invoices", onceline_group="mail", onceline_state="waiting"}', values: '3x90'}
      - {series: 'onceline_retry_messages{job="shop", instance="a", messaging_destination_name="invoices", onceline_group="mail", onceline_state="retrying"}', values: '0+100x90'}
      - {series: 'onceline_dedup_decisions_total{job="shop", instance="a", onceline_consumer="invoices/mail", onceline_decision="retry"}', values: '0 5x89'}
    alert_rule_test:
      - {eval_time: 55m, alertname: OncelinePausedLong, exp_alerts: []}
      - {eval_time: 55m, alertname: OncelineBacklogStuck, exp_alerts: []}
      - {eval_time: 55m, alertname: OncelineRetriesWaiting, exp_alerts: []}
      - eval_time: 55m
        alertname: OncelineRelayLag
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: invoices, severity: page}
            exp_annotations:
              summary: "messages of invoices wait for 1m 30s to be sent"
              runbook: docs/operations/README.md#oncelinerelaylag
      - eval_time: 70m
        alertname: OncelinePausedLong
        exp_alerts:
          - exp_labels: {job: shop, onceline_pause: topic, messaging_destination_name: orders, severity: ticket}
            exp_annotations:
              summary: "the sending of orders has been paused for 1h 10m 0s"
              runbook: docs/operations/README.md#oncelinepausedlong
          - exp_labels: {job: shop, onceline_pause: group, messaging_destination_name: invoices, onceline_group: mail, severity: ticket}
            exp_annotations:
              summary: "group mail of invoices has been paused for 1h 10m 0s"
              runbook: docs/operations/README.md#oncelinepausedlong
          - exp_labels: {job: billing, onceline_pause: all, severity: ticket}
            exp_annotations:
              summary: "the sending of all topics has been paused for 1h 10m 0s"
              runbook: docs/operations/README.md#oncelinepausedlong
  # The relay has ten minutes after the resume, and the alert then needs five.
  - interval: 1m
    input_series:
      - {series: 'onceline_pause_age_seconds{job="shop", instance="a", onceline_pause="all"}', values: '0+60x20 stale'}
      - {series: 'onceline_outbox_lag_seconds{job="shop", instance="a", messaging_destination_name="orders"}', values: '90x60'}
    alert_rule_test:
      - {eval_time: 33m, alertname: OncelineRelayLag, exp_alerts: []}
      - eval_time: 37m
        alertname: OncelineRelayLag
        exp_alerts:
          - exp_labels: {job: shop, messaging_destination_name: orders, severity: page}
            exp_annotations:
              summary: "messages of orders wait for 1m 30s to be sent"
              runbook: docs/operations/README.md#oncelinerelaylag
