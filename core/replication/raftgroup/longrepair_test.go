package raftgroup_test

import (
	"bytes"
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
)

// slowlyRepaired returns a group in which a needs two minutes for the copy of a peer's state.
func slowlyRepaired(t *testing.T, indexBytes int64, repaired *atomic.Bool) (c *enginetest.Cluster) {
	return enginetest.GroupWithIndex(t, indexBytes, nil, raftgroup.Repair{
		Peer: func(ctx context.Context, node string, from uint64) (io.ReadCloser, error) {
			time.Sleep(2 * time.Minute)
			var state bytes.Buffer
			return io.NopCloser(&state), c.Node(node).WriteState(ctx, from, &state)
		},
		Done: func() { repaired.Store(true) },
	})
}

// The repair of a small index is long if it waits for those of other groups.
//
// While a group is quiet, a replica that is being repaired seems to have caught up, and the
// reconciler gives it the leadership back.
func TestAnotherVoterLeadsDuringALongRepair(t *testing.T) {
	for name, test := range map[string]struct {
		indexBytes int64
		givenBack  bool
	}{"large": {1 << 30, false}, "small": {1 << 20, false}, "given back": {1 << 30, true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var repaired atomic.Bool
				c := slowlyRepaired(t, test.indexBytes, &repaired)
				defer c.Close()
				damageIndex(t, c.Node("a").Replica())
				go func() { _, _ = c.Node("a").Propose(t.Context(), enginetest.Appended("v1/a", "1")) }()
				time.Sleep(20 * time.Second)
				if _, leader := c.Leader("b", "c"); test.givenBack {
					if err := leader.Transfer(t.Context(), "a"); err != nil {
						t.Fatal(err)
					}
					time.Sleep(20 * time.Second)
				}
				_, leader := c.Leader("b", "c")
				if enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "2")); repaired.Load() {
					t.Error("the append has waited for the repair")
				}
				time.Sleep(3 * time.Minute)
				c.Agree("12")
			})
		})
	}
}
