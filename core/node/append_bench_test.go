package node

import (
	"testing"

	"ursula/core/cold"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/stream"
)

// outcomes is a store.AppendReply for any number of appends.
type outcomes chan error

func (o outcomes) Appended(_ stream.Result, err error) { o <- err }

// BenchmarkAppend is what the node does for a small append, from a goroutine and from an event
// loop.
func BenchmarkAppend(b *testing.B) {
	run := func(b *testing.B, send func(*Node, []*store.Append)) {
		disk := faultfs.New()
		n, err := Open(b.Context(), Options{
			FS:         disk,
			Objects:    objectsOn(disk, Memory),
			Dir:        "data",
			Engine:     Memory,
			Groups:     1,
			Watermarks: cold.Watermarks{Flush: 64 << 20, Evict: 128 << 20, Reject: 256 << 20},
		})
		if err != nil {
			b.Fatal(err)
		}
		defer n.Close()
		if _, err := n.Create(b.Context(), creation("v1/a", octets)); err != nil {
			b.Fatal(err)
		}
		done := make(outcomes, 1)
		appends := []*store.Append{{Context: b.Context(), Command: *addition("v1/a", octets, filler(1, 16)), Reply: done}}
		b.ReportAllocs()
		for b.Loop() {
			send(n, appends)
			if err := <-done; err != nil {
				b.Fatal(err)
			}
		}
	}
	b.Run("goroutine", func(b *testing.B) {
		run(b, func(n *Node, a []*store.Append) { a[0].Reply.Appended(n.Append(a[0].Context, &a[0].Command)) })
	})
	b.Run("loop", func(b *testing.B) { run(b, func(n *Node, a []*store.Append) { n.Appender.BeginAppends(a) }) })
}
