package restore_test

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/restore"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// restoreStore restores from the store of a disk alone, in place or to another store.
func (w *wreck) restoreStore(t *testing.T, disk *faultfs.FS, inPlace bool) *restore.Report {
	_, from := w.options(t, disk)
	o, to := w.options(t, faultfs.New())
	options := restore.Options{Node: o, To: to, Partial: true, Force: true}
	if inPlace {
		options.To = nil
	}
	report, err := restore.Restore(t.Context(), from, options)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

// Without any directory, one flipped bit in a document, a table or a metadata object costs nothing.
func TestOneBitInTheStoreCostsNothing(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(3, 0))
		w := newWreck(t, true, false, random)
		want := w.restoreStore(t, w.disk.KillClone(), false).Groups
		_, objects := w.options(t, w.disk.KillClone())
		root, err := manifest.ReadRoot(t.Context(), objects, 0)
		if err != nil || len(root.Tables) == 0 {
			t.Fatalf("%+v, %v", root, err)
		}
		files, tables := w.files("cold"), 0
		for _, key := range append(root.Keys(), "g00000/root.json", "g00001/root.json", manifest.IdentityKey) {
			name := "cold/" + key
			content := files[name]
			for i, at := range []int{20 + random.IntN(len(content)-20), 20, len(content) * 3 / 4} {
				disk, inPlace := w.disk.KillClone(), i > 0
				if err := disk.FlipBit(name, int64(at), random.UintN(5)); err != nil {
					t.Fatal(err)
				}
				report := w.restoreStore(t, disk, inPlace)
				lost := slices.ContainsFunc(report.Losses, func(e error) bool { return !strings.HasPrefix(e.Error(), "probably nothing") })
				if lost || !slices.Equal(report.Groups, want) || strings.HasSuffix(key, ".json") && !slices.Contains(report.Repaired, key) {
					t.Fatalf("a bit at %d of %s: %+v, want %+v", at, key, report, want)
				}
				if !inPlace || len(report.Losses) == 0 {
					continue
				}
				if now, err := vfs.ReadFile(disk, name, 1<<30); err != nil || !bytes.Equal(now, content) {
					t.Fatalf("a bit at %d of %s is still flipped: %v", at, key, err)
				}
				if strings.HasPrefix(key, "g") {
					tables++
				}
			}
		}
		if tables == 0 {
			t.Error("no bit was in a table")
		}
	})
}

// spoil returns a copy of the wreck's disk with more than one flipped bit in some files.
func (w *wreck) spoil(t *testing.T, offsets map[string]int) *faultfs.FS {
	disk := w.disk.KillClone()
	for name, at := range offsets {
		for bit := range uint(2) {
			if err := disk.FlipBit(name, int64(at), bit); err != nil {
				t.Fatal(err)
			}
		}
	}
	return disk
}

// A damaged object never costs more than a missing one, whose bytes come from the journal. Two
// copies make up for each other.
func TestDamagedObjectsAreMendedFromElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		w := &wreck{streams: make(map[stream.Name]acknowledged)}
		o, _ := w.options(t, disk)
		n, data := open(t, o), make([]byte, 3*coldobject.BlockSize)
		_, _ = rand.NewChaCha8([32]byte{}).Read(data)
		r, err := n.Create(t.Context(), &stream.Command{Name: name(0), Data: data, Expiry: stream.Forever()})
		if err != nil {
			t.Fatal(err)
		}
		w.streams[name(0)] = acknowledged{string(data), r.Next}
		time.Sleep(time.Minute)
		synctest.Wait()
		w.disk = disk.KillClone()
		objects := slices.DeleteFunc(slices.Collect(maps.Keys(w.files("cold"))), func(f string) bool { return !strings.HasSuffix(f, ".cold") })
		if len(objects) != 1 {
			t.Fatalf("objects: %q", objects)
		}
		if lost := w.recover(t, w.spoil(t, map[string]int{objects[0]: 100_000}), "in the journal"); lost > 0 {
			t.Error("bytes that the journal has are lost")
		}

		if err := node.NewScrubber(n).Journal(t.Context()); err != nil {
			t.Fatal(err)
		}
		closeNode(t, n)
		w.disk = disk
		other := w.spoil(t, map[string]int{objects[0]: 1000})
		_, copies := w.options(t, other)
		if lost := w.recover(t, w.spoil(t, map[string]int{objects[0]: 100_000}), "two copies", survivor(t, other, copies)); lost > 0 {
			t.Error("blocks that another copy has are lost")
		}
	})
}

// The listing says when nothing is left of a group, and never advises emptying the directory.
func TestAnEmptiedGroupIsListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWreck(t, false, false, rand.New(rand.NewPCG(1, 1)))
		snapshots := make(map[string]int)
		for name := range w.files("data/groups") {
			snapshots[name] = 200
		}
		young := faultfs.New()
		o, _ := w.options(t, young)
		n := open(t, o)
		for i := range 20 {
			create(t, n, i)
		}
		disks := []*faultfs.FS{w.spoil(t, snapshots)}
		w.disk = young.KillClone()
		closeNode(t, n)
		first := slices.Min(slices.Collect(maps.Keys(w.files("data/journal"))))
		disk := w.disk.KillClone()
		for at := range int64(1000) {
			_ = disk.FlipBit(first, at, 0)
		}
		for _, disk := range append(disks, disk) {
			_, recovery := w.prepare(t, disk)
			plan, err := restore.Prepare(t.Context(), nil, recovery)
			if err != nil {
				t.Fatal(err)
			}
			listed := errors.Join(plan.Losses...).Error()
			if plan.Close(); !strings.Contains(listed, "group 0: all of its streams") || strings.Contains(listed, " join ") || strings.Contains(listed, "1970") {
				t.Error(listed)
			}
		}
	})
}
