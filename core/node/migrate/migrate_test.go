package migrate

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"ursula/core/cold/coldobject"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/raftsnap"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

const (
	dir       = "data"
	committed = "data/committed" // stands for the version in node.json
	groupDir  = "data/groups/00003"
	snapIndex = 60
)

// oldDirectory has a group with two snapshots, a log that overlaps the newer one, a cold object and
// a member list.
func oldDirectory(t *testing.T, history []step) *faultfs.FS {
	t.Helper()
	files := faultfs.New()
	logs, err := openJournal(files, dir, minSegmentBytes)
	must(t, err)
	log := logs.Log(testGroup)
	must(t, log.SetUint64([]byte("CurrentTerm"), 77))
	must(t, log.Set([]byte("LastVoteCand"), []byte("2")))
	for i := snapIndex - 2; i < len(history); i++ {
		must(t, log.StoreLog(&raft.Log{Index: uint64(i + 1), Term: history[i].Term, Data: history[i].Batch}))
	}
	must(t, logs.Close())
	store, err := raftsnap.Open(files, groupDir)
	must(t, err)
	meta, err := json.Marshal(raft.SnapshotMeta{Index: snapIndex, Term: history[snapIndex-1].Term})
	must(t, err)
	w, err := store.Create(snapIndex, meta)
	must(t, err)
	_, err = w.Write(append(binary.LittleEndian.AppendUint64(nil, snapIndex), history[snapIndex-1].Snapshot...))
	must(t, errors.Join(err, w.Commit()))
	must(t, vfs.ReplaceFile(files, groupDir+"/00000000000000000010.snap", []byte("an older one")))
	id, object := oldObject(t)
	name := path.Join(dir, coldDir, strings.TrimSuffix(id.Key(), ".cold")+".seg")
	must(t, vfs.MakeDir(files, path.Dir(name)))
	must(t, vfs.ReplaceFile(files, name, object))

	return files.KillClone()
}

// oldObject returns the golden file of cold object 1.
func oldObject(t *testing.T) (coldobject.ID, []byte) {
	t.Helper()
	content, err := os.ReadFile("testdata/v1.seg")
	must(t, err)
	footer := content[len(content)-footerBytes:]
	return coldobject.ID{Group: binary.LittleEndian.Uint32(footer[8:]), Object: binary.LittleEndian.Uint64(footer[16:])}, content
}

// start does what a node does with its directory.
func start(files vfs.FS) error {
	o := Options{FS: files, Dir: dir, Logger: slog.New(slog.DiscardHandler)}
	o.Commit = func() error { return vfs.ReplaceFile(files, committed, nil) }
	if _, err := files.Stat(committed); err == nil {
		return Finish(o)
	}
	return Start(o)
}

// requireMigrated reads the directory with today's code.
func requireMigrated(t *testing.T, files vfs.FS, history []step) {
	t.Helper()
	store, err := raftsnap.Open(files, groupDir)
	must(t, err)
	_, _, content, err := store.Open(fmt.Sprintf("%020d", snapIndex))
	must(t, err)
	_, err = io.CopyN(io.Discard, content, appliedIndexBytes)
	must(t, err)
	m, err := stream.ReadSnapshot(content)
	must(t, errors.Join(err, content.Close()))
	logs, err := openJournal(files, dir, minSegmentBytes)
	must(t, err)
	defer logs.Close()
	requireLog(t, logs.Log(testGroup), m, history)

	id, _ := oldObject(t)
	object, err := vfs.ReadFile(files, path.Join(dir, coldDir, id.Key()), maxObjectBytes)
	must(t, errors.Join(err, coldobject.Verify(t.Context(), id, object)))
	for name := range contents(t, files, dir, groupDir, path.Join(dir, journalDir), path.Join(dir, coldDir, path.Dir(id.Key()))) {
		if strings.Contains(name, stagedSuffix) || strings.Contains(name, phaseFile) || strings.Contains(name, coldDir) && path.Ext(name) != ".cold" {
			t.Fatalf("%s is left", name)
		}
	}
}

func requireLog(t *testing.T, log *raftlog.Log, m *stream.Machine, history []step) {
	t.Helper()
	for i := snapIndex; i < len(history); i++ {
		var entry raft.Log
		must(t, log.GetLog(uint64(i+1), &entry))
		if entry.Term != history[i].Term {
			t.Fatalf("entry %d has term %d, had %d", entry.Index, entry.Term, history[i].Term)
		}
		must(t, replay(m, entry.Term, entry.Data))
	}
	if _, want := converted(t, history[len(history)-1].Snapshot); !bytes.Equal(encoded(t, m), encoded(t, want)) {
		t.Fatal("the state is not the one that 0.1 had")
	}
	term, _ := log.GetUint64([]byte("CurrentTerm"))
	if vote, _ := log.Get([]byte("LastVoteCand")); term != 77 || string(vote) != "2" {
		t.Fatalf("term %d and vote %q, were 77 and 2", term, vote)
	}
}

// contents returns the files in some directories.
func contents(t *testing.T, files vfs.FS, dirs ...string) map[string]string {
	t.Helper()
	all := make(map[string]string)
	for _, dir := range dirs {
		names, err := files.List(dir)
		must(t, err)
		for _, name := range names {
			if content, err := vfs.ReadFile(files, path.Join(dir, name), maxObjectBytes); err == nil {
				all[path.Join(dir, name)] = string(content)
			}
		}
	}
	return all
}

