package heal_test

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/objstore/peerstore"
)

// catalog refers to some objects of group 0.
type catalog []string

func (catalog) Prefixes() []string          { return []string{coldobject.Prefix(0)} }
func (c catalog) Named(string) []string     { return c }
func (catalog) Forgotten(string) bool       { return false }
func (catalog) Verify(string, []byte) error { return nil }

// mirrored gives the first member a mirror, which finds no absent object at any peer, and has a
// read meet that member's damage.
func (c *cluster) mirrored(t *testing.T, named ...string) *member {
	a := c.members[0]
	a.mirror = peerstore.NewMirror(peerstore.MirrorOptions{
		Local: a.Store, Peers: func(string) []string { return nil }, Catalog: catalog(named), Replace: a.Replace,
	})
	go a.mirror.Run(t.Context())
	synctest.Wait()
	if c.read(t, a, 0, 4) == nil {
		t.Fatal("the read has met no damage")
	}
	synctest.Wait()
	return a
}

func (m *member) wantMissing(t *testing.T, missing, lost int) {
	t.Helper()
	synctest.Wait()
	if s := m.mirror.Stats(); int(s.Missing) != missing || int(s.Lost) != lost {
		t.Errorf("%d copies are missing and %d lost, want %d and %d", s.Missing, s.Lost, missing, lost)
	}
}

func TestTheMirrorHealsOnceAPeerIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, in(1), intact)
		back, asked := time.Now().Add(10*time.Minute), new(atomic.Int64)
		c.asked = func(string) error {
			if asked.Add(1); time.Now().Before(back) {
				return errors.New("refused")
			}
			return nil
		}
		a := c.mirrored(t, c.key)
		if missing, err := a.mirror.Scan(t.Context()); err != nil || !missing[c.key] {
			t.Errorf("a scan finds %v, %v", missing, err)
		}
		a.wantMissing(t, 1, 0)
		time.Sleep(15 * time.Minute)
		a.wantMissing(t, 0, 0)
		if !a.has(t, c.key, c.content) || asked.Load() > 11 {
			t.Errorf("%+v after %d requests", a.Stats(), asked.Load())
		}
	})
}

func TestALostCopyIsRetriedRarely(t *testing.T) {
	for name, cure := range map[string]func(*testing.T, *cluster, *member){
		"in time":    func(*testing.T, *cluster, *member) { time.Sleep(time.Hour) },
		"on request": func(_ *testing.T, _ *cluster, a *member) { a.mirror.Retry() },
		"by a read":  func(t *testing.T, c *cluster, a *member) { _ = c.read(t, a, 0, 4) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, asked := newCluster(t, false, in(1), in(1)), new(atomic.Int64)
				c.asked = func(string) error { asked.Add(1); return nil }
				a := c.mirrored(t, c.key)
				time.Sleep(150 * time.Minute)
				if a.wantMissing(t, 1, 1); asked.Load() != 3 {
					t.Errorf("%d downloads, want one an hour", asked.Load())
				}
				if err := c.members[1].Put(t.Context(), c.key, slices.Clone(c.content)); err != nil {
					t.Fatal(err)
				}
				cure(t, c, a)
				if a.wantMissing(t, 0, 0); !a.has(t, c.key, c.content) {
					t.Error("the copy stays damaged")
				}
			})
		})
	}
}

func TestTheMirrorIgnoresDamagedGarbage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		newCluster(t, false, in(1), in(1)).mirrored(t).wantMissing(t, 0, 0)
	})
}

func TestADamagedCopyThatDisappearsStaysMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, in(1), intact)
		c.asked = func(string) error { return objstore.ErrUnavailable }
		a := c.mirrored(t, c.key)
		if err := a.disk.Delete(t.Context(), c.key); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		a.wantMissing(t, 1, 0)
	})
}
