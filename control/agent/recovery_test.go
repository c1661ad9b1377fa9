package agent

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ursula/control/agent/datadir"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// lostSite is the machine of node a in cluster "one", and the bucket. Its node.json holds
// "DISK CLUSTER". It is killed, by a panic, before the change that fuse counts down to.
type lostSite struct {
	fakeMachine
	bucket  objstore.Conditional
	t       *testing.T
	options Options
	fuse    int
	failure error // error that Build returns

	store      string             // identity of the object store
	storeError error              // error from reading the store's identity
	touch      func(retiringFunc) // what Build does to the store; optional
}

type killed struct{}

type retiringFunc = func(to string) error

func (s *lostSite) change() {
	if s.fuse--; s.fuse == 0 {
		panic(killed{})
	}
}

// dyingFS does not sync, because a killed process loses nothing that it has written.
type dyingFS struct {
	vfs.OS
	site *lostSite
}

func (f dyingFS) Rename(from, to string) error { f.site.change(); return f.OS.Rename(from, to) }
func (f dyingFS) Remove(name string) error     { f.site.change(); return f.OS.Remove(name) }
func (dyingFS) SyncDir(string) error           { return nil }

func oldFiles() map[string]string {
	return map[string]string{"node.json": "old one", "journal/1": "appends", "groups/0/snapshot": "state"}
}

func newLostSite(t *testing.T, admin string) *lostSite {
	t.Helper()
	b, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "bucket"})
	if err != nil {
		t.Fatal(err)
	}
	s := &lostSite{t: t, bucket: b, store: "old-1"}
	files := dyingFS{site: s}
	s.options = Options{
		Node:       "a",
		Bucket:     b,
		Wanted:     "cluster.json",
		Admin:      admin,
		Disk:       s,
		Service:    s,
		Files:      new(fakeMachine),
		FS:         files,
		State:      t.TempDir(),
		Data:       datadir.Dir{FS: files, Path: t.TempDir()},
		Stop:       func(context.Context) error { s.change(); return nil },
		Busy:       time.Millisecond,
		AlarmAfter: time.Hour,
		Log:        slog.New(slog.DiscardHandler),
	}
	err = errors.Join(
		b.Put(t.Context(), "cluster.json", []byte(`{"nodes": {"a": {"address": "127.0.0.1"}, "b": {"address": "127.0.0.2"}}}`)),
		objects{b}.write(t.Context(), identityKey, "", ClusterIdentity{Node: "a", Disk: "old", Cluster: "one"}),
		writeFiles(s.options.Data.Path, oldFiles()))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func writeFiles(dir string, files map[string]string) (err error) {
	for name, content := range files {
		name = filepath.Join(dir, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(content), 0o600))
	}
	return err
}

// files returns the contents of the data directory, without locks and drafts.
func (s *lostSite) files() map[string]string {
	found, root := map[string]string{}, os.DirFS(s.options.Data.Path)
	err := fs.WalkDir(root, ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && name != "LOCK" && !strings.HasSuffix(name, ".tmp") {
			var content []byte
			content, err = fs.ReadFile(root, name)
			found[name] = string(content)
		}
		return err
	})
	if err != nil {
		s.t.Fatal(err)
	}
	return found
}

func (s *lostSite) Describe() (Directory, error) {
	disk, cluster, _ := strings.Cut(s.files()["node.json"], " ")
	return Directory{Disk: disk, Cluster: cluster, HasData: disk != ""}, nil
}

func (s *lostSite) Check(context.Context, Settings, Request, string) error { return nil }

func (s *lostSite) StoreIdentity(context.Context, Settings) (string, error) {
	return s.store, s.storeError
}

// Build copies the journal of the old directory.
func (s *lostSite) Build(_ context.Context, _ Settings, _ Request, own, into string, retiring retiringFunc) (_ string, err error) {
	if s.touch != nil {
		s.touch(retiring)
	}
	var journal []byte
	if own != "" {
		journal, err = os.ReadFile(filepath.Join(own, "journal", "1"))
	}
	if _, there := os.Stat(into); there == nil {
		err = errors.New("the new directory exists")
	}
	disk := rand.Text()
	err = errors.Join(err, s.failure, writeFiles(into, map[string]string{"journal/2": string(journal)}))
	s.change()
	return disk, errors.Join(err, writeFiles(into, map[string]string{"node.json": disk}))
}

func (s *lostSite) recovery() *Recovery {
	return &Recovery{Options: s.options, Builder: s, Confirm: func(string) error { return nil }, Say: func(string, ...any) {}}
}

func (s *lostSite) recover() error { return s.request(Request{}) }

func (s *lostSite) request(request Request) error {
	r := s.recovery()
	return r.exclusively(s.t.Context(), func() error { return r.replace(s.t.Context(), request) })
}

// killAt runs do until its nth change, and reports whether it got that far.
func (s *lostSite) killAt(n int, do func() error) (died bool) {
	s.fuse = n
	defer func() {
		s.fuse = 0
		if p := recover(); p != nil {
			if _, died = p.(killed); !died {
				panic(p)
			}
		}
	}()
	if err := do(); err != nil && !errors.Is(err, s.failure) {
		s.t.Fatalf("change %d: %v", n, err)
	}
	return false
}

