package restore_test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// wreck is the disk of a standalone node that was killed, with its cold objects in "cold", and what
// the node had acknowledged.
type wreck struct {
	disk     *faultfs.FS
	earlier  *faultfs.FS // a copy from the moment of the last Raft snapshots
	manifest bool        // "cold" is an object store with a manifest
	streams  map[stream.Name]acknowledged
}

// acknowledged is a stream, or without content the last incarnation of a deleted one.
type acknowledged struct {
	content string
	tail    stream.Offset
}

const wreckStreams = 400

func wreckName(i int) stream.Name { return stream.Name(fmt.Sprintf("v1/s%03d", i)) }

func (w *wreck) options(t *testing.T, disk *faultfs.FS) (node.Options, shared) {
	o, objects := alone(t, disk)
	if o.Groups, o.CacheStreams = 2, 20; w.manifest {
		o.CheckpointEvery = time.Hour
	}
	return o, objects
}

// newWreck leaves streams in all places: in old and new tables, in Raft snapshots, in the journal
// alone, and in the store.
func newWreck(t *testing.T, manifest, splits bool, random *rand.Rand) *wreck {
	w, disk := &wreck{manifest: manifest, streams: make(map[stream.Name]acknowledged)}, faultfs.New()
	o, _ := w.options(t, disk)
	n := open(t, o)
	size := 300
	change := func(i int) {
		name := wreckName(i)
		s, data := w.streams[name], fmt.Sprintf("%d:%0*x;", i, size, random.Uint64())
		c := &stream.Command{Name: name, ContentType: stream.DefaultContentType, Data: []byte(data), Expiry: stream.Forever()}
		var r stream.Result
		var err error
		switch {
		case s.content == "":
			r, err = n.Create(t.Context(), c)
		case random.IntN(5) == 0:
			s.content, data, r.Next, err = "", "", s.tail, n.Delete(t.Context(), name)
		default:
			r, err = n.Append(t.Context(), c)
		}
		if err != nil {
			t.Fatal(err)
		}
		w.streams[name] = acknowledged{s.content + data, r.Next}
		// Wait, or the scheduler decides which streams the flushes and spills include.
		synctest.Wait()
	}
	for i := range wreckStreams - 20 {
		change(i)
	}
	time.Sleep(61 * time.Minute)
	// The scrub leaves one table for each group.
	if err := node.NewScrubber(n).Journal(t.Context()); err != nil {
		t.Fatal(err)
	}
	size = 1500 // so that most are flushed, and leave the cache
	for range 90 {
		change(random.IntN(wreckStreams - 20))
	}
	time.Sleep(time.Minute)
	for _, g := range n.ReplicaSet().All() {
		if err := g.Engine.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	synctest.Wait()
	if w.earlier = disk.KillClone(); splits {
		split(t, n, 0, false)
	}
	size = 300
	for i := range 20 {
		change(wreckStreams - 20 + i)
		change(random.IntN(wreckStreams))
	}
	create(t, n, 0) // unchecked: wide damage of the last frame cannot be told from a torn write
	synctest.Wait()
	w.disk = disk.KillClone()
	closeNode(t, n)
	return w
}

// files returns the contents of the files below a directory, without unused journal segments and
// the zeros at their ends.
func (w *wreck) files(dir string) map[string][]byte {
	found := make(map[string][]byte)
	names, _ := w.disk.List(dir)
	for _, name := range names {
		name = path.Join(dir, name)
		if content, err := vfs.ReadFile(w.disk, name, 1<<30); err == nil && len(bytes.TrimRight(content, "\x00")) > 64 {
			found[name] = bytes.TrimRight(content, "\x00")
		}
		maps.Copy(found, w.files(name))
	}
	return found
}

// prepare returns the options that recover a disk to a new one, and the store to recover from.
func (w *wreck) prepare(t *testing.T, disk *faultfs.FS) (objstore.Conditional, restore.Options) {
	objects, err := dirstore.Open(dirstore.Options{FS: disk, Dir: "cold"})
	if err != nil {
		t.Fatal(err)
	}
	o, to := w.options(t, faultfs.New())
	if !w.manifest {
		return nil, restore.Options{Node: o, Partial: true, Survivors: []restore.Survivor{survivor(t, disk, objects)}}
	}
	return objects, restore.Options{Node: o, Partial: true, Survivors: []restore.Survivor{survivor(t, disk)}, To: to}
}

// recover recovers a damaged disk, and returns how many streams are not as they were.
func (w *wreck) recover(t *testing.T, disk *faultfs.FS, damage string, others ...restore.Survivor) (lost int) {
	return len(w.recoverStreams(t, disk, damage, others...))
}

// recoverStreams recovers a damaged disk, and returns the contents of the streams whose bytes or
// offsets are not as they were. Each of them must be listed.
func (w *wreck) recoverStreams(t *testing.T, disk *faultfs.FS, damage string, others ...restore.Survivor) map[stream.Name]string {
	lost := make(map[stream.Name]string)
	from, o := w.prepare(t, disk)
	o.Survivors = append(o.Survivors, others...)
	o.Node.CacheStreams = 0
	report, err := restore.Restore(t.Context(), from, o)
	if err != nil {
		t.Fatalf("%s: %v", damage, err)
	}
	n := open(t, o.Node)
	defer closeNode(t, n)
	for name, want := range w.streams {
		var got []byte
		page, err := n.Read(t.Context(), name, store.ReadRequest{Max: 1 << 20})
		accepted := err == nil && want.tail.Position <= page.Info.Tail && page.Info.Check(want.tail) == nil
		if err == nil {
			got, err = storetest.ReadPage(t.Context(), page)
		}
		switch {
		case want.content == "" && errors.Is(err, stream.ErrNotFound), accepted && err == nil && string(got) == want.content:
			continue
		case accepted && err == nil && want.content != "":
			t.Fatalf("%s: the offset %s of %s names other bytes", damage, want.tail, name)
		case !w.listed(n, report.Losses, name):
			t.Fatalf("%s: %s has %d of %d bytes: %v. Listed are %q", damage, name, len(got), len(want.content), err, report.Losses)
		}
		lost[name] = string(got)
	}
	return lost
}

// listed reports whether a loss covers a stream: by its name, by a range of names, or by its group.
func (w *wreck) listed(n *node.Node, losses []error, name stream.Name) bool {
	group := fmt.Sprintf("group %d: ", n.ReplicaSet().GroupOf(name))
	gap := regexp.MustCompile(`^streams(?: after "([^"]*)")?(?: (before|up to and including) "([^"]*)")? may`)
	return slices.ContainsFunc(losses, func(loss error) bool {
		text, inGroup := strings.CutPrefix(loss.Error(), group)
		bounds := gap.FindStringSubmatch(text)
		return strings.HasPrefix(text, fmt.Sprintf("stream %q", name)) || strings.HasPrefix(text, "any changes that need") ||
			inGroup && strings.HasPrefix(text, "the changes") ||
			inGroup && bounds != nil && string(name) > bounds[1] &&
				(bounds[3] == "" || string(name) < bounds[3] || string(name) == bounds[3] && bounds[2] != "before")
	})
}

// fileKind is a part of some files, with how many streams an overwritten piece of it may cost.
type fileKind struct {
	pattern string
	last    int // bytes at the end of the file; 0: anywhere
	most    int
}

// One flipped bit costs nothing, wherever it is. Wider damage costs what it hits, and all of that
// is listed.
func TestDamageStaysSmall(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	// block is the number of streams in two blocks of a table, or new in the journal; group is the
	// number in a group.
	const block, group = 125, wreckStreams * 6 / 10
	kinds := []fileKind{
		{pattern: `\.sst$`, most: block}, {pattern: `\.sst$`, most: block}, {pattern: `\.sst$`, last: 900, most: block}, {pattern: `\.sst$`, last: 57},
		{pattern: `\.snap$`, most: group}, {pattern: `\.seg$`, most: 40}, {pattern: `\.seg$`, last: 10_000, most: 40},
		{pattern: `^cold/g.*\.cold$`, most: group},
		{pattern: `^cold/g.*\.cold$`, last: 200, most: group}, {pattern: `^cold/private/`}, {pattern: `^cold/.*\.json$`},
	}
	seeds := []uint64{0, 3, 1, 2} // the two lowest bits choose the manifest and the split
	if testtier.IsShort() {
		seeds = seeds[:2]
	}
	for _, seed := range seeds {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			w := newWreck(t, seed%2 == 1, seed%4 > 1, random)
			files := w.files("data")
			maps.Copy(files, w.files("cold"))
			for _, kind := range kinds {
				names := slices.DeleteFunc(slices.Sorted(maps.Keys(files)), func(name string) bool {
					return !regexp.MustCompile(kind.pattern).MatchString(name)
				})
				if len(names) == 0 && (w.manifest || kind.most > 0) {
					t.Fatalf("no file matches %s", kind.pattern)
				} else if len(names) > 0 {
					name := names[random.IntN(len(names))]
					w.damage(t, name, files[name], kind, random)
				}
			}
		})
	}
}

