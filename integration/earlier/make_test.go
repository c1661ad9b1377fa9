package earlier

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ursula/integration/cluster"
	"ursula/integration/lib/archive"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/rebuild"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/wire"
)

var made = flag.String("make", "", "`name` of an archive to make with the program in "+harness.BinaryVar)

const (
	groups   = 3
	inBucket = "first/"  // the folder of the streams that the bucket has
	onDisk   = "second/" // the folder of the streams created after the restore
	glance   = 100 * time.Millisecond
)

var small = []string{"--hot-bytes", "4MiB", "--segment-bytes", "1MiB", "--cache-streams", "5"}

// TestMake writes an archive, if it is told to.
func TestMake(t *testing.T) {
	if *made == "" {
		t.Skip("needs -make")
	}
	all, store := t.TempDir(), makeBucket(t)
	bucket, data := filepath.Join(all, "bucket"), filepath.Join(all, "data")
	if err := os.CopyFS(bucket, os.DirFS(store.Dir)); err != nil {
		t.Fatal(err)
	}
	server := rebuild.Start(t, store, harness.Config{Args: small})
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
	answers, err := json.MarshalIndent(append(ask(t, client, inBucket, onDisk), writer{t: t, client: client}.ask(bookmarked)), "", "\t")
	server.Kill()
	makeDamaged(t, all)
	makeScheduled(t, all)
	if err := errors.Join(err, os.CopyFS(data, os.DirFS(server.Dir())),
		os.WriteFile(filepath.Join(all, "answers.json"), answers, 0o600),
		archive.Pack(filepath.Join("testdata", *made+".tar.gz"), all)); err != nil {
		t.Fatal(err)
	}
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
	args := append(small, "--groups", "3", "--cold-interval", "2s", "--backup-interval", "24h")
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
