package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// A restore installs the states of groups that came of splits, too. The node begins these groups,
// as there is nobody else.
func TestGroupsOfSplitsAreInstalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, small(t, faultfs.New(), RaftWAL))
		defer closeNode(t, n)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var states []*stream.Machine
		for g := range uint32(n.Groups()) + 1 {
			states = append(states, stream.NewMachine(g))
		}
		if err := n.install(ctx, states); err != nil {
			t.Error(err)
		}
	})
}
