package node

import (
	"fmt"
	"testing"

	"ursula/core/cold"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
)

// BenchmarkRead is what the node does for a read of what is in memory.
func BenchmarkRead(b *testing.B) {
	for _, size := range []int{256, 64 << 10} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			disk := faultfs.New()
			n, err := Open(b.Context(), Options{
				FS:         disk,
				Objects:    objectsOn(disk, Memory),
				Dir:        "data",
				Engine:     Memory,
				Groups:     1,
				Watermarks: cold.Watermarks{Flush: 1 << 20, Evict: 2 << 20, Reject: 4 << 20},
			})
			if err != nil {
				b.Fatal(err)
			}
			defer n.Close()
			c := creation("v1/a", octets)
			c.Data = filler(1, size)
			if _, err := n.Create(b.Context(), c); err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			for b.Loop() {
				page, err := n.Read(b.Context(), "v1/a", store.ReadRequest{Max: 1 << 20})
				if err != nil {
					b.Fatal(err)
				}
				page.Release()
			}
		})
	}
}
