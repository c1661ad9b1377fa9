package restore_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
	"ursula/core/stream/slot"
	"ursula/integration/lib/testtier"
)

func TestAForkKeepsItsOwnBytesWhenItsSourceIsBehind(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	source, fork := 0, 30
	for groupOf(fork) == groupOf(source) {
		fork++
	}
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t), faultfs.New()
		n := open(t, s.options(t, disk))
		fill(t, n)
		old, key := disk.KillClone(), coldobject.Prefix(groupOf(source))+"root.json"
		oldRoot, _, err := s.Read(t.Context(), key, manifest.MaxRoot)
		if err != nil {
			t.Fatal(err)
		}
		add(t, n, source, " and lost")
		at := tailOf(t, n, source)
		if _, err := n.Create(t.Context(), &stream.Command{
			Name: name(fork), Expiry: stream.Forever(), Fork: &stream.Fork{Source: name(source), Requested: at},
		}); err != nil {
			t.Fatal(err)
		}
		add(t, n, fork, "own")
		checkpoint()
		closeNode(t, n)
		if err := s.Put(t.Context(), key, oldRoot); err != nil {
			t.Fatal(err)
		}

		plain, err := restore.Prepare(t.Context(), s, restore.Options{Node: s.options(t, faultfs.New())})
		if err != nil || len(plain.Lost) != 1 || plain.Kept == "" {
			t.Fatalf("a plain restore drops the fork, and must keep it in a backup: %+v, %v", plain, err)
		}
		for _, o := range []restore.Options{{Partial: true}, {Survivors: []restore.Survivor{survivor(t, old)}}} {
			to := newShared(t)
			o.To, o.Node = to, to.options(t, faultfs.New())
			report, err := restore.Restore(t.Context(), s, o)
			if err != nil || len(report.Lost) > 0 || !slices.Equal(report.Detached, []stream.Name{name(fork)}) {
				t.Fatalf("%+v, %v", report, err)
			}
			n = open(t, o.Node)
			add(t, n, fork, " and new")
			time.Sleep(3 * time.Hour)
			if _, err := n.Read(t.Context(), name(fork), store.ReadRequest{Max: 1 << 20}); !errors.Is(err, stream.ErrTrimmed) {
				t.Errorf("a read of the inherited bytes: %v", err)
			}
			for _, q := range []store.ReadRequest{{From: at, Max: 1 << 20}, {Earliest: true, Max: 1 << 20}} {
				page, err := n.Read(t.Context(), name(fork), q)
				if err != nil {
					t.Fatal(err)
				}
				got, err := storetest.ReadPage(t.Context(), page)
				if string(got) != "own and new" || page.Info.First != at.Position || page.From != at.Position {
					t.Errorf("%+v: the fork begins at %d, and the page at %d with %q, %v", q, page.Info.First, page.From, got, err)
				}
			}
			closeNode(t, n)
			verify(t, to)
		}
	})
}

// Whichever object is missing, a restore of a backup has the forks from before its request, or
// fails.
func TestDamageNeverDropsAForkSilently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const forks = 8 // enough to have forks in all groups
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		create(t, n, 0)
		for i := range forks {
			fork := &stream.Fork{Source: name(i), Requested: tailOf(t, n, i)}
			if _, err := n.Create(t.Context(), &stream.Command{Name: name(i + 1), Expiry: stream.Forever(), Fork: fork}); err != nil {
				t.Fatal(err)
			}
		}
		backUp(t, n, "b")
		closeNode(t, n)
		refused := 0
		for key, whole := range objectsIn(t, s) {
			deleteAll(t, s, func(other string) bool { return other == key })
			plan, err := restore.Prepare(t.Context(), s, restore.Options{Node: s.options(t, faultfs.New()), Backup: "b"})
			if err == nil {
				err = plan.CheckLosses()
				plan.Close()
			}
			if err != nil {
				refused++
			} else if len(plan.Lost) > 0 {
				t.Errorf("without %s, the restore succeeds and drops %q", key, plan.Lost)
			}
			if err := s.Put(t.Context(), key, []byte(whole)); err != nil {
				t.Fatal(err)
			}
		}
		if refused == 0 {
			t.Error("no object was needed")
		}
	})
}

