package stores

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/heal"
	"ursula/core/cold/repair"
	"ursula/core/objstore"
	"ursula/core/objstore/peerstore"
)

// namedObjects is the catalog of one group.
type namedObjects struct {
	peerstore.Catalog
	keys []string
}

func (namedObjects) Prefixes() []string          { return []string{""} }
func (c namedObjects) Named(string) []string     { return c.keys }
func (namedObjects) Verify(string, []byte) error { return nil }

// storeRemote answers for every peer from one store.
type storeRemote struct {
	peerstore.Remote
	store objstore.Store
}

func (p storeRemote) Stat(ctx context.Context, _, key string) (objstore.Object, error) {
	return p.store.Stat(ctx, key)
}

func (p storeRemote) Get(ctx context.Context, _, key string, dst []byte, offset int64) (int, error) {
	return p.store.Get(ctx, key, dst, offset)
}

func TestACheckCoversMissingCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, own, peer := t.Context(), openDirectory(t), openDirectory(t)
		if err := peer.Put(ctx, "g/elsewhere.cold", []byte("x")); err != nil {
			t.Fatal(err)
		}
		catalog := namedObjects{keys: []string{"g/deleted.cold", "g/elsewhere.cold", "g/lost.cold"}}
		m, caughtUp := New(Options{Log: slog.New(slog.DiscardHandler)}), false
		m.node = Node{
			Catalog: catalog,
			CatchUp: func(context.Context, string) error { caughtUp = true; return nil },
			Needs:   func(key string) bool { return key != "g/deleted.cold" || !caughtUp },
		}
		m.healer, m.Peers = heal.New(heal.Options{Local: own}), &Peers{own: own}
		defer m.healer.Close()
		m.patrol = heal.NewPatrol(heal.PatrolOptions{Objects: own, Healer: m.healer})
		m.Peers.mirror.Store(peerstore.NewMirror(peerstore.MirrorOptions{
			Local: own, Remote: storeRemote{store: peer}, Catalog: catalog, Peers: func(string) []string { return []string{"2"} },
		}))
		m.CheckCopies(ctx, repair.Check{Run: "a"})
		time.Sleep(time.Minute)
		c := m.CheckCopies(ctx, repair.Check{Run: "a"})
		if !c.Done || c.Error != "" || c.Healed != 1 || !slices.Equal(c.Unhealed, []string{"g/lost.cold"}) {
			t.Errorf("checked %+v, want one healed copy and one lost", c)
		}
		if _, err := own.Stat(ctx, "g/elsewhere.cold"); err != nil {
			t.Error(err)
		}
	})
}
