package server

import (
	"log/slog"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/infra/rpc/transport/wire"
)

// What a cluster stores of the longest body can reach all nodes, also if it is JSON whose messages
// are as short as can be.
func TestTheLongestBodyReachesAllNodes(t *testing.T) {
	var c config.Config
	c.Limits.Body, c.Hot.Bytes, c.Hot.RejectAt = 1<<30, 4<<30, 0.9
	if most := maxBody(&c, true, slog.New(slog.DiscardHandler)); most < 32<<20 || most/2*3 > wire.MaxMessage-1<<20 {
		t.Errorf("bodies have up to %d bytes", most)
	}
}
