package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

const erasedMarker = "ERASE-ME-"

// scrubbed is a cluster in which deleted bytes are searched for.
type scrubbed struct {
	*Cluster
	t      *testing.T
	stores []string // directories with objects, beside the nodes' own
}

// holding returns all files that contain the marker.
func (s scrubbed) holding() (found []string) {
	dirs := s.stores
	for _, n := range s.Nodes() {
		dirs = append(dirs, n.Dir())
	}
	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
			var content []byte
			if err == nil && entry.Type().IsRegular() {
				content, err = os.ReadFile(name)
			}
			if bytes.Contains(decompressed(s.t, content), []byte(erasedMarker)) {
				found = append(found, name)
			}
			if errors.Is(err, fs.ErrNotExist) { // the nodes run
				return nil
			}
			return err
		})
		if err != nil {
			s.t.Fatal(err)
		}
	}
	return found
}

// awaitMarkerIn waits until a file whose name ends in a certain way contains the marker.
func (s scrubbed) awaitMarkerIn(suffix string, before func(context.Context)) {
	harness.Await(s.t, func(ctx context.Context) error {
		before(ctx)
		if strings.Contains(strings.Join(s.holding(), "\n")+"\n", suffix+"\n") {
			return nil
		}
		return fmt.Errorf("no file *%s has the marker: %w", suffix, errNotYet)
	})
}

func (s scrubbed) ctl(args ...string) (string, error) {
	n := s.Node(1)
	args = append(append([]string{"ctl"}, args...), "--admin", n.AdminURL(), "--secret-file", n.AdminSecret())
	out, err := harness.TryCommand(s.t.Context(), nil, args...)
	return fmt.Sprint(out, err), err
}

func (s scrubbed) must(reply wire.Reply, err error) {
	s.t.Helper()
	if err != nil || !reply.OK() {
		s.t.Fatal(reply, err)
	}
}

// write creates streams with and without the marker, and waits until they are in cold objects.
func (s scrubbed) write() {
	client := wire.NewPatient(s.Node(1).URL())
	for i := range 4 {
		s.must(client.Create(s.t.Context(), fmt.Sprint("kept", i), bytes.Repeat([]byte("kept "), 2000)))
		s.must(client.Create(s.t.Context(), fmt.Sprint("gone", i), bytes.Repeat([]byte(erasedMarker), 2000)))
	}
	s.awaitMarkerIn(".cold", func(context.Context) {})
}

func (s scrubbed) erase() {
	for i := range 4 {
		s.must(wire.NewPatient(s.Node(1).URL()).Delete(s.t.Context(), fmt.Sprint("gone", i)))
	}
}

// wantClean scrubs, and wants the marker in no file and the other streams whole.
func (s scrubbed) wantClean() {
	s.t.Helper()
	if out, err := s.ctl("scrub"); err != nil {
		s.t.Fatal(out)
	}
	if left := s.holding(); len(left) > 0 {
		s.t.Errorf("deleted bytes are in %q", left)
	}
	for _, n := range s.All() {
		for i := range 4 {
			reply, err := wire.NewPatient(n.URL()).ReadAll(s.t.Context(), fmt.Sprint("kept", i))
			if err != nil || !bytes.Equal(reply.Body, bytes.Repeat([]byte("kept "), 2000)) {
				s.t.Errorf("node %d has %d bytes of kept%d: %v", n.ID, len(reply.Body), i, err)
			}
		}
	}
}

// wantHolders scrubs, and wants the command to fail and to name what holds deleted bytes.
func (s scrubbed) wantHolders(holders ...string) {
	s.t.Helper()
	out, err := s.ctl("scrub")
	for _, h := range holders {
		if err == nil || !strings.Contains(out, h) {
			s.t.Errorf("the scrub does not name %s: %s", h, out)
		}
	}
	if len(s.holding()) == 0 {
		s.t.Error("bytes that are still needed are in no file")
	}
}

