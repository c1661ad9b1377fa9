package earlier

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// This file has release 0.9 write stores with forks within and across groups and buckets.

const (
	// restoreBatch is the number of streams above which a restore keeps a group in an index.
	restoreBatch = 4096
	// nodeBatch is the number above which the restored node does so.
	nodeBatch     = 16384
	filler        = "filler-"
	lostText      = "bytes of an object that will be lost"
	writersAtOnce = 32
)

// tangle has the directories of a node's store at several times.
type tangle struct {
	first, second string // after clean stops
	crashed, disk string // later, after a kill; disk is the data directory
	olderDisk     string // the data directory at the time of second
	rewritten     string // first, after a restore and other appends than second has
}

// families returns a writer for each affinity key of the tangle. The streams of a family share a
// group.
func families(t *testing.T, server *harness.Server) (all []writer) {
	client := wire.New(server.URL())
	for _, key := range []string{"a", "b", "c", "d", "e", "f"} {
		all = append(all, writer{t, client, urlOf("tangle", key+"/")})
	}
	return all
}

func writeTangle(t *testing.T) (h tangle) {
	t.Helper()
	store := filepath.Join(t.TempDir(), "store")
	server := startReference(t, "", store)
	all := families(t, server)
	all[0].must(all[0].client.Create(t.Context(), "/tangle", nil))
	all[0].must(all[0].client.Create(t.Context(), "/other", nil))
	for _, w := range all[:testtier.Scale(2, 4)] {
		w.fillGroup(testtier.Scale[int64](restoreBatch, nodeBatch) + 100)
	}
	eachFamily(all, writer.sources)
	eachFamily(all, func(w writer) { w.firstForks(all) })
	eachFamily(all, writer.hideSources)
	h.first = stopAndCopy(t, server, store)

	server.Restart()
	all[0].must(all[0].client.Create(t.Context(), "/later", nil))
	eachFamily(all, func(w writer) { w.grow("the second history") })
	eachFamily(all, func(w writer) { w.laterForks(all) })
	eachFamily(all, func(w writer) { w.dropFirstForks(all) })
	h.second = stopAndCopy(t, server, store)
	h.olderDisk = copyDir(t, server.Dir(), t.TempDir())

	server.Restart()
	crash(t, server, all, store)
	h.crashed, h.disk = store, server.Dir()
	h.rewritten = rewrite(t, h.first)
	return h
}

func startReference(t *testing.T, data, store string) *harness.Server {
	t.Helper()
	args := []string{"--groups", "4", "--cold", "dir:" + store, "--cold-compress", "off"}
	return harness.Start(t, harness.Config{Binary: harness.Release(t, reference), Dir: data, Args: args})
}

// stopAndCopy returns a copy of the store, with the checkpoints of a clean stop.
func stopAndCopy(t *testing.T, server *harness.Server, store string) string {
	t.Helper()
	server.Terminate()
	if code := server.Wait(t.Context()); code != 0 {
		t.Fatalf("the server exits with %d", code)
	}
	return copyDir(t, store, t.TempDir())
}

func eachFamily(all []writer, write func(writer)) {
	for _, w := range all {
		write(w)
	}
}

// fillGroup writes more streams than a restore keeps in memory. Their names sort between those of
// the family's other streams.
func (w writer) fillGroup(streams int64) {
	var next atomic.Int64
	var writers sync.WaitGroup
	for range writersAtOnce {
		writers.Go(func() {
			for i := next.Add(1); i <= streams; i = next.Add(1) {
				reply, err := w.client.Create(w.t.Context(), fmt.Sprint(w.folder, filler, i), []byte("x"), wire.TTL(forever))
				if err != nil || !reply.OK() {
					w.t.Errorf("%v, %v", reply, err)
					return
				}
			}
		})
	}
	writers.Wait()
}

// key returns the family's affinity key.
func (w writer) key() string { return filepath.Base(w.folder) }

// forkOfAll returns the header of a fork at the tail of the stream at a URL.
func forkOfAll(source string) []wire.Field {
	return []wire.Field{{Name: "Stream-Forked-From", Value: source}}
}

