package cold_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/heal"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

// peerDisk is the disk of the only other member.
type peerDisk struct{ store objstore.Store }

func (p peerDisk) Get(ctx context.Context, _, key string, dst []byte, offset int64) (int, error) {
	return p.store.Get(ctx, key, dst, offset)
}

func (p peerDisk) Stat(ctx context.Context, _, key string) (objstore.Object, error) {
	return p.store.Stat(ctx, key)
}

func TestCompactionHealsItsSources(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"a block":    func(b []byte) []byte { b[1] ^= 0xff; return b },
		"the footer": func(b []byte) []byte { b[len(b)-20] ^= 0xff; return b },
		"truncated":  func(b []byte) []byte { return b[:len(b)/2] },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				check := func(err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				w := newWorld(t)
				synctest.Wait() // or the first checkpoint may part the two streams
				w.create("v1/kept", "bytes that compaction moves")
				w.create("v1/gone", marker)
				pass(time.Minute)
				w.stop()
				key := w.holding(t, marker)[0]
				content, _, err := w.store.Read(t.Context(), key, 1<<20)
				check(err)
				peer, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "cold"})
				check(err)
				check(peer.Put(t.Context(), key, content))
				check(w.store.Put(t.Context(), key, damage(content)))
				healer := heal.New(heal.Options{
					Local:     w.store,
					Remote:    peerDisk{peer},
					Peers:     func(string) []string { return []string{"b"} },
					MaxObject: 1 << 20,
					Report:    func(string, heal.Finding) {},
					Log:       slog.New(slog.DiscardHandler),
				})
				defer healer.Close()
				reader := cold.NewReader(healer, 0)
				w.flusher = cold.NewFlusher(cold.Options{
					Store: healer, Reader: reader, Budget: w.budget, ObjectBytes: 10_000,
					Compact: &cold.Compaction{Interval: testInterval, Shared: true},
				})
				w.flusher.Add(w.group)
				defer (&node{flusher: w.flusher}).run(t)()

				w.delete("v1/gone")
				if r := w.scrub(t)[0]; len(r.Damaged.Names) > 0 {
					t.Errorf("the scrub reports %+v", r)
				}
				if found := reader.TakeDamage(); len(found) > 0 {
					t.Errorf("reported as damaged: %+v", found)
				}
				if n := healer.Stats().Healed; n != 1 {
					t.Errorf("%d copies were healed", n)
				}
				w.wantObject(t, key, false)
				state := w.group.Freeze()
				defer state.Release()
				moved := coldobject.ID{Object: state.Flushed("v1/kept").Extents[0].Object}.Key()
				if got := w.holding(t, "bytes that compaction moves"); len(got) != 1 || got[0] != moved {
					t.Errorf("the stream is in %s, and its bytes are in %q", moved, got)
				}
			})
		})
	}
}