// scrubFlags flush after 30 KB, so that an object has several streams, and evict at once, so that
// reads fill the block cache.
func scrubFlags(more ...string) []string {
	return append([]string{"--groups", "2", "--segment-bytes", "1MiB", "--hot-bytes", "256MiB", "--flush-at", "0.0001", "--evict-at", "0.00011"}, more...)
}

func TestAScrubCleansANodeWithoutAStore(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	s := scrubbed{Cluster: Start(t, Config{Alone: true, Args: scrubFlags()}), t: t}
	s.write()
	s.erase()
	s.wantClean()
	s.Node(1).Kill()
	s.Node(1).Restart()
	s.wantClean()
}

func TestAScrubNamesForksAndBackups(t *testing.T) {
	harness.Parallel(t)
	store := t.TempDir()
	s := scrubbed{Start(t, Config{Alone: true, Args: scrubFlags("--cold", "dir:"+store)}), t, []string{store}}
	s.write()
	client := wire.NewPatient(s.Node(1).URL())
	s.must(client.Create(t.Context(), "fork", nil, wire.ForkOf("gone0", "", 0)[0]))
	if out, err := s.ctl("backup", "create", "monday"); err != nil {
		t.Fatal(out)
	}
	s.erase()
	s.wantHolders(`backup "monday"`, `forks of deleted or trimmed streams: "v1/gone0"`, `"v1/gone0" is pinned by the fork "v1/fork"`)
	if out := harness.Command(t, nil, "ctl", "cold", "verify", "--from", "dir:"+store); !strings.Contains(out, "backup: monday") {
		t.Errorf("verify does not name the backup: %s", out)
	}
	s.must(client.Delete(t.Context(), "fork"))
	if out, err := s.ctl("backup", "delete", "monday"); err != nil {
		t.Fatal(out)
	}
	s.wantClean()
}

func TestAScrubNamesEachPinningForkOnce(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	s := scrubbed{Cluster: Start(t, Config{Args: scrubFlags()}), t: t}
	client := wire.NewPatient(s.Node(1).URL())
	s.must(client.Create(t.Context(), "a", nil))
	for _, pair := range [][2]string{{"b", "a"}, {"c", "b"}, {"d", "a"}, {"e", "d"}} {
		s.must(client.Create(t.Context(), pair[0], nil, wire.ForkOf(pair[1], "", 0)[0]))
	}
	s.must(client.Delete(t.Context(), "a"))
	s.must(client.Delete(t.Context(), "b"))
	out, err := s.ctl("scrub")
	for _, want := range []string{`"v1/a" is pinned by the fork "v1/d"`, `"v1/b" is pinned by the fork "v1/c"`} {
		if err == nil || !strings.Contains(out, want) || strings.Count(err.Error(), "is pinned") != 2 {
			t.Errorf("want two forks, with %s: %s", want, out)
		}
	}
}

// A member that was offline during the deletion has the bytes in its journal and in its copies of
// objects.
func TestAScrubCleansTheDisksOfThreeMembers(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	s := scrubbed{Cluster: Start(t, Config{Args: scrubFlags()}), t: t}
	s.write()
	s.Node(3).Terminate()
	s.erase()
	s.wantHolders("node 3, which is offline")
	s.Node(3).Restart()
	s.wantClean()
}

func TestAScrubCleansS3AndTheBlockCaches(t *testing.T) {
	harness.Parallel(t)
	c := Start(t, Config{S3: s3server.Start(t), Args: scrubFlags(), Edges: 1})
	s := scrubbed{c, t, []string{c.Store.Bucket.Dir}}
	s.write()
	s.awaitMarkerIn("blocks", func(ctx context.Context) {
		for _, n := range s.All() {
			for i := range 4 {
				s.must(wire.NewPatient(n.URL()).ReadAll(ctx, fmt.Sprint("gone", i)))
			}
		}
	})
	s.erase()
	s.wantClean()
	harness.Await(t, func(context.Context) error { // the edge's file has no name to search for
		if !strings.Contains(c.Edges()[0].Output(), "emptied the block cache") {
			return errNotYet
		}
		return nil
	})
}