func (w writer) forkAtTail(name, source string) {
	w.t.Helper()
	w.create(name, ", "+name, forkOfAll(source)...)
}

func (w writer) trimToTail(name string) {
	w.t.Helper()
	at := w.key() + "/" + name + "?offset=" + w.must(w.client.Head(w.t.Context(), w.folder+name)).Next()
	w.append(name, " after the trim")
	w.must(w.client.Create(w.t.Context(), urlOf("tangle", "__ds/snapshot/"+at), []byte("state")))
	w.must(w.client.Create(w.t.Context(), urlOf("tangle", "__ds/retention/"+at), nil))
}

// sources writes the streams that others fork, and one of each simpler kind.
func (w writer) sources() {
	w.t.Helper()
	for _, name := range []string{"popular", "hidden", "root", "trimmed", "growing", "replaced", "doomed"} {
		w.create(name, name+" of "+w.key())
	}
	w.create("produced", "", jsonType, wire.TTL(forever), wire.Field{Name: "Stream-Attrs", Value: `{"title":"kept"}`})
	w.append("produced", "[1,2]", append(wire.Producer("worker", 2, 0), jsonType, wire.Closing())...)
	harness.Until(w.t, "a stream is forked before it expires", func() bool {
		soon := wire.Field{Name: "Stream-Expires-At", Value: time.Now().Add(time.Second).UTC().Format(time.RFC3339Nano)}
		// After a failure, the fork fails too.
		_, _ = w.client.Create(w.t.Context(), w.folder+"expired", []byte("gone"), soon)
		reply, err := w.client.Create(w.t.Context(), w.folder+"expired-heir", nil, append(forkOfAll(w.folder+"expired"), wire.TTL(forever))...)
		return err == nil && reply.OK()
	})
}

// firstForks forks the sources of every family, and so gives each of them reference rows.
func (w writer) firstForks(all []writer) {
	w.t.Helper()
	for _, of := range all {
		w.forkAtTail("popular-"+of.key(), of.folder+"popular")
		w.forkAtTail("hidden-"+of.key(), of.folder+"hidden")
		w.forkAtTail("replaced-"+of.key(), of.folder+"replaced")
	}
	// A chain through all families, whose links hideSources deletes.
	source := w.folder + "root"
	for _, in := range all {
		in.forkAtTail("link-"+w.key(), source)
		source = in.folder + "link-" + w.key()
	}
	w.forkAtTail("chain-end", source)
	w.next(all).forkAtTail("before-trim", w.folder+"trimmed")
	writer{w.t, w.client, urlOf("other", w.key()+"/")}.forkAtTail("copy", w.folder+"hidden")
}

func (w writer) next(all []writer) writer { return all[int(w.key()[0]-'a'+1)%len(all)] }

func (w writer) delete(names ...string) {
	w.t.Helper()
	for _, name := range names {
		w.must(w.client.Delete(w.t.Context(), w.folder+name))
	}
}

func (w writer) hideSources() {
	w.t.Helper()
	w.delete("hidden", "root", "link-a", "link-b", "link-c", "link-d")
	w.trimToTail("trimmed")
	harness.Until(w.t, "a source has expired", func() bool { return w.ask(w.folder+"expired").Status == http.StatusGone })
}

// grow writes bytes and a stream that the first store lacks.
func (w writer) grow(text string) {
	w.t.Helper()
	w.append("growing", text)
	w.create("late", text+lostText)
}

// laterForks writes forks that do not fit the first store's sources.
func (w writer) laterForks(all []writer) {
	w.t.Helper()
	for _, of := range all {
		w.forkAtTail("growing-"+of.key(), of.folder+"growing")
		w.forkAtTail("late-"+of.key(), of.folder+"late")
		w.forkAtTail("again-"+of.key(), of.folder+"popular")
		of.forkAtTail("grandchild-"+w.key(), w.folder+"late-"+of.key())
	}
	w.forkAtTail("independent", w.next(all).folder+"late")
	w.trimToTail("independent")
	writer{w.t, w.client, urlOf("later", w.key()+"/")}.forkAtTail("copy", w.folder+"late")
}

