// Package server gives a release's cmd/ursula/server/client_test.go the helpers that it calls. Here
// they start the program under test.
package server

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/integration/lib/harness"
)

const (
	inJSON = "application/json"
	inText = "text/plain"
)

// settings has the fields of config.Config that the tests set.
type settings struct {
	SSERotate time.Duration
	Access    config.Access
}

type node struct{ url string }

func plain(*testing.T) settings { return settings{} }

func run(t *testing.T, s settings) []node {
	var args []string
	if s.SSERotate != 0 {
		args = append(args, "--sse-rotate", s.SSERotate.String())
	}
	if s.Access.Auth != "" {
		args = append(args, "--auth", string(s.Access.Auth), "--auth-tokens", s.Access.Tokens, "--url-key", s.Access.URLKey)
	}
	return []node{{harness.Start(t, harness.Config{Args: args}).URL() + "/v1/stream/"}}
}

func write(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