// damage recovers once after flipping a bit of a file, and once after overwriting some bytes there.
func (w *wreck) damage(t *testing.T, name string, content []byte, kind fileKind, random *rand.Rand) {
	at := int64(len(content) - 1 - random.IntN(min(cmp.Or(kind.last, len(content)), len(content))))
	if strings.HasSuffix(name, ".json") && at == int64(len(`{"version":`)) {
		// The document would pass for a later release's, which stops the command.
		at++
	}
	disk, what := w.disk.KillClone(), fmt.Sprintf("manifest %v, %s at %d of %d", w.manifest, name, at, len(content))
	if err := disk.FlipBit(name, at, random.UintN(8)); err != nil {
		t.Fatal(err)
	}
	if lost := w.recover(t, disk, what); lost > 0 {
		t.Errorf("%s: one bit costs %d streams", what, lost)
	}
	disk = w.disk.KillClone()
	for i := range int64(8) {
		if err := disk.FlipBit(name, max(at-i/2, 0), uint(i)); err != nil {
			t.Fatal(err)
		}
	}
	if lost := w.recover(t, disk, what); lost > kind.most {
		t.Errorf("%s: four bytes cost %d streams", what, lost)
	}
}

// Without its index, a node keeps what the journal, the checkpoint and another directory have.
func TestRecoverWithoutAnyTable(t *testing.T) {
	testtier.Large(t)
	for manifest, most := range map[bool]int{false: wreckStreams - 20, true: 110} {
		synctest.Test(t, func(t *testing.T) {
			w := newWreck(t, manifest, false, rand.New(rand.NewPCG(1, 1)))
			disk := w.disk.KillClone()
			for name := range w.files("data/index") {
				if err := disk.Remove(name); err != nil {
					t.Fatal(err)
				}
			}
			lost := w.recoverStreams(t, disk, "no tables")
			if len(lost) == 0 && !manifest || len(lost) > most {
				t.Errorf("manifest %v: %d streams are lost", manifest, len(lost))
			}
			for i := wreckStreams - 20; i < wreckStreams; i++ {
				// The journal has all of these, so only their offsets may change.
				if got, ok := lost[wreckName(i)]; ok && got != w.streams[wreckName(i)].content {
					t.Errorf("manifest %v: %s has lost bytes", manifest, wreckName(i))
				}
			}
			if lost := w.recover(t, disk.KillClone(), "no tables, and an earlier copy", survivor(t, w.earlier)); lost > 0 {
				t.Errorf("manifest %v: %d streams are lost although an earlier copy has their entries", manifest, lost)
			}
		})
	}
}

