// Package credentials creates a token, a policy and signed URLs for test servers, using the same
// commands as operators.
package credentials

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// policy allows the holder of the token everything, and others nothing.
const policy = `
[[allow]]
subject       = "suite"
may           = ["read", "append", "create", "delete"]
streams       = ["**"]
subscriptions = ["*"]

[[allow]]
subject = "suite"
may     = ["read", "append", "create", "delete", "manage"]
bucket  = "*"
streams = ["**"]
`

// Credentials holds the secrets of one server or cluster.
type Credentials struct {
	Token string // allows everything
	dir   string
}

// New creates credentials in a temporary directory.
func New(t testing.TB) *Credentials {
	t.Helper()
	c := &Credentials{dir: t.TempDir()}
	for name, text := range map[string]string{"policy.toml": policy, "url.key": c.Secret()} {
		if err := os.WriteFile(c.path(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.Token = strings.TrimSpace(harness.Command(t, nil, "token", "new", "--file", c.path("tokens.toml"), "--subject", "suite"))
	return c
}

// Secret returns the key that signs URLs.
func (*Credentials) Secret() string { return strings.Repeat("secret", 8) }

func (c *Credentials) path(name string) string { return filepath.Join(c.dir, name) }

// Flags returns the flags that make "ursula serve" require these credentials, or nil if c is nil.
func (c *Credentials) Flags() []string {
	if c == nil {
		return nil
	}
	return []string{"--auth", "tokens", "--auth-tokens", c.path("tokens.toml"), "--policy", c.path("policy.toml"), "--url-key", c.path("url.key")}
}

// Sign returns a URL that reads one stream for a time such as "2s".
func (c *Credentials) Sign(ctx context.Context, stream, lifetime string) (string, error) {
	signed, err := harness.TryCommand(ctx, nil, "token", "mint", "--url-key", c.path("url.key"), "--for", lifetime, stream)
	return strings.TrimSpace(signed), err
}
