package shard

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/core/base/pacer"
	"ursula/core/base/pacer/pacertest"
)

// All groups have records in the first segment, as they do under even load.
func TestGroupsAndReplicasTakeSnapshotsAtDifferentTimes(t *testing.T) {
	const groups, limit = 6, 16
	// replicas holds, by snapshot, the journal's length when each replica took it.
	replicas := make(map[string][]int)
	for _, phase := range []float64{0, 1.0 / 3, 2.0 / 3} {
		synctest.Test(t, func(t *testing.T) {
			var actions []string
			c := NewCompactor(10*limit, slog.New(slog.DiscardHandler))
			c.Pacer, c.Phase = pacer.New(0), phase
			pacertest.Load(t, c.Pacer, 1000)
			for id := range uint32(groups) {
				c.Add(&groupModel{id: id, live: map[uint64]int64{1: 1}, actions: &actions})
			}
			for length := 1; length <= limit+1; length++ {
				actions = nil
				if err := c.compact(t.Context(), newJournal(length)); err != nil || len(actions) > 2 || len(actions) > 0 && length <= limit/2 {
					t.Errorf("with %d segments: %s, %v", length, strings.Join(actions, ", "), err)
				}
				for _, a := range actions {
					replicas[a] = append(replicas[a], length)
				}
			}
		})
	}
	for snapshot, lengths := range replicas {
		slices.Sort(lengths)
		if len(slices.Compact(slices.Clone(lengths))) != 3 {
			t.Errorf("the replicas take %s with %v segments", snapshot, lengths)
		}
	}
	if len(replicas) != groups {
		t.Errorf("within the limit, the snapshots are %v", replicas)
	}
}

func TestNoSnapshotIsEarlyWhileMuchIsCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var actions []string
		c, files := NewCompactor(160, slog.New(slog.DiscardHandler)), newJournal(16)
		c.Pacer, c.Phase, files.copied = pacer.New(0), 0.5, 10
		pacertest.Load(t, c.Pacer, 1000)
		c.Add(&groupModel{live: map[uint64]int64{1: 1}, actions: &actions})
		if err := c.compact(t.Context(), files); err != nil || len(actions) > 0 {
			t.Errorf("compact: %v, actions %q", err, actions)
		}
	})
}
