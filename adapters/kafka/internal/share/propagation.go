package share

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/onceline/onceline/adapters/kafka/internal/client"
	"github.com/onceline/onceline/broker"
)

// maxSettingLag bounds the wait for a broker that responds, but has not learned of a changed setting.
const maxSettingLag = 30 * time.Second

// awaitSetting waits until no broker reports another value for a group's setting. The controller
// confirms a change before the brokers have it (KAF-F-783).
func awaitSetting(ctx context.Context, c *client.Cluster, group, key, value string) error {
	began := time.Now()
	var polling sync.WaitGroup
	for _, b := range c.Client.DiscoveredBrokers() {
		polling.Go(func() {
			var backoff client.Backoff
			for reportsOtherValue(ctx, b, group, key, value) && backoff.Wait(ctx) {
				if time.Since(began) > maxSettingLag {
					c.WarnOnce("group lag "+group, broker.Errorf(broker.ErrUnavailable, nil,
						"ensure group %s: a broker has not applied %s=%s after %v; start no receiver until it has, or the group may skip existing records and deliver uncommitted ones",
						group, key, value, maxSettingLag))
					return
				}
			}
		})
	}
	polling.Wait()

	if ctx.Err() != nil {
		return broker.Errorf(broker.ErrUnavailable, context.Cause(ctx), "ensure group %s: %s=%s has not reached every broker yet; retry", group, key, value)
	}
	return nil
}

// reportsOtherValue returns false if b is down, or doesn't reveal the setting.
func reportsOtherValue(ctx context.Context, b *kgo.Broker, group, key, value string) bool {
	ctx, cancel := context.WithTimeout(ctx, client.Propagation)
	defer cancel()
	config, _ := describeGroup(ctx, b, group)
	return config[key] != "" && config[key] != value
}