// forkElsewhere forks stream 0 at its tail, appends to the fork, and returns its number and its
// group, which is not the source's.
func forkElsewhere(t *testing.T, n *node.Node) (fork int, group uint32) {
	t.Helper()
	for fork = 30; groupOf(fork) == groupOf(0); {
		fork++
	}
	from := &stream.Fork{Source: name(0), Requested: tailOf(t, n, 0)}
	if _, err := n.Create(t.Context(), &stream.Command{Name: name(fork), Expiry: stream.Forever(), Fork: from}); err != nil {
		t.Fatal(err)
	}
	add(t, n, fork, "own")
	return fork, groupOf(fork)
}

func groupOf(i int) (g uint32) {
	for !slot.First(3, g).HasKey(name(i).Affinity()) {
		g++
	}
	return g
}

// expectDetached restores a store, and checks that a fork has only its own bytes.
func expectDetached(t *testing.T, s shared, o restore.Options, fork int) {
	t.Helper()
	o.To = newShared(t)
	n := restored(t, s, o)
	defer closeNode(t, n)
	if info, err := n.Head(t.Context(), name(fork)); err != nil {
		t.Error(err)
	} else if info.Tail-info.First != uint64(len("own")) {
		got, _ := content(t, n, name(fork))
		t.Errorf("the fork has %q, and inherited BBBB", got)
	}
}

func rootOf(t *testing.T, s shared, group uint32) (putBack func()) {
	t.Helper()
	key := coldobject.Prefix(group) + "root.json"
	root, _, err := s.Read(t.Context(), key, manifest.MaxRoot)
	if err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := s.Put(t.Context(), key, root); err != nil {
			t.Fatal(err)
		}
	}
}

// A restored cluster is lost again before the fork's group has replaced the former cluster's
// checkpoint.
func TestAForkInheritsNoBytesOfAnotherEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		create(t, n, 0)
		backUp(t, n, "b")
		add(t, n, 0, "BBBB")
		fork, group := forkElsewhere(t, n)
		checkpoint()
		closeNode(t, n)

		o := restore.Options{Node: s.options(t, faultfs.New()), Backup: "b"}
		if _, err := restore.Restore(t.Context(), s, o); err != nil {
			t.Fatal(err)
		}
		putBack := rootOf(t, s, group)
		n = open(t, o.Node)
		add(t, n, 0, "AAAA")
		checkpoint()
		closeNode(t, n)
		putBack()
		expectDetached(t, s, restore.Options{Partial: true}, fork)
	})
}

// The source's group has a later leader, which has replaced the survivor's last entry, and has
// written no checkpoint yet.
func TestAForkInheritsNoBytesOfAReplacedEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk, o, n := withOneStream(t)
		checkpoint()
		majority := disk.KillClone()
		add(t, n, 0, "AAAA")
		deposed := asMember(t, disk)
		closeNode(t, n)
		putBack := rootOf(t, s, groupOf(0))

		o.FS = majority
		if err := s.Delete(t.Context(), "heartbeat.json"); err != nil {
			t.Fatal(err)
		}
		n = open(t, o)
		add(t, n, 0, "BBBB")
		fork, _ := forkElsewhere(t, n)
		if err := n.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		putBack()
		id, err := manifest.ReadIdentity(t.Context(), s)
		if err == nil {
			_, err = manifest.NewWriter(s, id, groupOf(0)).Claim(t.Context(), 100)
		}
		if err != nil {
			t.Fatal(err)
		}
		expectDetached(t, s, restore.Options{Survivors: []restore.Survivor{survivor(t, deposed)}}, fork)
	})
}
