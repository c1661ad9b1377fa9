package raftgroup_test

import (
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// BenchmarkSplit is for how long a client cannot append while a group with 100,000 streams splits.
// The figures are those of a stream that stays, and of one that goes to the new group.
//
// A node by itself shows what its own work takes. Three nodes do that at the same time, each of
// them on cores of its own outside of this benchmark, and elect a leader.
func BenchmarkSplit(b *testing.B) {
	for _, ids := range [][]string{{"a"}, {"a", "b", "c"}} {
		b.Run(fmt.Sprintf("nodes=%d", len(ids)), func(b *testing.B) {
			var stayed, went []float64
			for range b.N {
				stays, goes := splitOnce(b, ids)
				stayed, went = append(stayed, stays), append(went, goes)
			}
			b.ReportMetric(median(stayed), "ms/stays")
			b.ReportMetric(median(went), "ms/goes")
		})
	}
}

func median(of []float64) float64 {
	slices.Sort(of)
	return of[len(of)/2]
}

// splitOnce returns the longest appends to both streams, in milliseconds.
func splitOnce(b *testing.B, ids []string) (stays, goes float64) {
	h := &hosts{t: b, net: rafttest.New(1), ids: ids, nodes: make(map[string]*host)}
	for _, id := range h.ids {
		h.startOn(id, vfs.OS{}, b.TempDir())
	}
	defer h.close()
	h.fill(100_000)
	runtime.GC()
	one, other := h.longest("v1/a"), h.longest("v1/g")
	time.Sleep(100 * time.Millisecond)
	h.proposeTo(0, stream.Command{Op: stream.OpSplit, Group: 1, Voters: h.ids})
	time.Sleep(300 * time.Millisecond)
	return float64(one().Microseconds()) / 1000, float64(other().Microseconds()) / 1000
}

// fill creates streams with a few bytes each.
func (h *hosts) fill(streams int) {
	var all sync.WaitGroup
	for w := range 500 {
		all.Go(func() {
			for i := w; i < streams; i += 500 {
				h.propose(stream.Command{
					Op: stream.OpCreate, Name: stream.Name(fmt.Sprintf("v1/benchmark/stream-%06d", i)), Data: make([]byte, 64), Expiry: stream.Forever(),
				})
			}
		})
	}
	all.Wait()
}

// longest appends to a stream until the result is called, and returns the time of the slowest
// append.
func (h *hosts) longest(name stream.Name) func() time.Duration {
	h.propose(stream.Command{Op: stream.OpCreate, Name: name, Expiry: stream.Forever()})
	stop, longest := make(chan struct{}), make(chan time.Duration)
	go func() {
		var most time.Duration
		for {
			select {
			case <-stop:
				longest <- most
				return
			default:
			}
			at := time.Now()
			h.propose(*enginetest.Appended(name, "x"))
			most = max(most, time.Since(at))
		}
	}()
	return func() time.Duration { close(stop); return <-longest }
}
