package lifecycle

import (
	"bytes"
	"net/http"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3proxy"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/wire"
)

// flushing has nearly all bytes leave memory for the store.
var flushing = []string{"--hot-bytes", "4MiB", "--flush-at", "0.01", "--evict-at", "0.02"}

// TestAStartWithoutItsStore restarts a server while its S3 store refuses everything. What is in
// memory is served, and grows; older bytes are refused, and come back with the store.
func TestAStartWithoutItsStore(t *testing.T) {
	harness.Parallel(t)
	s3 := s3server.Start(t)
	proxy := s3proxy.Start(t, s3)
	store := s3.NewStore(t, proxy.URL)
	server := harness.Start(t, harness.Config{Args: store.Serve(flushing...), Env: store.Env})
	client, old := wire.New(server.URL()), bytes.Repeat([]byte("old "), 100_000)
	if reply, err := client.Create(t.Context(), "old", old); err != nil || !reply.OK() {
		t.Fatal(reply, err)
	}
	harness.Until(t, "the bytes are evicted", func() bool { return server.Metric("ursula_evicted_bytes_total") >= float64(len(old)) })
	server.Kill()
	proxy.Set(s3proxy.Rule{Fault: s3proxy.Refuse(http.StatusForbidden, "AccessDenied")})
	server.Restart()

	appendSome(t, client, "new")
	if reply, err := client.ReadAll(t.Context(), "new"); err != nil || len(reply.Body) != keptBytes*keptCount {
		t.Errorf("%d new bytes, %v", len(reply.Body), err)
	}
	// A start reads the bytes from the journal, and then they leave memory again.
	harness.Until(t, "the bytes are evicted again", func() bool {
		reply, err := client.Read(t.Context(), "old", "-1")
		return err == nil && reply.Status == http.StatusServiceUnavailable && reply.Header.Get("Retry-After") != ""
	})
	proxy.Set()
	harness.Until(t, "the store is in use again", func() bool {
		reply, err := client.ReadAll(t.Context(), "old")
		return err == nil && bytes.Equal(reply.Body, old)
	})
}

// TestAStoreOfOthersIsRefused gives a server the store of another one, which goes on.
func TestAStoreOfOthersIsRefused(t *testing.T) {
	harness.Parallel(t)
	s3 := s3server.Start(t)
	store := s3.NewStore(t, s3.URL)
	config := harness.Config{Args: store.Serve("--cold-interval", "50ms"), Env: store.Env}
	first := harness.Start(t, config)
	client := wire.New(first.URL())
	appendSome(t, client, "owned")
	harness.Until(t, "everything is flushed", func() bool { return first.Metric("ursula_unflushed_bytes") == 0 })
	awaitRefusal(t, harness.Launch(t, config), "belongs to another store", "choose another bucket or prefix for --cold")
	if reply, err := client.ReadAll(t.Context(), "owned"); err != nil || len(reply.Body) != keptBytes*keptCount {
		t.Errorf("%d bytes, %v", len(reply.Body), err)
	}
}

// until returns when something is so.
