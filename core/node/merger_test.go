package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ursula/core/storage/vfs/faultfs"
)

func TestAllGroupsSpillDuringALongRewrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		n := open(t, small(t, disk, RaftWAL))
		defer closeNode(t, n)
		g := n.groups.Get(0)
		for i := range 4 {
			large := largeEntry(i, int(n.indexer.maxSpillMerge))
			large.Name = inGroup(n, g.ID, fmt.Sprint("large", i, "-"))
			mustCreate(t, n, large)
		}
		settled()
		if err := n.indexer.spill(g); err != nil {
			t.Fatal(err)
		}
		settled()
		var held atomic.Bool
		goOn := make(chan struct{})
		disk.Observe(func(op faultfs.Op, name string) {
			// The cache is empty, so the first new table is the merge's.
			if op == faultfs.OpCreate && strings.HasSuffix(name, ".sst") && held.CompareAndSwap(false, true) {
				<-goOn
			}
		})
		rewritten := make(chan error)
		go func() { rewritten <- n.indexer.rewrite(t.Context(), g) }()
		settled()
		for id := range uint32(2) {
			for i := range 10 {
				mustCreate(t, n, creation(inGroup(n, id, fmt.Sprint("s", i, "-")), octets))
			}
			if settled(); !held.Load() || n.Stats().Cached > int64(n.options.CacheStreams) {
				t.Errorf("group %d: %d entries are in memory", id, n.Stats().Cached)
			}
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if err := n.indexer.rewrite(canceled, g); !errors.Is(err, context.Canceled) {
			t.Errorf("a second rewrite: %v", err)
		}
		close(goOn)
		if err := <-rewritten; err != nil {
			t.Error(err)
		}
		for i := range 10 {
			wantContent(t, n, inGroup(n, g.ID, fmt.Sprint("s", i, "-")), "")
		}
	})
}
