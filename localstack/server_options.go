package localstack

import (
	"time"

	"github.com/onceline/onceline/localstack/servers"
)

// ServerOption changes how a real server is run. It wraps a [servers.ServerOption].
type ServerOption func(*serverConfig)

type serverConfig struct{ option servers.ServerOption }

func wrapServer(o servers.ServerOption) ServerOption {
	return func(c *serverConfig) { c.option = o }
}

func (o ServerOption) unwrap() servers.ServerOption {
	var c serverConfig
	o(&c)
	return c.option
}

// FrontOption is an option of [Front]. It wraps a [servers.FrontOption].
type FrontOption func(*frontConfig)

type frontConfig struct{ option *servers.FrontOption }

func wrapFront(o servers.FrontOption) FrontOption {
	return func(c *frontConfig) { c.option = &o }
}

func (o FrontOption) unwrap() servers.FrontOption {
	var c frontConfig
	o(&c)
	return *c.option
}

// KafkaServerOption is an option of [StartKafkaServer]: a [ServerOption], a [KafkaOption], or
// the result of [KafkaRelease], [KafkaTransactionVersion] or [KafkaJVM].
type KafkaServerOption interface {
	kafkaServer() servers.KafkaServerOption
}

type kafkaServerOption struct{ option servers.KafkaServerOption }

func (o kafkaServerOption) kafkaServer() servers.KafkaServerOption { return o.option }
func (o ServerOption) kafkaServer() servers.KafkaServerOption      { return o.unwrap() }
func (o KafkaOption) kafkaServer() servers.KafkaServerOption       { return servers.KafkaOption(o.unwrap()) }

// RabbitMQServerOption is an option of [StartRabbitMQServer]: a [ServerOption], or the result
// of [RabbitMQRelease], [RabbitMQNodes], [RabbitMQConfig], [RabbitMQChannelTick] or
// [RabbitMQPlugins].
type RabbitMQServerOption interface {
	rabbitServer() servers.RabbitMQServerOption
}

type rabbitServerOption struct{ option servers.RabbitMQServerOption }

func (o rabbitServerOption) rabbitServer() servers.RabbitMQServerOption { return o.option }
func (o ServerOption) rabbitServer() servers.RabbitMQServerOption       { return o.unwrap() }

// convertAll converts a list of options.
func convertAll[From, To any](options []From, convert func(From) To) []To {
	out := make([]To, len(options))
	for i, o := range options {
		out[i] = convert(o)
	}
	return out
}

// Progress calls [servers.Progress].
//
// Deprecated: Use [servers.Progress].
func Progress(f func(step string)) ServerOption {
	return wrapServer(servers.Progress(f))
}

// ServerPort calls [servers.ServerPort].
//
// Deprecated: Use [servers.ServerPort].
func ServerPort(port int) ServerOption {
	return wrapServer(servers.ServerPort(port))
}

// ServerDataDir calls [servers.ServerDataDir].
//
// Deprecated: Use [servers.ServerDataDir].
func ServerDataDir(dir string) ServerOption {
	return wrapServer(servers.ServerDataDir(dir))
}

// CacheDir calls [servers.CacheDir].
//
// Deprecated: Use [servers.CacheDir].
func CacheDir(dir string) ServerOption {
	return wrapServer(servers.CacheDir(dir))
}

// Partitionable calls [servers.Partitionable].
//
// Deprecated: Use [servers.Partitionable].
func Partitionable() ServerOption {
	return wrapServer(servers.Partitionable())
}

// KafkaRelease calls [servers.KafkaRelease].
//
// Deprecated: Use [servers.KafkaRelease].
func KafkaRelease(release string) KafkaServerOption {
	return kafkaServerOption{servers.KafkaRelease(release)}
}

// KafkaTransactionVersion calls [servers.KafkaTransactionVersion].
//
// Deprecated: Use [servers.KafkaTransactionVersion].
func KafkaTransactionVersion(version int) KafkaServerOption {
	return kafkaServerOption{servers.KafkaTransactionVersion(version)}
}

// KafkaJVM calls [servers.KafkaJVM].
//
// Deprecated: Use [servers.KafkaJVM].
func KafkaJVM(args ...string) KafkaServerOption {
	return kafkaServerOption{servers.KafkaJVM(args...)}
}

// RabbitMQRelease calls [servers.RabbitMQRelease].
//
// Deprecated: Use [servers.RabbitMQRelease].
func RabbitMQRelease(release string) RabbitMQServerOption {
	return rabbitServerOption{servers.RabbitMQRelease(release)}
}

// RabbitMQNodes calls [servers.RabbitMQNodes].
//
// Deprecated: Use [servers.RabbitMQNodes].
func RabbitMQNodes(n int) RabbitMQServerOption {
	return rabbitServerOption{servers.RabbitMQNodes(n)}
}

// RabbitMQConfig calls [servers.RabbitMQConfig].
//
// Deprecated: Use [servers.RabbitMQConfig].
func RabbitMQConfig(entries map[string]string) RabbitMQServerOption {
	return rabbitServerOption{servers.RabbitMQConfig(entries)}
}

// RabbitMQChannelTick calls [servers.RabbitMQChannelTick].
//
// Deprecated: Use [servers.RabbitMQChannelTick].
func RabbitMQChannelTick(every time.Duration) RabbitMQServerOption {
	return rabbitServerOption{servers.RabbitMQChannelTick(every)}
}

// RabbitMQPlugins calls [servers.RabbitMQPlugins].
//
// Deprecated: Use [servers.RabbitMQPlugins].
func RabbitMQPlugins(names ...string) RabbitMQServerOption {
	return rabbitServerOption{servers.RabbitMQPlugins(names...)}
}

// FrontStreamPort calls [servers.FrontStreamPort].
//
// Deprecated: Use [servers.FrontStreamPort].
func FrontStreamPort(port int) FrontOption {
	return wrapFront(servers.FrontStreamPort(port))
}

// FrontBytes calls [servers.FrontBytes].
//
// Deprecated: Use [servers.FrontBytes].
func FrontBytes() FrontOption {
	return wrapFront(servers.FrontBytes())
}
