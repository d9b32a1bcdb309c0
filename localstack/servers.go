package localstack

import (
	"context"

	"github.com/onceline/onceline/localstack/servers"
)

// Types of package [servers], which launches real servers and documents them.
type (
	Database       = servers.Database
	Fronted        = servers.Fronted
	KafkaServer    = servers.KafkaServer
	NATSCluster    = servers.NATSCluster
	RabbitMQServer = servers.RabbitMQServer
	RedisCluster   = servers.RedisCluster
	Replication    = servers.Replication
	Server         = servers.Server
)

// Errors of package [servers].
var (
	ErrNoFront      = servers.ErrNoFront
	ErrNotInstalled = servers.ErrNotInstalled
	ErrPartition    = servers.ErrPartition
)

// RabbitMQPartitionTick is [servers.RabbitMQPartitionTick].
const RabbitMQPartitionTick = servers.RabbitMQPartitionTick

// StartKafkaServer calls [servers.StartKafkaServer].
//
// Deprecated: Use [servers.StartKafkaServer].
func StartKafkaServer(ctx context.Context, options ...KafkaServerOption) (*KafkaServer, error) {
	return servers.StartKafkaServer(ctx, convertAll(options, KafkaServerOption.kafkaServer)...)
}

// StartRabbitMQServer calls [servers.StartRabbitMQServer].
//
// Deprecated: Use [servers.StartRabbitMQServer].
func StartRabbitMQServer(ctx context.Context, options ...RabbitMQServerOption) (*RabbitMQServer, error) {
	return servers.StartRabbitMQServer(ctx, convertAll(options, RabbitMQServerOption.rabbitServer)...)
}

// StartNATSCluster calls [servers.StartNATSCluster].
//
// Deprecated: Use [servers.StartNATSCluster].
func StartNATSCluster(ctx context.Context, nodes int, options ...NATSOption) (*NATSCluster, error) {
	return servers.StartNATSCluster(ctx, nodes, convertAll(options, NATSOption.unwrap)...)
}

// StartElasticMQ calls [servers.StartElasticMQ].
//
// Deprecated: Use [servers.StartElasticMQ].
func StartElasticMQ(ctx context.Context, options ...ServerOption) (*Server, error) {
	return servers.StartElasticMQ(ctx, convertAll(options, ServerOption.unwrap)...)
}

// StartMoto calls [servers.StartMoto].
//
// Deprecated: Use [servers.StartMoto].
func StartMoto(ctx context.Context, options ...ServerOption) (*Server, error) {
	return servers.StartMoto(ctx, convertAll(options, ServerOption.unwrap)...)
}

// StartLocalStack calls [servers.StartLocalStack].
//
// Deprecated: Use [servers.StartLocalStack].
func StartLocalStack(ctx context.Context, options ...ServerOption) (*Server, error) {
	return servers.StartLocalStack(ctx, convertAll(options, ServerOption.unwrap)...)
}

// StartPubSubEmulator calls [servers.StartPubSubEmulator].
//
// Deprecated: Use [servers.StartPubSubEmulator].
func StartPubSubEmulator(ctx context.Context, options ...ServerOption) (*Server, error) {
	return servers.StartPubSubEmulator(ctx, convertAll(options, ServerOption.unwrap)...)
}

// StartPostgres calls [servers.StartPostgres].
//
// Deprecated: Use [servers.StartPostgres].
func StartPostgres(ctx context.Context, options ...ServerOption) (*Database, error) {
	return servers.StartPostgres(ctx, convertAll(options, ServerOption.unwrap)...)
}

// StartMariaDB calls [servers.StartMariaDB].
//
// Deprecated: Use [servers.StartMariaDB].
func StartMariaDB(ctx context.Context, options ...ServerOption) (*Database, error) {
	return servers.StartMariaDB(ctx, convertAll(options, ServerOption.unwrap)...)
}

// StartRedis calls [servers.StartRedis].
//
// Deprecated: Use [servers.StartRedis].
func StartRedis(ctx context.Context, options ...ServerOption) (*Database, error) {
	return servers.StartRedis(ctx, convertAll(options, ServerOption.unwrap)...)
}

// StartRedisCluster calls [servers.StartRedisCluster].
//
// Deprecated: Use [servers.StartRedisCluster].
func StartRedisCluster(ctx context.Context, nodes int, options ...ServerOption) (*RedisCluster, error) {
	return servers.StartRedisCluster(ctx, nodes, convertAll(options, ServerOption.unwrap)...)
}

// Front calls [servers.Front].
//
// Deprecated: Use [servers.Front].
func Front(ctx context.Context, broker, address string, options ...FrontOption) (*Fronted, error) {
	return servers.Front(ctx, broker, address, convertAll(options, FrontOption.unwrap)...)
}
