package restore_test

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// distant delays each read, and each page of a listing.
type distant struct {
	shared
	latency time.Duration
}

func (d distant) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	time.Sleep(d.latency)
	return d.shared.Get(ctx, key, dst, offset)
}

func (d distant) Stat(ctx context.Context, key string) (objstore.Object, error) {
	time.Sleep(d.latency)
	return d.shared.Stat(ctx, key)
}

func (d distant) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	time.Sleep(d.latency)
	return d.shared.Read(ctx, key, limit)
}

func (d distant) ReadAged(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, time.Duration, error) {
	time.Sleep(d.latency)
	return d.shared.ReadAged(ctx, key, limit)
}

func (d distant) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		time.Sleep(d.latency)
		listed := 0
		for object, err := range d.shared.List(ctx, prefix) {
			if !yield(object, err) {
				return
			}
			listed++
			if listed%1000 == 0 {
				time.Sleep(d.latency)
			}
		}
	}
}

const benchStreamBytes = 8 << 10

func succeed(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// onDisk returns an empty store, and the options of a node that uses it.
func onDisk(b *testing.B) (shared, node.Options) {
	dir, err := dirstore.Open(dirstore.Options{FS: vfs.OS{}, Dir: b.TempDir()})
	succeed(b, err)
	b.Cleanup(dir.Close)
	return shared{dir}, node.Options{
		FS:              vfs.OS{},
		Dir:             b.TempDir(),
		Engine:          node.RaftWAL,
		Groups:          4,
		Shards:          1,
		CheckpointEvery: time.Hour,
		Watermarks:      cold.Watermarks{Flush: 8 << 20, Evict: 16 << 20, Reject: 1 << 30},
		Objects:         func() (node.Objects, error) { return shared{dir}, nil },
		OnFatal:         func(err error) { b.Error(err) },
	}
}

// benchStore returns a store with some streams, and the backup "b" of them.
func benchStore(b *testing.B, streams int) shared {
	s, o := onDisk(b)
	n, err := node.Open(b.Context(), o)
	succeed(b, err)
	var writers errgroup.Group
	writers.SetLimit(256)
	random := rand.NewChaCha8([32]byte{})
	for i := range streams {
		c := &stream.Command{Name: name(i), Expiry: stream.Forever(), ContentType: stream.DefaultContentType, Data: make([]byte, benchStreamBytes)}
		_, _ = random.Read(c.Data) // never fails
		writers.Go(func() error { _, err := n.Create(b.Context(), c); return err })
	}
	succeed(b, writers.Wait())
	succeed(b, n.Cold().Backups.CreateBackup(b.Context(), "b", "r"))
	for done := false; !done; time.Sleep(10 * time.Millisecond) {
		all, err := n.Cold().Backups.Backups(b.Context())
		succeed(b, err)
		done = all[0].Complete()
	}
	succeed(b, n.Close())
	return s
}

func cpuSeconds() float64 {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used) // fails only for invalid arguments
	return time.Duration(used.Utime.Nano() + used.Stime.Nano()).Seconds()
}

// BenchmarkStore measures the commands that read a whole store, at two sizes, with and without
// latency of the source. At both sizes the entries go to scratch files, so the times can be
// compared.
func BenchmarkStore(b *testing.B) {
	for _, streams := range []int{20_000, 200_000} {
		b.Run(fmt.Sprint("streams=", streams), func(b *testing.B) {
			s := benchStore(b, streams)
			for _, command := range []string{"restore", "verify", "copy"} {
				for _, latency := range []time.Duration{0, 30 * time.Millisecond} {
					b.Run(fmt.Sprint(command, "/latency=", latency), func(b *testing.B) {
						b.SetBytes(int64(streams) * benchStreamBytes)
						before := cpuSeconds()
						for b.Loop() {
							succeed(b, runCommand(b, command, distant{s, latency}))
						}
						b.ReportMetric((cpuSeconds()-before)/float64(b.N), "cpu-s/op")
					})
				}
			}
		})
	}
}

func runCommand(b *testing.B, command string, from distant) error {
	to, o := onDisk(b)
	switch command {
	case "restore":
		_, err := restore.Restore(b.Context(), from, restore.Options{Node: o, To: to})
		return err
	case "copy":
		_, err := restore.CopyBackup(b.Context(), from, to, "b")
		return err
	}
	f, err := restore.VerifyWith(b.Context(), from, restore.Scratch{FS: o.FS, Dir: o.Dir})
	succeed(b, err)
	return f.Summary()
}
