package main

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/infra/aws/secrets"
	"ursula/infra/aws/secrets/secretstest"
)

// TestServersGetCopiesOfSecrets runs servers whose token file is a secret. The copy of an edge goes with it. A node
// also starts when the secret is gone.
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
		err := withFiles(t.Context(), cfg, slog.New(slog.DiscardHandler), func(_ context.Context, cfg config.Config, _ *slog.Logger) error {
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
