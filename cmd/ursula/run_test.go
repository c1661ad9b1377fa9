package main

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/infra/aws/secrets"
	"ursula/infra/aws/secrets/secretstest"
)

// TestServersGetCopiesOfSecrets runs servers whose token file is a secret. The copy of an edge goes
// with it. A node also starts when the secret is gone.
func TestServersGetCopiesOfSecrets(t *testing.T) {
	manager := secretstest.Start(t)
	node := config.Default()
	node.Access.Tokens, node.Access.Policy, node.Cold.Store.Region = "secret:ursula/tokens", "policy.toml", "eu-central-1"
	node.Data = t.TempDir()
	edge := node
	edge.Nodes = "127.0.0.1:1"
	secret, err := secrets.Open(t.Context(), "ursula/tokens", node.Cold.Store.Region)
	if err == nil {
		err = secret.Write(t.Context(), "", []byte("[[token]]"))
	}
	if err != nil {
		t.Fatal(err)
	}
	start := func(cfg config.Config) (copied string) {
		t.Helper()
		err := withFiles(t.Context(), cfg, slog.New(slog.DiscardHandler), func(cfg config.Config, _ func() []string) error {
			copied = cfg.Access.Tokens
			if text, err := os.ReadFile(copied); string(text) != "[[token]]" || cfg.Access.Policy != "policy.toml" {
				t.Errorf("the server has %q, %v and %q", text, err, cfg.Access.Policy)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		return copied
	}
	if _, left := os.Stat(start(edge)); !errors.Is(left, fs.ErrNotExist) {
		t.Errorf("the edge's copy: %v", left)
	}
	start(node)
	manager.Delete("ursula/tokens")
	start(node)
}

// TestANodeRestartsWithTheLastGoodCopy gives each secret a valid value, an invalid one, and one
// that revokes everything.
func TestANodeRestartsWithTheLastGoodCopy(t *testing.T) {
	secretstest.Start(t)
	const invalid = "a-file.toml"
	var cfg config.Config
	for name, row := range map[string]struct {
		path  *string
		valid string
	}{
		"tokens":  {&cfg.Access.Tokens, "[[token]]\nsubject = 'a'\nsha256 = '" + strings.Repeat("a", 64) + "'"},
		"policy":  {&cfg.Access.Policy, "# no rules"},
		"url-key": {&cfg.Access.URLKey, strings.Repeat("k", 32)},
	} {
		dir := t.TempDir()
		secret, err := secrets.Open(t.Context(), name, "eu-central-1")
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range [][2]string{{row.valid, row.valid}, {invalid, row.valid}, {"# none", "# none"}, {invalid, "# none"}} {
			_, version, _ := secret.Read(t.Context()) // there is none at first
			if err := secret.Write(t.Context(), version, []byte(step[0])); err != nil {
				t.Fatal(err)
			}
			cfg = config.Default()
			cfg.Data, cfg.Cold.Store.Region, *row.path = dir, "eu-central-1", "secret:"+name
			err := withFiles(t.Context(), cfg, slog.New(slog.DiscardHandler), func(placed config.Config, unusable func() []string) error {
				cfg = placed
				text, err := os.ReadFile(*row.path)
				if string(text) != step[1] || (len(unusable()) > 0) != (step[0] == invalid) {
					t.Errorf("%s is %q: the node starts with %q, and reports %v", name, step[0], text, unusable())
				}
				return err
			})
			if err != nil {
				t.Error(err)
			}
		}
	}
}