// dropFirstForks removes forks and sources that the first store has.
func (w writer) dropFirstForks(all []writer) {
	w.t.Helper()
	w.delete("chain-end", "before-trim", "popular-a", "late", "replaced")
	for _, of := range all {
		w.delete("hidden-" + of.key())
		of.delete("replaced-" + w.key())
	}
	harness.Until(w.t, "the name of a source is free", func() bool {
		reply, err := w.client.Create(w.t.Context(), w.folder+"replaced", []byte("another stream of the same name"))
		return err == nil && reply.OK()
	})
}

// crash makes the backup "busy" and kills the server, both while forks are being created. Which of
// them are pending then is left to chance. In between, it deletes streams that only the heartbeat
// lists as deleted.
func crash(t *testing.T, server *harness.Server, all []writer, store string) {
	t.Helper()
	whileForking(t, all, "backup", func() {
		args := []string{"ctl", "backup", "create", "busy", "--admin", server.AdminURL(), "--secret-file", server.AdminSecret()}
		if _, err := harness.TryCommandOf(t.Context(), harness.Release(t, reference), nil, args...); err != nil {
			t.Error(err)
		}
	})
	eachFamily(all, func(w writer) { w.delete("growing", "again-a", "grandchild-b", "doomed") })
	harness.Until(t, "the heartbeat lists deletions", func() bool {
		heartbeat, _ := os.ReadFile(filepath.Join(store, "heartbeat.json"))
		return bytes.Contains(heartbeat, []byte("doomed"))
	})
	whileForking(t, all, "kill", server.Kill)
}

// whileForking calls do while clients fork across groups and buckets.
func whileForking(t *testing.T, all []writer, label string, do func()) {
	const forksEach = 8
	ctx, cancel := context.WithCancel(t.Context())
	var writers, started sync.WaitGroup
	for i := range writersAtOnce {
		started.Add(1)
		writers.Go(func() {
			bucket := []string{"tangle", "other"}[i%2]
			for n := range forksEach {
				name := urlOf(bucket, fmt.Sprintf("%s-%d/%d", label, i, n))
				// A failure is expected after a kill.
				_, _ = all[0].client.Create(ctx, name, nil, forkOfAll(all[n%len(all)].folder+"popular")...)
				if n == 0 {
					started.Done()
				}
			}
		})
	}
	started.Wait()
	do()
	cancel()
	writers.Wait()
}

// rewrite restores a copy of a store, and returns it after the sources have grown.
func rewrite(t *testing.T, first string) string {
	t.Helper()
	store, data := copyDir(t, first, t.TempDir()), filepath.Join(t.TempDir(), "data")
	if _, err := harness.TryCommandOf(t.Context(), harness.Release(t, reference), nil, "ctl", "restore", "--from", "dir:"+store, "--data", data, "--force"); err != nil {
		t.Fatal(err)
	}
	server := startReference(t, data, store)
	all := families(t, server)
	all[0].must(all[0].client.Create(t.Context(), "/later", nil))
	eachFamily(all, func(w writer) { w.grow("a different history") })
	eachFamily(all, func(w writer) { w.laterForks(all) })
	return stopAndCopy(t, server, store)
}

// mixRoots returns a copy of a store in which some groups have the roots of another.
func mixRoots(t *testing.T, store, other string, groups ...int) string {
	t.Helper()
	mixed := copyDir(t, store, t.TempDir())
	for _, g := range groups {
		folder := fmt.Sprintf("g%05d", g)
		if err := os.RemoveAll(filepath.Join(mixed, folder)); err != nil {
			t.Fatal(err)
		}
		copyDir(t, filepath.Join(other, folder), filepath.Join(mixed, folder))
	}
	return mixed
}

// withoutObjects returns a copy of a store in which group 1 lacks the objects with a text.
func withoutObjects(t *testing.T, store, text string) string {
	t.Helper()
	damaged := copyDir(t, store, t.TempDir())
	group := filepath.Join(damaged, "g00001")
	for object := fileWith(group, text); object != ""; object = fileWith(group, text) {
		if err := os.Remove(object); err != nil {
			t.Fatal(err)
		}
	}
	return damaged
}
