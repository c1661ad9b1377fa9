package lambda_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
)

// TestFolds reads a compacted and trimmed stream with message offsets from the store alone, and
// expects the answers of a node.
func TestFolds(t *testing.T) {
	program, s3, keys := build(t), s3server.Start(t), credentials.New(t)
	store, c := s3.NewStore(t, s3.URL), client{t, keys.Token}
	node := harness.Start(t, harness.Config{Args: store.Serve(append(keys.Flags(), "--cold-interval", "1s")...), Env: store.Env})
	c.expect(node.URL(), request{
		method: "PATCH", target: "/v1", body: `{"compact_state":true,"message_offsets":true,"keep_bytes":500}`,
		header: []string{"Content-Type", "application/merge-patch+json"},
	}, http.StatusOK)
	var updates []string
	for n := range 200 {
		updates = append(updates, fmt.Sprintf(`{"type":"t","key":"%d","value":{"n":%d},"headers":{"operation":"update"}}`, n%20, n))
	}
	c.put(node.URL(), "rows", "application/json", []byte("["+strings.Join(updates, ",")+"]"))
	c.expect(node.URL(), request{method: "POST", target: "/v1/stream/rows", header: []string{"Stream-Closed", "true"}}, http.StatusNoContent)
	harness.Until(t, "the stream is folded and trimmed", func() bool {
		head := c.send(node.URL(), request{method: "HEAD", target: "/v1/stream/rows"}).header
		return head.Get("Stream-Compaction") == "active" && !strings.HasPrefix(head.Get("Stream-Retained-Offset"), "0000000000000000_")
	})

	files := publish(t, store, keys.Flags())
	f := start(t, program, append(append(store.Env, files.settings...), "URSULA_COLD="+store.URL, "URSULA_S3_PATH_STYLE=true", "URSULA_S3_ENDPOINT="+s3.URL)...)
	whole := request{method: "GET", target: "/v1/stream/rows"}
	want := c.expect(node.URL(), whole, http.StatusOK)
	if strings.Count(want.body, `"offset":`) != 20 {
		t.Fatalf("the node's fold: %s", want.body)
	}
	harness.Until(t, "the function has the trimmed stream", func() bool {
		got := c.send(f.url, whole)
		return got.body == want.body && got.header.Get("Stream-Retained-Offset") == want.header.Get("Stream-Retained-Offset")
	})
	for offset := "-1"; offset != want.header.Get("Stream-Next-Offset"); {
		page := request{method: "GET", target: "/v1/stream/rows?max_bytes=1000&offset=" + offset}
		want := c.expect(node.URL(), page, http.StatusOK)
		for _, front := range []string{f.url, f.balancer} {
			if got := c.expect(front, page, http.StatusOK); got.body != want.body || got.header.Get("ETag") != want.header.Get("ETag") {
				t.Fatalf("from %s: %v, want %v", offset, got, want)
			}
		}
		offset = want.header.Get("Stream-Next-Offset")
	}
}
