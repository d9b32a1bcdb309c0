// Package config holds the settings of the embedded Kafka and NATS. The emulators,
// their child processes and the launchers of real servers all read them.
package config

import (
	"context"

	"github.com/onceline/onceline/localstack/memnet"
)

// Kafka holds the settings of the Kafka emulator. Child processes receive it as JSON.
type Kafka struct {
	Brokers      int
	Configs      map[string]string
	GroupConfigs map[string]map[string]string
	Topics       []KafkaTopics
	User         string
	Password     string
	SyncWrites   bool
	Advertise    []string // the proxies' host:port, one for each broker
	Ports        []int    // the ports that a child process listens on; nil until its first start

	// Setup creates the initial topics. Its client is a *kgo.Client, but naming
	// that type here would link Kafka's SDK into programs that only start NATS.
	Setup func(ctx context.Context, client any) error `json:"-"`

	Host, AdvertisedHost string

	DataDir   string
	ProxyPort int             // the first proxy's port; 0 for a free one
	Network   *memnet.Network `json:"-"`
}

// KafkaTopics are topics to create at the first start.
type KafkaTopics struct {
	Partitions int32
	Names      []string
}

// KafkaOption changes how Kafka is run.
type KafkaOption func(*Kafka)
