package restore_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// noNewRoots refuses to create documents while it is down.
type noNewRoots struct {
	shared
	down atomic.Bool
}

func (s *noNewRoots) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	if s.down.Load() {
		return "", objstore.ErrUnavailable
	}
	return s.shared.Create(ctx, key, parts...)
}

// expectFilled checks the streams of fill after the node has deleted what it takes for unneeded.
func expectFilled(t *testing.T, from shared, backup string) {
	t.Helper()
	restoreAndSweep(t, from, backup, func(*node.Node) {})
	n := restored(t, from, restore.Options{})
	defer closeNode(t, n)
	for i := range 30 {
		want := fmt.Sprint("kept ", i)
		if i == 3 {
			want += "lost"
		}
		expect(t, n, i, want)
	}
}

// A parent waits for its child's root. If it has none itself, the roots would leave a gap between
// grandparent and child.
func TestAChildThatSplitsDuringAnOutageLeavesARestorableStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &noNewRoots{shared: newShared(t)}
		n := open(t, shared{s}.options(t, faultfs.New()))
		fill(t, n)
		checkpoint()
		s.down.Store(true)
		split(t, n, 0, false)
		time.Sleep(time.Second)
		split(t, n, 3, false)
		time.Sleep(time.Second)
		s.down.Store(false)
		for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
			if root, err := manifest.ReadRoot(t.Context(), s, 4); err == nil && root.State != nil {
				break
			} else if time.Since(began) > 5*time.Minute {
				t.Fatal("the second child writes no checkpoint")
			}
		}
		closeNode(t, n)
		expectFilled(t, s.shared, "")
	})
}

// Only a group's own state is sure to name its parent, and the group passes the parent's objects on
// to its children.
func TestAGroupWithoutSlotsOrRootStillLendsItsParentsObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		checkpoint()
		for _, g := range []uint32{0, 3} {
			split(t, n, g, true)
			checkpoint()
		}
		closeNode(t, n)
		n = restored(t, s, restore.Options{})
		checkpoint()
		closeNode(t, n)
		if err := s.Delete(t.Context(), "g00003/root.json"); err != nil {
			t.Fatal(err)
		}
		expectFilled(t, s, "")
	})
}

// The parent's root from before the split has all slots, so only the heartbeat shows that the child
// had a root.
func TestALostRootOfAChildIsALossBesideItsParentsOlderRoot(t *testing.T) {
	testtier.Large(t)
	for _, lost := range []string{"g00003/root.json", "g00003/"} {
		synctest.Test(t, func(t *testing.T) {
			ctx, s := t.Context(), newShared(t)
			n := open(t, s.options(t, faultfs.New()))
			fill(t, n)
			checkpoint()
			older, _, err := s.Read(ctx, "g00001/root.json", manifest.MaxRoot)
			split(t, n, 1, false)
			checkpoint()
			closeNode(t, n)
			for object, failed := range s.List(ctx, lost) {
				err = errors.Join(err, failed, s.Delete(ctx, object.Key))
			}
			if err := errors.Join(err, s.Put(ctx, "g00001/root.json", older)); err != nil {
				t.Fatal(err)
			}
			if f, err := restore.Verify(ctx, s); err != nil || !strings.Contains(fmt.Sprint(f.Damage), "group 3") {
				t.Errorf("verify without %s: %+v, %v", lost, f, err)
			}
			o := restore.Options{Node: s.options(t, faultfs.New())}
			if _, err := restore.Restore(ctx, s, o); !errors.Is(err, restore.ErrIncomplete) || !strings.Contains(err.Error(), "g00003/root.json") {
				t.Fatalf("restore without %s: %v", lost, err)
			}
			o.Partial = true
			if r, err := restore.Restore(ctx, s, o); err != nil || len(r.Losses) != 1 || r.Kept == "" {
				t.Fatalf("partial restore without %s: %+v, %v", lost, r, err)
			}
			n = open(t, o.Node)
			checkpoint()
			closeNode(t, n)
			expectFilled(t, s, "")
		})
	}
}
