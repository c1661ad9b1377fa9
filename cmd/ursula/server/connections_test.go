package server

import (
	"testing"

	"ursula/core/node"
)

func TestConnectionsWithin(t *testing.T) {
	const plenty = 20_000
	if n := connectionsWithin(plenty, 0); n > plenty-node.OpenFiles() || n < plenty*9/10 {
		t.Errorf("%d of %d descriptors, %d of which may be files", n, plenty, node.OpenFiles())
	}
	for _, few := range []int{1, 100, 400} {
		if n := connectionsWithin(few, 0); n < 1 || n > max(few/2, 1) {
			t.Errorf("%d of %d descriptors", n, few)
		}
	}
}
