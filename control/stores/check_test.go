package stores

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/placement"
	"ursula/core/cold/coldobject"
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
func (c *namedObjects) Named(string) []string    { return c.keys }
func (namedObjects) Forgotten(string) bool       { return false }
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
		catalog := new(namedObjects)
		m, caughtUp := New(Options{Log: slog.New(slog.DiscardHandler)}), false
		m.node = Node{
			Catalog: catalog,
			CatchUp: func(context.Context, string) error { caughtUp = true; return nil },
			Needs:   func(key string) bool { return key != "g/deleted.cold" || !caughtUp },
		}
		m.healer, m.Peers = heal.New(heal.Options{Local: own}), &Peers{own: own}
		defer m.healer.Close()
		m.checksumScan = heal.NewChecksumScan(heal.ChecksumScanOptions{Objects: own, Healer: m.healer})
		m.Peers.mirror.Store(peerstore.NewMirror(peerstore.MirrorOptions{
			Local: own, Remote: storeRemote{store: peer}, Catalog: catalog, Peers: func(string) []string { return []string{"2"} },
		}))
		go m.Peers.Mirror().Run(ctx)
		synctest.Wait()
		catalog.keys = []string{"g/deleted.cold", "g/elsewhere.cold", "g/lost.cold"}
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

func TestAComparisonOfSizesTellsBadCopiesFromAbsentOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, own, peer, good := t.Context(), openDirectory(t), openDirectory(t), intactObject(t)
		healed, short, absent := transitID.Key(), coldobject.ID{Object: 2}.Key(), coldobject.ID{Object: 3}.Key()
		if err := errors.Join(peer.Put(ctx, healed, good), own.Put(ctx, healed, good[:10]), own.Put(ctx, short, good[:10])); err != nil {
			t.Fatal(err)
		}
		m, catalog := New(Options{Log: slog.New(slog.DiscardHandler)}), new(namedObjects)
		m.Join(Cluster{Members: roster{}})
		m.node = Node{CatchUp: func(context.Context, string) error { return nil }, Needs: func(string) bool { return true }}
		m.healer = heal.New(heal.Options{
			Local: own, Remote: storeRemote{store: peer}, Peers: onePeer, MaxObject: 1 << 20, Report: m.reportCopy, Log: m.options.Log,
		})
		defer m.healer.Close()
		m.Peers.mirror.Store(peerstore.NewMirror(peerstore.MirrorOptions{
			Local: own, Remote: storeRemote{store: peer}, Catalog: catalog, Peers: onePeer, Replace: m.healer.Replace,
			Size: func(string) int64 { return int64(len(good)) },
		}))
		go m.Peers.Mirror().Run(ctx)
		synctest.Wait()
		catalog.keys = []string{healed, short, absent}
		c := m.CheckCopies(ctx, repair.Check{})
		if !c.Done || c.Error != "" || c.Healed != 1 || !slices.Equal(c.Unhealed, []string{short}) || !slices.Equal(c.Missing, []string{absent}) {
			t.Errorf("checked %+v", c)
		}
	})
}

func TestAStandaloneNodeComparesSizes(t *testing.T) {
	ctx, own, good := t.Context(), openDirectory(t), intactObject(t)
	short := coldobject.ID{Object: 2}.Key()
	if err := errors.Join(own.Put(ctx, transitID.Key(), good), own.Put(ctx, short, good[:10])); err != nil {
		t.Fatal(err)
	}
	m, reported := New(Options{Log: slog.New(slog.DiscardHandler)}), ""
	m.current, m.node = own, Node{Size: func(string) int64 { return int64(len(good)) }}
	m.healer = heal.New(heal.Options{Local: own, Report: func(key string, _ heal.Finding) { reported = key }, Log: m.options.Log})
	c := m.CheckCopies(ctx, repair.Check{})
	m.healer.Close()
	if !c.Done || c.Error != "" || !slices.Equal(c.Unhealed, []string{short}) || reported != short {
		t.Errorf("checked %+v, and reported %q", c, reported)
	}
}

// Only the removal of the dead member can show that a copy is lost, so it must not wait for one.
func TestADamagedCopyBlocksNoMembershipChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, own, key := t.Context(), openDirectory(t), transitID.Key()
		if err := own.Put(ctx, key, intactObject(t)); err != nil {
			t.Fatal(err)
		}
		m, nowhere := New(Options{Log: slog.New(slog.DiscardHandler)}), make(chan bool)
		m.Join(Cluster{Members: roster{}, Status: func() placement.Status { return placement.Status{} }})
		mirror := peerstore.NewMirror(peerstore.MirrorOptions{
			Local: own, Remote: storeRemote{store: openDirectory(t)}, Catalog: &namedObjects{keys: []string{key}}, Peers: onePeer,
			Replace: func(ctx context.Context, _ string) (lost bool, _ error) {
				select {
				case lost = <-nowhere:
				case <-ctx.Done():
				}
				return lost, objstore.ErrUnavailable
			},
		})
		m.Peers.mirror.Store(mirror)
		go mirror.Run(ctx)
		want := func(when string, cold placement.Cold) {
			t.Helper()
			synctest.Wait()
			if got := m.Peers.Report(); got != cold || mirror.Stats().Missing != 1 {
				t.Errorf("%s: the report is %#v, want %#v; %+v", when, got, cold, mirror.Stats())
			}
		}
		synctest.Wait()
		mirror.Checked(key, true)
		want("in the queue", placement.Cold{})
		nowhere <- false
		want("with a dead member", placement.Cold{})
		mirror.Checked(key, true)
		if _, err := mirror.Scan(ctx); err != nil {
			t.Fatal(err)
		}
		want("after another report and a scan", placement.Cold{})
		nowhere <- true
		want("once it is lost", placement.Cold{})
		if err := own.Delete(ctx, key); err != nil {
			t.Fatal(err)
		}
		if _, err := mirror.Scan(ctx); err != nil {
			t.Fatal(err)
		}
		want("once it is absent", placement.Cold{Missing: 1, Lost: 1})
	})
}