// Only the changes after the Raft snapshots can depend on the journal.
func TestRecoverWithoutASegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWreck(t, false, false, rand.New(rand.NewPCG(1, 1)))
		segments := slices.Sorted(maps.Keys(w.files("data/journal")))
		for _, name := range segments[:len(segments)-1] {
			// Nothing would show that the last segment is missing.
			disk := w.disk.KillClone()
			if err := disk.Remove(name); err != nil {
				t.Fatal(err)
			}
			if lost := w.recover(t, disk, "without "+name); lost > 40 {
				t.Errorf("%s costs %d streams", name, lost)
			}
		}
	})
}

func TestAReadErrorIsNoDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWreck(t, false, false, rand.New(rand.NewPCG(1, 1)))
		for _, files := range []string{".sst", ".snap", ".seg"} {
			for _, op := range []faultfs.Op{faultfs.OpOpen, faultfs.OpRead} {
				for nth := 1; ; nth += 1 + nth/2 {
					disk := w.disk.KillClone()
					from, o := w.prepare(t, disk)
					disk.Inject(faultfs.Rule{Op: op, Match: files, Nth: nth, Err: syscall.EIO})
					plan, err := restore.Prepare(t.Context(), from, o)
					if err == nil {
						plan.Close()
					}
					if err != nil && !errors.Is(err, syscall.EIO) || err == nil && len(plan.Losses)+len(plan.Repaired) > 0 {
						t.Fatalf("%s %d of %s has failed: %v, %+v", op, nth, files, err, plan)
					}
					if disk.Faults() == 0 {
						break
					}
				}
			}
		}
	})
}

func TestADamagedObjectCostsOneBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, disk := new(wreck), faultfs.New()
		o, _ := w.options(t, disk)
		n, data := open(t, o), make([]byte, 3*coldobject.BlockSize)
		_, _ = rand.NewChaCha8([32]byte{}).Read(data)
		r, err := n.Create(t.Context(), &stream.Command{Name: name(0), Data: data, Expiry: stream.Forever()})
		time.Sleep(time.Minute)
		if err = errors.Join(err, node.NewScrubber(n).Journal(t.Context())); err != nil {
			t.Fatal(err)
		}
		closeNode(t, n)
		w.disk = disk
		for object := range w.files("cold") {
			if strings.HasSuffix(object, ".cold") {
				_, _ = disk.FlipBit(object, 100_000, 0), disk.FlipBit(object, 100_000, 1)
			}
		}
		_, recovery := w.prepare(t, disk)
		report, err := restore.Restore(t.Context(), nil, recovery)
		resume := r.Info.At(2 * coldobject.BlockSize)
		want := fmt.Sprintf("65536 bytes from offset %s to %s", r.Info.At(coldobject.BlockSize), resume)
		if err != nil || len(report.Losses) != 1 || !strings.Contains(report.Losses[0].Error(), want) {
			t.Fatalf("%+v, %v; want the loss of %s", report, err, want)
		}
		n = open(t, recovery.Node)
		defer closeNode(t, n)
		page, err := n.Read(t.Context(), name(0), store.ReadRequest{From: resume, Max: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := storetest.ReadPage(t.Context(), page); err != nil || !bytes.Equal(got, data[resume.Position:]) {
			t.Errorf("%d bytes after the damage: %v", len(got), err)
		}
	})
}
