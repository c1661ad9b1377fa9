package s3_test

import (
	"syscall"
	"testing"

	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/storage/vfs"
	"ursula/infra/aws/s3/s3test"
	"ursula/integration/lib/s3server"
)

// BenchmarkCatchUp reads an object of 64 MiB: in ranges of 8 MiB, and as a page does, in
// pieces through a cache that does not have them.
func BenchmarkCatchUp(b *testing.B) {
	const size, piece = 64 << 20, 2 * 65_544
	store := s3test.Open(b, s3test.Options(b, s3server.Start(b)))
	if err := store.Put(b.Context(), "a.x", make([]byte, size)); err != nil {
		b.Fatal(err)
	}
	read := func(b *testing.B, from objstore.Store, dst []byte) {
		for at := 0; at < size; at += len(dst) {
			if _, err := from.Get(b.Context(), "a.x", dst[:min(len(dst), size-at)], int64(at)); err != nil {
				b.Fatal(err)
			}
		}
	}
	b.Run("Ranges", func(b *testing.B) {
		defer cpu(b)()
		b.SetBytes(size)
		for dst := make([]byte, 8<<20); b.Loop(); {
			read(b, store, dst)
		}
	})
	for name, o := range map[string]blockcache.Options{
		"Memory": {}, "Disk": {FS: vfs.OS{}, Dir: b.TempDir(), Disk: 1 << 30},
	} {
		b.Run(name, func(b *testing.B) {
			c, err := blockcache.Open(store, o)
			if err != nil {
				b.Fatal(err)
			}
			defer c.Close()
			defer cpu(b)()
			b.SetBytes(size)
			for dst := make([]byte, piece); b.Loop(); {
				read(b, c, dst)
				c.Forget("a.x")
			}
		})
	}
}

// cpu reports the processor time of this process, without the store's.
func cpu(b *testing.B) func() {
	var before, after syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &before)
	return func() {
		syscall.Getrusage(syscall.RUSAGE_SELF, &after)
		ms := func(r syscall.Rusage) float64 { return float64(r.Utime.Nano()+r.Stime.Nano()) / 1e6 }
		b.ReportMetric((ms(after)-ms(before))/float64(b.N), "cpu-ms/op")
	}
}
