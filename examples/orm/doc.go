// Package orm has recipes for using package onceline with GORM, sqlc and pgx. Copy what you
// need; docs/guides/gorm-and-sqlc.md explains them.
package orm

//go:generate go run github.com/sqlc-dev/sqlc/cmd/sqlc@v1.30.0 generate
