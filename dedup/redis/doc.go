// Package redis is the store of [dedup.Lease] for Redis 5 and later, and for Valkey, as a single
// server or a cluster. Each message is one key, which expires by itself.
//
//	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{"127.0.0.1:6379"}, DisableCache: true})
//	store, err := redis.New(ctx, client, redis.Options{})
//	lease := dedup.NewLease(store, "orders/billing", dedup.LeaseOptions{})
//
// Redis can lose acknowledged writes in a crash or a failover, and a finished message is then
// applied again. [New] refuses a server that evicts keys.
//
// Use [dedup.Inbox] if the effect is in a database. Otherwise have the destination check
// [dedup.Reservation].Fence or the message's ID. docs/reference/stores.md has the details.
package redis