func (s *lostSite) identity() (ClusterIdentity, Record) {
	id, record, err := objects{s.bucket}.identity(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	return id, record
}

func setAside() map[string]string {
	want := map[string]string{}
	for name, content := range oldFiles() {
		want["previous/old/"+name] = content
	}
	return want
}

func (s *lostSite) wantRecovered(n int) {
	s.t.Helper()
	id, record := s.identity()
	var reported Machine
	if _, err := (objects{s.bucket}).read(s.t.Context(), machineKey("a"), &reported); err != nil || reported.Disk != id.Disk || !reported.HasData {
		s.t.Fatalf("killed at change %d: the machine reports %+v (%v)", n, reported, err)
	}
	want := setAside()
	want["node.json"], want["journal/2"] = id.Disk, "appends"
	if got := s.files(); !maps.Equal(got, want) || id.Disk == "old" || record.Pending.ID != "" || !record.replaces("one") {
		s.t.Fatalf("killed at change %d: files %q, identity %+v, record %+v", n, got, id, record)
	}
}

func (s *lostSite) wantUnchanged(n int) {
	s.t.Helper()
	if id, record := s.identity(); !maps.Equal(s.files(), oldFiles()) || id.Cluster != "one" || record.Pending.ID != "" {
		s.t.Fatalf("killed at change %d: files %q, identity %+v, record %+v", n, s.files(), id, record)
	}
}

// startingNode is the admin port of a node that does not know its cluster.
func startingNode(t *testing.T) string {
	server := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(server.Close)
	return server.URL
}

func TestAKilledRecoveryCanBeRepeated(t *testing.T) {
	admin := startingNode(t)
	for n, died := 1, true; died; n++ {
		s := newLostSite(t, admin)
		died = s.killAt(n, s.recover)
		s.killAt(n, s.recover) // the repetition is killed too
		if err := s.recover(); err != nil {
			t.Fatalf("killed at change %d: %v", n, err)
		}
		if s.wantRecovered(n); !died && n < 10 {
			t.Fatalf("a recovery has only %d changes", n)
		}
	}
}

func TestAKilledRecoveryCanBeCanceledUntilItIsPublished(t *testing.T) {
	admin := startingNode(t)
	for n := 2; ; n++ { // the first change saves the journal
		s := newLostSite(t, admin)
		if !s.killAt(n, s.recover) {
			return
		}
		id, _ := s.identity()
		switch err := s.recovery().Cancel(t.Context(), nil); {
		case (err == nil) != (id.Cluster == "one"):
			t.Fatalf("killed at change %d with identity %+v: cancel returned %v", n, id, err)
		case err == nil:
			s.wantUnchanged(n)
		}
	}
}

func TestAFailedRecoveryChangesNothing(t *testing.T) {
	admin := startingNode(t)
	for n, died := 1, true; died; n++ {
		s := newLostSite(t, admin)
		s.failure = errors.New("objects are missing")
		died = s.killAt(n, s.recover)
		if err := s.recover(); !errors.Is(err, s.failure) {
			t.Fatalf("killed at change %d: %v", n, err)
		}
		s.wantUnchanged(n)
	}
}

func TestARecoveryThatWasTakenOverIsNotPublished(t *testing.T) {
	s := newLostSite(t, startingNode(t))
	r := s.recovery()
	err := r.objects().write(t.Context(), recordKey, "", Record{Pending: Attempt{ID: "later", Node: "b"}})
	if err != nil {
		t.Fatal(err)
	}
	if err := r.publish(t.Context(), datadir.Journal{Attempt: "earlier", Disk: "new"}); err == nil {
		t.Error("it was published")
	}
	if id, record := s.identity(); id.Cluster != "one" || record.Pending.Node != "b" {
		t.Errorf("identity %+v, record %+v", id, record)
	}
}

// TestAKilledSurvivorSetsItsWholeDirectoryAside kills the agent at every change.
func TestAKilledSurvivorSetsItsWholeDirectoryAside(t *testing.T) {
	admin := startingNode(t)
	for n, died := 1, true; died; n++ {
		s := newLostSite(t, admin)
		record := Record{Identity: ClusterIdentity{Node: "b", Disk: "new", Cluster: "two"}, Overrides: "one", Replaced: []string{"one"}}
		a, err := New(s.options)
		if err = errors.Join(err, a.objects.write(t.Context(), recordKey, "", record)); err != nil {
			t.Fatal(err)
		}
		step := func() error { _, err := a.step(t.Context()); return err }
		if died = s.killAt(n, step); died {
			s.killAt(-1, step)
		}
		if got := s.files(); !maps.Equal(got, setAside()) || s.starts > 0 {
			t.Fatalf("killed at change %d: files %q, %d starts", n, got, s.starts)
		}
	}
}

func TestTheConfirmationWarnsOfOutdatedCopies(t *testing.T) {
	s := newLostSite(t, startingNode(t))
	r := s.recovery()
	r.Confirm = func(action string) error { return errors.New(action) }
	also := []Copy{{Path: "/copy/b", Disk: "disk-b", Written: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}}
	err := r.Run(t.Context(), Request{Also: also})
	wantError(t, "the copy", err, "/copy/b, last written 2026-01-02 03:04:05 UTC")
	wantError(t, "the warning", err, "after its node stopped")
	s.wantUnchanged(0)
}
