package lifecycle

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// TestDeathEndsEvents kills a server while one reader waits at a tail and another one
// leaves it in the midst of long events. The first gets a clean end, from which every
// client resumes. The second never gets one within an event: it would take a part of
// it for the whole.
func TestDeathEndsEvents(t *testing.T) {
	harness.Parallel(t)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	server, client := startWith(ctx, t, map[string]int{"short": 10, "long": 30 << 20})
	long, err := client.Follow(ctx, "long", "-1")
	if err != nil {
		t.Fatal(err)
	}
	defer long.Close()
	short := follow(ctx, t, client, "short")

	server.Kill()
	requireCleanEnd(t, short)
	for err == nil {
		_, err = long.Next()
	}
	if errors.Is(err, wire.ErrTorn) {
		t.Error(err)
	}
}

// startWith starts a server that has streams of so many bytes.
func startWith(ctx context.Context, t *testing.T, sizes map[string]int) (*harness.Server, *wire.Client) {
	t.Helper()
	server := harness.Start(t, harness.Config{})
	client := wire.New(server.URL())
	for path, size := range sizes {
		reply, err := client.Create(ctx, path, bytes.Repeat([]byte("text\n"), size/5))
		want(t, reply, err, 201)
	}
	return server, client
}
