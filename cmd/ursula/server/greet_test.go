package server

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/integration/lib/harness"
)

// TestAMemberThatNeverServedDoesNotSaySo stops a member while it waits for the peers of its
// restart.
func TestAMemberThatNeverServedDoesNotSaySo(t *testing.T) {
	t.Parallel()
	members := trio(t, func() config.Config { return plain(t) })
	for _, member := range run(t, members...) {
		member.end()
	}
	alone := members[0]
	alone.Listen = harness.Address(t, "127.0.0.1")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	s := newTestServer(alone, slog.New(slog.DiscardHandler))
	listen := s.env.Listen
	s.env.Listen = func(address string) (net.Listener, error) {
		if address == alone.Listen { // the last step before it waits
			stop()
		}
		return listen(address)
	}
	var said strings.Builder
	if err := s.run(ctx, &said); err != nil || said.Len() > 0 {
		t.Errorf("run returned %v, and printed %q", err, &said)
	}
}
