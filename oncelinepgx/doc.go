// Package oncelinepgx connects package onceline to an application that uses pgx directly, such as
// one with the output of sqlc for pgx/v5.
//
// [Open] opens a service in your pool. [Publish] and [Handle] are [onceline.Topic.Publish] and
// [onceline.Topic.Handle] for a [pgx.Tx]. Everything else, including all options, is that of package
// onceline. docs/guides/gorm-and-sqlc.md has an example.
package oncelinepgx
