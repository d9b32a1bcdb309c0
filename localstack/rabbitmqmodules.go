package localstack

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

//go:embed rabbitmqmodules.erl
var rabbitModules []byte

// preloading is the environment in which a node loads its modules in one step, and
// starts in half of the time; none where that can't be had.
func (b *rabbitServer) preloading(home string) []string {
	lists, err := b.config.cache(filepath.Join("rabbitmq", strings.Join(b.config.plugins, "+")))
	if err == nil {
		lists, err = filepath.Abs(lists)
	}
	script := filepath.Join(home, "modules.erl")
	if err != nil || os.Getenv("ERL_AFLAGS") != "" || os.WriteFile(script, rabbitModules, 0o600) != nil {
		return nil
	}
	return []string{"ONCELINE_MODULES=" + lists, fmt.Sprintf("ERL_AFLAGS=-run file eval %q", script)}
}
