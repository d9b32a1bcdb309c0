// Package mysql is the store of package dedup for MySQL 8.0 and MariaDB 10.6 and later. It keeps
// markers, positions, call records and outboxes in the database that your effects write to.
//
// Importing it registers mysql:// and mariadb:// for [dedup.Open], which is the simplest way to use
// it. With a pool of your own:
//
//	db, err := sql.Open("mysql", "billing@tcp(localhost)/billing?readTimeout=40s&writeTimeout=40s")
//	db.SetMaxOpenConns(20)
//	db.SetMaxIdleConns(20)
//	store, err := mysql.New(ctx, db, mysql.Options{})
//	err = store.Migrate(ctx) // creates or upgrades the tables
//	err = store.Verify(ctx)  // checks settings and permissions
//	defer dedup.StartMaintenance(dedup.MaintenanceOptions{}, store).Stop()
//	inbox := dedup.New[*sql.Tx](store, "orders/billing", dedup.Options{})
//
// The driver is github.com/go-sql-driver/mysql. Set its readTimeout: without one, a commit on a
// frozen server blocks for as long as the server does.
//
// [Migrations] has the SQL for a migration tool.
//
// A failover to an asynchronous replica can lose effects whose messages were acked.
// docs/reference/stores.md covers that, permissions, deadlocks and upgrades.
package mysql
