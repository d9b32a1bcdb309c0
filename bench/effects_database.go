package main

import (
	"context"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/localstack/servers"
)

// A database is a server on which the outbox and the inbox can be measured.
type database struct {
	system
	dialect *dialect
}

// databases are the values of the flag -db. The first is the default.
var databases = []database{
	{system{name: "postgres", title: "PostgreSQL", startDatabase: servers.StartPostgres}, &postgresDialect},
	{system{name: "mysql", title: "MySQL", startDatabase: servers.StartMySQL}, &mysqlDialect},
	{system{name: "mariadb", title: "MariaDB", startDatabase: servers.StartMariaDB}, &mysqlDialect},
}

func databaseSystems() (systems []system) {
	for _, d := range databases {
		systems = append(systems, d.system)
	}
	return systems
}

// A dialect has everything that differs between databases.
type dialect struct {
	// open connects the hand-written code to the database, and drops all tables.
	open func(ctx context.Context, url string) (handStore, error)
	// parameters is appended to the URL of Onceline's store.
	parameters string
	// tables creates orders and invoices, and the outbox and inbox of the hand-written code.
	tables []string
	// addOrder and addInvoice take an ID as their argument.
	addOrder, addInvoice string
	// outboxColumns lists the columns of onceline_outbox that a copy of a row needs.
	outboxColumns string
	// analyze, followed by a table's name, updates the table's statistics.
	analyze string
	// randomMarkerAndKey has expressions for 16 random bytes and for a random 64-bit integer.
	randomMarkerAndKey string
	// countTransactions selects a name and the server's number of transactions. MySQL counts statements.
	countTransactions string
}

// A handStore is the SQL of the hand-written outbox and inbox. Each method runs one transaction.
type handStore interface {
	// order adds an order, and its message to the outbox.
	order(ctx context.Context, m broker.Message) error
	// relay removes up to 1,000 due rows from the outbox. It calls publish for each, and confirm
	// before it commits.
	relay(ctx context.Context, publish func(id int64, key string, body []byte) error, confirm func() error) error
	// apply adds a marker and an invoice for each ID that has no marker, and returns their number.
	apply(ctx context.Context, ids []string) (fresh int, err error)
	close()
}
