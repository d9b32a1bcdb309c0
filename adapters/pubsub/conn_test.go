package pubsub

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/api/option"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/testing/testnet"
)

// Where the application default credentials lead to nothing that can be used, Dial
// says that, and not that the service is away. The file is named, or the SDK would go
// on to ask the network.
func TestDialWithoutLogin(t *testing.T) {
	for name, text := range map[string]string{"no file": "", "no JSON": "?", "no type": "{}", "no key": `{"type":"service_account"}`} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "key.json")
			if text != "" {
				if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", file)
			c, err := Dial(t.Context(), "p", ClientOptions(option.WithEndpoint(testnet.Refusing(t))))
			if err == nil {
				_ = c.Close(t.Context())
			}
			if !errors.Is(err, broker.ErrUnauthorized) {
				t.Errorf("%v, want %v", err, broker.ErrUnauthorized)
			}
		})
	}
}
