package main

import (
	"net/http"
	"strconv"
	"testing"

	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus"
	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus/admin"

	"github.com/onceline/onceline/localstack/servicebus"
)

func TestUpThrottlesOnlyWithQuotasOrChaos(t *testing.T) {
	for _, c := range []struct {
		args []string
		on   bool
	}{{nil, false}, {[]string{"--quotas"}, true}, {[]string{"--chaos", "0"}, true}, {[]string{"--chaos", "0", "--quotas=false"}, false}} {
		u := startUp(t, append(c.args, "servicebus", "--free-ports")...)
		overspendCredits(t, u.Brokers[0].Address)
		resp, err := http.Get("http://" + u.Brokers[0].Address + "/prices")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		u.stop()
		if throttled := resp.StatusCode == http.StatusTooManyRequests; throttled != c.on {
			t.Errorf("%v: the status is %d", c.args, resp.StatusCode)
		}
	}
}

// overspendCredits sends one batch that costs a Service Bus namespace half a minute's credits.
func overspendCredits(t *testing.T, address string) {
	t.Helper()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	connection := "Endpoint=sb://" + address + ";SharedAccessKeyName=k;SharedAccessKey=a2V5;UseDevelopmentEmulator=true"
	transport := servicebus.PlainTransport(nil)
	defer transport.CloseIdleConnections()
	var options admin.ClientOptions
	options.Transport = transport
	entities, err := admin.NewClientFromConnectionString(connection, &options)
	check(nil, err)
	check(entities.CreateTopic(ctx, "prices", nil))
	check(entities.CreateSubscription(ctx, "prices", "none", nil))
	check(entities.DeleteRule(ctx, "prices", "none", "$Default", nil))
	for i := range 60 {
		check(entities.CreateRule(ctx, "prices", "none", &admin.CreateRuleOptions{Name: new("r" + strconv.Itoa(i)), Filter: &admin.FalseFilter{}}))
	}
	client, err := azservicebus.NewClientFromConnectionString(connection, nil)
	check(nil, err)
	defer client.Close(ctx)
	sender, err := client.NewSender("prices", nil)
	check(nil, err)
	batch, err := sender.NewMessageBatch(ctx, nil)
	check(nil, err)
	for range 500 {
		check(nil, batch.AddMessage(&azservicebus.Message{}, nil))
	}
	check(nil, sender.SendMessageBatch(ctx, batch, nil))
}
