package restore_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// The tests of the server and of the commands also run this package under the race detector.
const _ = testtier.RaceSkipsSlow

// shared is a bucket that outlasts its nodes.
type shared struct{ objstore.Conditional }

// Close implements node.Objects.
func (shared) Close() {}

func newShared(t *testing.T) shared {
	t.Helper()
	b, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "bucket"})
	if err != nil {
		t.Fatal(err)
	}
	return shared{b}
}

func (s shared) options(t *testing.T, disk *faultfs.FS) node.Options {
	return node.Options{
		FS:              disk,
		Dir:             "data",
		Engine:          node.RaftWAL,
		Groups:          3,
		Shards:          1,
		SegmentBytes:    64 << 10,
		Watermarks:      cold.Watermarks{Flush: 32 << 10, Evict: 64 << 10, Reject: 4 << 20},
		Objects:         func() (node.Objects, error) { return s, nil },
		CheckpointEvery: 10 * time.Second,
		OnFatal:         func(err error) { t.Errorf("fatal: %v", err) },
	}
}

func open(t *testing.T, o node.Options) *node.Node {
	t.Helper()
	n, err := node.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func name(i int) stream.Name { return stream.Name(fmt.Sprintf("v1/s%d", i)) }

func add(t *testing.T, n *node.Node, i int, data string) {
	t.Helper()
	c := &stream.Command{Name: name(i), ContentType: stream.DefaultContentType, Data: []byte(data)}
	if _, err := n.Append(t.Context(), c); err != nil {
		t.Fatal(err)
	}
}

func content(t *testing.T, n *node.Node, name stream.Name) (string, stream.Info) {
	t.Helper()
	page, err := n.Read(t.Context(), name, store.ReadRequest{Max: 1 << 20})
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	all, err := storetest.ReadPage(t.Context(), page)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return string(all), page.Info
}

func create(t *testing.T, n *node.Node, i int) {
	t.Helper()
	if _, err := n.Create(t.Context(), &stream.Command{Name: name(i), Expiry: stream.Forever()}); err != nil {
		t.Fatal(err)
	}
	add(t, n, i, fmt.Sprint("kept ", i))
}

// fill gives a store some streams, a checkpoint, and an append that comes too late for it.
func fill(t *testing.T, n *node.Node) (lost stream.Offset) {
	t.Helper()
	for i := range 30 {
		create(t, n, i)
	}
	time.Sleep(21 * time.Second)
	synctest.Wait()
	_, before := content(t, n, name(3))
	add(t, n, 3, "lost")
	return stream.Offset{Position: before.Tail + 4, Incarnation: before.ID}
}

func checkKept(t *testing.T, n *node.Node) {
	t.Helper()
	for i := range 30 {
		if got, _ := content(t, n, name(i)); got != fmt.Sprint("kept ", i) {
			t.Errorf("%s has %q", name(i), got)
		}
	}
}

// All disks are lost. What a checkpoint had is back, on a node that goes on like any other.
func TestALostStoreComesBack(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		lost := fill(t, n)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}

		disk := faultfs.New()
		report, err := restore.Restore(t.Context(), s, restore.Options{Node: s.options(t, disk)})
		if err != nil {
			t.Fatal(err)
		}
		n = open(t, s.options(t, disk))
		defer func() { _ = n.Close() }()
		checkKept(t, n)
		add(t, n, 3, "new!")
		got, info := content(t, n, name(3))
		kept := stream.Offset{Position: lost.Position - 4, Incarnation: lost.Incarnation}
		if got != "kept 3new!" || info.Check(kept) != nil || !errors.Is(info.Check(lost), stream.ErrForeignOffset) {
			t.Errorf("%q, %+v", got, info)
		}
		streams := 0
		for _, g := range report.Groups {
			streams += g.Streams
		}
		if streams != 30 || report.Store.Epoch != 2 {
			t.Errorf("reported %+v", report)
		}
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		if got, _ := content(t, n, name(3)); got != "kept 3new!" {
			t.Errorf("hours later: %q", got)
		}
	})
}

// A node of the old store that still lives stops: it must not write beside the new one.
func TestTheOldStoreStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		o := s.options(t, faultfs.New())
		stopped := make(chan error, 1)
		o.OnFatal = func(err error) { stopped <- err }
		old := open(t, o)
		defer func() { _ = old.Close() }()
		if _, err := old.Create(t.Context(), &stream.Command{Name: "v1/a", Expiry: stream.Forever()}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(21 * time.Second)
		if _, err := restore.Restore(t.Context(), s, restore.Options{Node: s.options(t, faultfs.New()), Force: true}); err != nil {
			t.Fatal(err)
		}
		add2 := &stream.Command{Name: "v1/a", ContentType: stream.DefaultContentType, Data: []byte("x")}
		if _, err := old.Append(t.Context(), add2); err != nil {
			t.Fatal(err)
		}
		if err := <-stopped; !errors.Is(err, manifest.ErrFenced) {
			t.Errorf("the old node stops with %v", err)
		}
	})
}
