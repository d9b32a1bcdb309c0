package main

import (
	"cmp"
	"context"
	"database/sql"

	"github.com/onceline/onceline"
	"github.com/onceline/onceline/broker"
)

type tenantKey struct{}

func withTenant(ctx context.Context, tenant string) context.Context {
	return context.WithValue(ctx, tenantKey{}, tenant)
}

func tenantOf(ctx context.Context) string {
	tenant, _ := ctx.Value(tenantKey{}).(string)
	return cmp.Or(tenant, "default")
}

// tenantHeaders returns the headers from which restoreTenant reads the tenant of ctx.
func tenantHeaders(ctx context.Context) broker.Headers {
	return broker.Headers{{Key: "tenant", Value: tenantOf(ctx)}}
}

// restoreTenant is a middleware that gives each handler the tenant of its event. Another producer's
// CloudEvent has it in the extension "tenant". On PostgreSQL, it could also set the tenant in tx for
// row-level security.
func restoreTenant(ctx context.Context, tx *sql.Tx, e onceline.Event[[]byte], next func(context.Context) error) error {
	tenant := cmp.Or(e.Headers.Get("tenant"), e.Headers.Get("ce-tenant"))
	return next(withTenant(ctx, tenant))
}
