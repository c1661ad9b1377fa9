package server

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/infra/aws/s3/s3test"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3proxy"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/wire"
)

// written is what a test has appended, by stream.
type written map[string][]byte

// appendTo appends 16 KiB to each of some streams, over and over, through a node that holds
// a few of them in memory.
func (w written) appendTo(t *testing.T, node wire.Patient) {
	t.Helper()
	for round := range 4 {
		for stream := range 10 {
			name, part := fmt.Sprint("s", stream), bytes.Repeat(fmt.Appendf(nil, "%d.%d.%d ", len(w), round, stream), 2048)
			write := node.Append
			if w[name] == nil {
				write = node.Create
			}
			if reply, err := write(t.Context(), name, part, wire.Type("text/plain")); err != nil || !reply.OK() {
				t.Fatalf("write %s: %v, %v", name, reply, err)
			}
			w[name] = append(w[name], part...)
		}
	}
}

func (w written) check(t *testing.T, when string, node wire.Patient) {
	t.Helper()
	for name, want := range w {
		reply, err := node.ReadAll(t.Context(), name)
		if err != nil || !bytes.Equal(reply.Body, want) {
			t.Errorf("%s: %s has %d bytes (%v), want %d", when, name, len(reply.Body), err, len(want))
		}
	}
}

// smallHot has older bytes leave memory soon.
func smallHot(k config.Config) config.Config {
	k.Hot = config.Hot{Bytes: 8 << 20, FlushAt: 0.02, EvictAt: 0.04, RejectAt: 1}
	return k
}

// coldFiles counts the cold objects below a directory.
func coldFiles(t *testing.T, dir string) (n int) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) == ".cold" {
			n++
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// TestColdObjectsMoveAndComeBack starts a server with one store after the other. All is
// there before, during and after each move.
func TestColdObjectsMoveAndComeBack(t *testing.T) {
	t.Parallel()
	k, all := smallHot(plain(t)), make(written)
	within, other := filepath.Join(k.Data, "cold"), t.TempDir()
	for _, step := range []struct{ url, present, former string }{
		{"", within, other},
		{"dir:" + other, other, within},
		{"", within, other},
	} {
		k.Cold.Store.URL, k.Cold.Local = step.url, step.url == ""
		all.moveTo(t, k)
		if here, there := coldFiles(t, step.present), coldFiles(t, step.former); here == 0 || there > 0 {
			t.Errorf("%d cold objects are in %s, and %d still in %s", here, step.present, there, step.former)
		}
	}
}

// TestColdObjectsMoveToS3AndComeBack begins on disk.
func TestColdObjectsMoveToS3AndComeBack(t *testing.T) {
	t.Parallel()
	inS3 := inS3(t)
	k, all := smallHot(plain(t)), make(written)
	for _, store := range []coldstore.Description{{}, inS3, {}} {
		k.Cold.Store, k.Cold.Local = store, !store.Shared()
		all.moveTo(t, k)
		here := coldFiles(t, filepath.Join(k.Data, "cold"))
		if there := coldObjects(t, inS3); (here > 0) == store.Shared() || (there > 0) != store.Shared() {
			t.Errorf("moved to %s: %d cold objects are on disk, and %d in S3", store, here, there)
		}
	}
}

// TestStoreThatDoesNotAnswer is what wrong credentials, or a wrong endpoint, look like. What
// lies on the disk can be read, and moves when the store answers.
func TestStoreThatDoesNotAnswer(t *testing.T) {
	t.Parallel()
	inS3 := inS3(t)
	k, all := smallHot(plain(t)), make(written)
	all.moveTo(t, k)
	onDisk := coldFiles(t, filepath.Join(k.Data, "cold"))
	k.Cold.Store = inS3
	k.Cold.Store.Endpoint = "https://" + harness.Address(t, "127.0.0.1")
	s := run(t, k)[0]
	all.check(t, "without an answer", clientOf(s))
	stillNeeded(t, s, coldstore.Local)
	s.end()
	if now := coldFiles(t, filepath.Join(k.Data, "cold")); now != onDisk {
		t.Errorf("%d of %d cold objects are on disk", now, onDisk)
	}
	k.Cold.Store = inS3
	all.moveTo(t, k)
}

// TestStoreOfOthersIsRefused must leave alone what is there, and what is on the disk.
func TestStoreOfOthersIsRefused(t *testing.T) {
	t.Parallel()
	inS3 := inS3(t)
	theirs, ours := smallHot(plain(t)), smallHot(plain(t))
	theirs.Cold.Store = inS3
	all, others := make(written), make(written)
	others.moveTo(t, theirs)
	all.moveTo(t, ours)
	ours.Cold.Store = inS3
	var greeting bytes.Buffer
	if err := newTestServer(ours, slog.New(slog.DiscardHandler)).run(t.Context(), &greeting); !errors.Is(err, manifest.ErrForeign) || greeting.Len() > 0 {
		t.Errorf("the server ends with %v, and said %q before", err, &greeting)
	}
	ours.Cold.Store = coldstore.Description{}
	all.moveTo(t, ours)
	others.moveTo(t, theirs)
}

// TestStoreThatLosesRacesIsRefused has one in which all writers win on one condition.
func TestStoreThatLosesRacesIsRefused(t *testing.T) {
	server := s3server.Start(t)
	o, proxy := s3test.Options(t, server), s3proxy.Start(t, server)
	k := smallHot(plain(t))
	k.Cold.Store = coldstore.Description{
		URL: "s3://" + o.Bucket + "/" + o.Prefix, Endpoint: proxy.URL, PathStyle: true,
	}
	proxy.Set(s3proxy.Rule{Op: s3proxy.Put, Key: "/check/", Fault: func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("ETag", `"1"`)
	}})
	if err := newTestServer(k, slog.New(slog.DiscardHandler)).run(t.Context(), io.Discard); !errors.Is(err, objstore.ErrUnconditional) {
		t.Errorf("the server ends with %v", err)
	}
	proxy.Set()
	make(written).moveTo(t, k)
}

func coldObjects(t *testing.T, d coldstore.Description) (n int) {
	t.Helper()
	store, err := coldstore.Open(t.Context(), d)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	for object, err := range store.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		if _, ok := coldobject.ParseKey(object.Key); ok {
			n++
		}
	}
	return n
}

// moveTo runs a server with a store until all cold objects are there, and purges the former stores.
func (w written) moveTo(t *testing.T, k config.Config) {
	t.Helper()
	s := run(t, k)[0]
	defer s.end()
	node := clientOf(s)
	w.check(t, "started with "+k.Cold.Store.String(), node)
	w.appendTo(t, node)
	s.stores.Wait()
	if snapshot, _ := s.snapshot(); snapshot.ObjectsToMove != 0 {
		t.Errorf("%d objects are still to move", snapshot.ObjectsToMove)
	}
	purgeFormer(t, s)
	w.check(t, "moved to "+k.Cold.Store.String(), node)
	if former := s.stores.History.Former(); len(former) > 0 {
		t.Errorf("%v are remembered", former)
	}
}
