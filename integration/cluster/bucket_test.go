package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// TestABucketIsFullWhileLeadersDie fills a bucket up to its limit while the node that leads most
// groups is killed, and again. Nothing that was acknowledged is lost, stored twice, or counted
// twice. Then the bucket keeps only the end of each stream, which makes room.
func TestABucketIsFullWhileLeadersDie(t *testing.T) {
	harness.Parallel(t)
	c := Start(t, Config{Args: smallFlags()})
	makeBucket(t, c, "/docs", `{"max_bytes":200000}`)
	writers := make([]*scribe, 8)
	for i := range writers {
		writers[i] = newScribe(t, c, fmt.Sprint("/docs/", i), 500)
	}
	measure(t, writers, 20)
	for range 3 {
		leader := awaitLeader(t, c)
		leader.Kill()
		for _, w := range writers {
			w.fill(t)
		}
		leader.Restart()
	}
	written := 0
	for _, w := range writers {
		w.require(t, c)
		written += w.written.Len()
	}
	t.Logf("the bucket has %d bytes", written)
	requireUsage(t, c, func(f bucketUsage) bool { return f == bucketUsage{written, written / 500, written} })

	ctl(t, c.Node(2), "bucket", "set", "docs", "keep_bytes=5000", "--server", c.Node(2).URL())
	requireUsage(t, c, func(f bucketUsage) bool {
		return f.Bytes >= len(writers)*5000 && f.Bytes <= len(writers)*6000 && f.Written == written
	})
	for _, w := range writers {
		harness.Await(t, w.append)
	}
}

// makeBucket asks until there is one, which an attempt without an answer may have made.
func makeBucket(t *testing.T, c *Cluster, path, settings string) {
	t.Helper()
	harness.Await(t, func(ctx context.Context) error {
		reply, err := wire.New(c.Node(1).URL()).Create(ctx, path, []byte(settings))
		if err == nil && !reply.OK() && reply.Status != http.StatusConflict {
			err = fmt.Errorf("create %s: %v", path, reply)
		}
		return err
	})
}

// fill writes until the bucket is full.
func (s *scribe) fill(t *testing.T) {
	t.Helper()
	for {
		if err := s.append(t.Context()); err != nil {
			if !strings.Contains(err.Error(), "bucket-full") {
				t.Fatal(err)
			}
			return
		}
	}
}

// bucketUsage are those of an invoice.
type bucketUsage struct {
	Bytes   int
	Appends int `json:"appends_total"`
	Written int `json:"bytes_written_total"`
}

// requireUsage waits until each node tells such figures of the bucket.
func requireUsage(t *testing.T, c *Cluster, right func(bucketUsage) bool) {
	t.Helper()
	for _, node := range c.Nodes() {
		harness.Await(t, func(ctx context.Context) error {
			var f bucketUsage
			body, err := harness.Get(ctx, nil, node.URL()+"/docs")
			if err == nil {
				err = json.Unmarshal(body, &f)
			}
			if err == nil && !right(f) {
				err = fmt.Errorf("node %d says of the bucket: %+v", node.ID, f)
			}
			return err
		})
	}
}
