// Package audit finds lost and duplicated effects after the fact. It reads the rows that
// the effects left, the producer's record of what it sent, an outbox, and an inbox's
// markers, and checks that:
//
//   - no business key has two effects ([AppliedTwice]);
//   - no sequence number of a producer is missing ([Gap]) or has two different keys
//     ([Renamed]);
//   - each message has an effect and each effect has a message ([Missing], [Unasked],
//     [CountsDiffer]);
//   - the number of caught duplicates fits the number of retries ([CaughtTooFew],
//     [CaughtTooMany]);
//   - no retry was sent after the broker's dedup window ([RetryLate]);
//   - no message is stuck in the outbox ([Held], [Parked], [Stuck]);
//   - markers are kept for the whole horizon ([MarkersShort]).
//
// Describe the tables in a [Plan] and call [Run]. [Load] turns a CSV or JSON file into a
// table. A check whose source has no usable rows, or that had to skip some, is [Failed], not
// [Clean]. A period in which nothing happened is clean.
//
// The database does the grouping, in read-only transactions, so memory does not grow
// with the number of rows. The package imports no SQL driver: the caller opens the
// databases. "onceline audit" is the command; see docs/reference/audit.md.
package audit
