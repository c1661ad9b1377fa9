package node

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

func addLinks(t *testing.T, n *Node, id string) {
	t.Helper()
	var batch stream.MetadataBatch
	for i := range 20 {
		batch.Sets = append(batch.Sets, stream.MetadataSet{Key: fmt.Sprintf("link/%s/%01000d", id, i), Value: make([]byte, 26)})
	}
	if err := n.Metadata().Commit(t.Context(), "sub/"+id, batch); err != nil {
		t.Fatal(err)
	}
}

func TestADirectoryWithTooMuchStateSaysWhatItNeeds(t *testing.T) {
	const ceiling = 300 << 10
	for kind, add := range map[string]func(t *testing.T, n *Node, id string){
		"links": addLinks,
		"attributes": func(t *testing.T, n *Node, id string) {
			c := creation(stream.Name("v1/"+id), octets)
			c.Attributes = []byte(`{"title":"` + strings.Repeat("a", 16000) + `"}`)
			mustCreate(t, n, c)
		},
	} {
		for source, journal := range map[string]int64{"log": 64 << 20, "snapshots": 128 << 10} {
			t.Run(kind+" in "+source, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					o := small(t, faultfs.New(), RaftWAL)
					o.JournalBytes, o.CacheStreams = journal, 1000
					n := open(t, o)
					for i := range 40 {
						add(t, n, fmt.Sprint(i))
					}
					settled()
					held := n.Stats().State
					closeNode(t, n)

					o.Budgets, o.OnFatal = Budgets{Ceiling: ceiling, Replay: ceiling, Reads: 1}, nil
					n, err := Open(t.Context(), o)
					if err == nil { // success is correct if the state has moved to the index
						defer closeNode(t, n)
						if state := n.Stats().State; state > ceiling {
							t.Fatalf("the node has opened with %d bytes of state", state)
						}
						return
					}
					lack, ok := errors.AsType[*MemoryError](err)
					if !ok || lack.Enough < held {
						t.Fatalf("Open: %v, %+v; the state takes %d bytes", err, lack, held)
					}
					o.Budgets.Ceiling = lack.Enough
					closeNode(t, open(t, o))
				})
			})
		}
	}
}

func TestSubscriptionsKeepToTheSmallestReplica(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		addLinks(t, n, "s")
		if used, limit := n.Metadata().Memory("sub/s"); used < 20_000 || used > 30_000 || limit != math.MaxInt64 {
			t.Errorf("20 links of 1 kB take %d of %d bytes", used, limit)
		}
		limits := make([]GroupLimit, n.Groups())
		for i := range limits {
			limits[i] = GroupLimit{Hot: 32 << 20, Write: 12 << 20, Object: 8 << 20}
		}
		n.LimitGroups(limits)
		if _, limit := n.Metadata().Memory("sub/s"); limit != 48<<20 {
			t.Errorf("beside a member with 256 MiB the limit is %d", limit)
		}
	})
}
