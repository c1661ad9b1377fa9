package earlier

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/rebuild"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/wire"
)

var made = flag.String("make", "", "make the archives of the `release`, such as 0.10")

const (
	groups   = 3
	inBucket = "first/"  // the folder of the streams that the bucket has
	onDisk   = "second/" // the folder of the streams created after the restore
	glance   = 100 * time.Millisecond
)

var small = []string{"--hot-bytes", "4MiB", "--segment-bytes", "1MiB", "--cache-streams", "5"}

// TestMake writes the archives of a release, if it is told to.
func TestMake(t *testing.T) {
	if *made == "" {
		t.Skip("needs -make")
	}
	releases := harness.Releases()
	i := slices.IndexFunc(releases, func(r harness.Released) bool { return r.Name == *made })
	if i < 1 {
		t.Fatalf("the table of releases lacks %s, or a release before it", *made)
	}
	release := releases[i]
	t.Setenv(harness.BinaryVar, harness.Release(t, release.Name))
	t.Run("node", func(t *testing.T) { makeNode(t, release.Commit[:7]) })
	t.Run("migrated", func(t *testing.T) { makeMigrated(t, release.Commit[:7]) })
	t.Run("clusters", func(t *testing.T) { makeClusters(t, release, releases[i-1]) })
}

// makeNode archives a store, and the data directories of single nodes.
func makeNode(t *testing.T, name string) {
	all, store := t.TempDir(), makeBucket(t)
	copyDir(t, store.Dir, filepath.Join(all, "bucket"))
	server := rebuild.Start(t, store, harness.Config{Args: append(small, "--insecure")})
	leaveStore(t, server, store)
	// The restored streams are then in the index and in snapshots, and the later ones in the
	// journal.
	scrub(t, server)
	client := wire.New(server.URL())
	writer{t, client, onDisk}.fill(server.URL())
	bookmarked := bookmark(t, server)
	await(t, func() bool {
		// Unlike a read, HEAD keeps no stream alive.
		short, err := client.Head(t.Context(), onDisk+"short")
		return err == nil && short.Status == http.StatusNotFound
	})
	save(t, filepath.Join(all, answersFile), append(ask(t, client, inBucket, onDisk), writer{t: t, client: client}.ask(bookmarked)))
	server.Kill()
	copyDir(t, server.Dir(), filepath.Join(all, "data"))
	makeDamaged(t, all)
	makeScheduled(t, all)
	makePieces(t, all)
	pack(t, name, all)
}

// bookmark subscribes to so many finished streams that, from release 0.8 on, the subscription
// stores a bookmark. It returns the subscription. Only the data directory has one, because the
// streams are a large part of an archive, and a restore deletes bookmarks.
func bookmark(t *testing.T, server *harness.Server) string {
	t.Helper()
	w := writer{t, wire.New(server.URL()), strings.TrimSuffix(onDisk, "/") + "-many/"}
	w.create("wakes", "", jsonType)
	for i := range 1024 {
		w.create(fmt.Sprint("done/", i), "x", wire.Closing())
	}
	subscription := w.subscription() + finishedSuffix
	w.must(w.client.Create(t.Context(), subscription,
		fmt.Appendf(nil, `{"type":"pull-wake","pattern":"%sdone/*","wake_stream":"%swakes"}`, w.folder, w.folder), jsonType))
	if fileWith(server.Dir(), path.Base(subscription)+"/bookmark") == "" {
		t.Fatal("the journal has no bookmark")
	}
	return subscription
}

// fileWith returns a file below a directory that contains a text, or "" if it finds none.
func fileWith(dir, text string) (found string) {
	// Errors are ignored, because a server may delete files meanwhile.
	_ = filepath.WalkDir(dir, func(file string, _ fs.DirEntry, _ error) error {
		if content, _ := os.ReadFile(file); bytes.Contains(content, []byte(text)) {
			found = file
		}
		return nil
	})
	return found
}

// makeBucket returns the store of a cluster that is gone. Its groups have been split.
func makeBucket(t *testing.T) s3server.Store {
	t.Helper()
	args := append(small, "--insecure", "--groups", "3", "--cold-interval", "2s", "--backup-interval", "24h")
	c := cluster.Start(t, cluster.Config{Nodes: 4, S3: s3server.Start(t), Args: args})
	client := wire.Over(c.Node(1).URL(), repeating{})
	writer{t, client, inBucket}.fill(c.Node(1).URL())
	await(t, func() bool {
		status, err := c.Node(1).Status(t.Context())
		return err == nil && len(status.Groups) > groups+2
	})
	node := c.Node(1) // a backup is complete when the bucket has everything
	t.Log(harness.Command(t, nil, "ctl", "backup", "create", "kept", "--admin", node.AdminURL(), "--secret-file", node.AdminSecret()))
	for _, node := range c.Nodes() {
		node.SetDelegated(true)
		node.Kill()
	}
	return c.Store.Bucket
}

// repeating is a transport that repeats a request after a 503, as during a split. An append may
// then be stored twice, which does no harm: the archive records what the server has.
type repeating struct{}

// RoundTrip implements http.RoundTripper.
func (repeating) RoundTrip(r *http.Request) (*http.Response, error) {
	reply, err := wire.Send(r)
	if err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: reply.Status, Header: reply.Header, Body: io.NopCloser(bytes.NewReader(reply.Body))}, nil
}

// leaveStore moves all objects into the data directory, which then needs nothing else.
func leaveStore(t *testing.T, server *harness.Server, store s3server.Store) {
	t.Helper()
	server.Kill()
	server.WithArgs(append(append(small, "--cold-grace", "1s", "--cold", ""), store.Flags...)...).Restart()
	await(t, func() bool {
		history, err := os.ReadFile(filepath.Join(server.Dir(), "cold.json"))
		return err == nil && bytes.Contains(history, []byte(`"former":[]`))
	})
}

// await asks until the answer is yes, or the test's time is over.
func await(t *testing.T, ask func() bool) {
	t.Helper()
	tick := time.NewTicker(glance)
	defer tick.Stop()
	for !ask() {
		select {
		case <-tick.C:
		case <-t.Context().Done():
			t.Fatal(t.Context().Err())
		}
	}
}