// crashes starts a node, and returns what a kill and a power cut would have left at each operation.
func crashes(t *testing.T, files *faultfs.FS, rng *rand.Rand) (left []*faultfs.FS) {
	t.Helper()
	var mu sync.Mutex
	files.Observe(func(op faultfs.Op, _ string) {
		if op != faultfs.OpRead {
			mu.Lock()
			defer mu.Unlock()
			left = append(left, files.KillClone(), files.CrashClone(rng))
		}
	})
	must(t, start(files))
	files.Observe(nil)
	return append(left, files.CrashClone(rng))
}

func TestCrashAfterEachOperation(t *testing.T) {
	history, rng := histories(t)[0], rand.New(rand.NewPCG(1, 2))
	left := crashes(t, oldDirectory(t, history), rng)
	t.Logf("%d crashes", len(left))
	for i, files := range left {
		if _, err := files.Stat(committed); err != nil {
			if old, err := isOld(files, dir); !old {
				t.Fatalf("crash %d: the directory is neither committed nor old: %v", i, err)
			}
		}
		if pending, err := Pending(files, dir); !pending {
			// A reader that cannot migrate must now find everything.
			must(t, err)
			requireMigrated(t, files.KillClone(), history)
		}
		if i%16 == 1 { // and another crash during the next start
			again := crashes(t, files, rng)
			files = again[rng.IntN(len(again))]
		}
		must(t, start(files))
		requireMigrated(t, files, history)
	}
}

func TestAFullDiskLeavesTheOldDirectory(t *testing.T) {
	history := histories(t)[0]
	failures := 0
	for free := int64(0); ; free += 32 << 10 {
		files := oldDirectory(t, history)
		files.SetFree(free)
		err := start(files)
		if err == nil {
			break
		}
		failures++
		if !errors.Is(err, syscall.ENOSPC) && !strings.Contains(err.Error(), "space") {
			t.Fatalf("with %d bytes free: %v", free, err)
		}
		files = files.KillClone() // it has no limit
		must(t, start(files))
		requireMigrated(t, files, history)
	}
	if failures == 0 {
		t.Error("the disk was never full")
	}
}

func TestADamagedSnapshotStopsTheMigration(t *testing.T) {
	files := oldDirectory(t, histories(t)[0])
	name := fmt.Sprintf("%s/%020d.snap", groupDir, snapIndex)
	size, err := files.Stat(name)
	must(t, errors.Join(err, files.FlipBit(name, size-20, 0)))
	if err := start(files); !errors.Is(err, raftsnap.ErrCorrupt) {
		t.Fatalf("got %v, want a damaged snapshot", err)
	}
	if _, err := files.Stat(committed); err == nil {
		t.Error("the migration is committed")
	}
}

func TestAMissingJournalStopsTheMigration(t *testing.T) {
	files := oldDirectory(t, histories(t)[0])
	for name := range contents(t, files, path.Join(dir, journalDir)) {
		must(t, files.Remove(name))
	}
	if err := start(files); err == nil {
		t.Error("the directory is migrated")
	}
	_, err := files.Stat(fmt.Sprintf("%s/%020d.snap", groupDir, snapIndex))
	must(t, err)
}

func TestTodaysDirectoryIsNotTouched(t *testing.T) {
	files := oldDirectory(t, histories(t)[0])
	must(t, errors.Join(start(files), files.Remove(committed)))
	dirs := []string{dir, groupDir, path.Join(dir, journalDir)}
	before := contents(t, files, dirs...)
	must(t, start(files))
	if !maps.Equal(before, contents(t, files, dirs...)) {
		t.Error("files have changed")
	}
}

func TestADirectoryWithoutSnapshotsIsRecognized(t *testing.T) {
	files := faultfs.New()
	logs, err := openJournal(files, dir, minSegmentBytes)
	must(t, err)
	must(t, logs.Log(0).StoreLogs([]*raft.Log{
		{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: []byte{2, 2, 2}},
		{Index: 2, Term: 2, Type: raft.LogNoop},
		{Index: 3, Term: 2, Data: histories(t)[0][0].Batch},
	}))
	must(t, logs.Close())
	if old, err := isOld(files, dir); !old {
		t.Errorf("it is taken for today's: %v", err)
	}
}

func TestAFailedReadDoesNotHideAnOldDirectory(t *testing.T) {
	files := oldDirectory(t, histories(t)[0])
	files.Inject(faultfs.Rule{Op: faultfs.OpRead, Err: syscall.EIO})
	if old, err := isOld(files, dir); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %t and %v, want the I/O error", old, err)
	}
}

func TestADamagedObjectStaysDamaged(t *testing.T) {
	id, intact := oldObject(t)
	for _, at := range []int{0, 5, 20, len(intact) - footerBytes - 1, len(intact) - 30, len(intact) - 1} {
		object := bytes.Clone(intact)
		object[at] ^= 1
		convertObject(id, object)
		if coldobject.Verify(t.Context(), id, object) == nil {
			t.Errorf("damage at byte %d has a valid checksum now", at)
		}
	}
}
