package lambda_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
)

// appliesBucketSettings reads streams of buckets with message_offsets, yjs and compact_state. A
// function that has only the store must answer like the node.
func appliesBucketSettings(t *testing.T, program string, s3 *s3server.Server) {
	store, c := s3.NewStore(t, s3.URL), client{T: t}
	node := harness.Start(t, harness.Config{Args: store.Serve("--cold-interval", "1s"), Env: store.Env})
	write := func(method, target, body string, header ...string) answer {
		got := c.send(node.URL(), request{method, target, body, header})
		if got.status >= http.StatusMultipleChoices {
			t.Fatalf("%s %s: %d %s", method, target, got.status, got.body)
		}
		return got
	}
	root := func(bucket string) string { return "/v1/buckets/" + bucket + "/stream/" }
	asJSON := []string{"Content-Type", "application/json"}
	row := func(n int) string {
		return fmt.Sprintf(`{"type":"t","key":"%d","value":{"n":%d},"headers":{"operation":"update"}}`, n%2, n)
	}
	for bucket, setting := range map[string]string{"agents": "message_offsets", "editors": "yjs", "rooms": "compact_state"} {
		write("PUT", "/"+bucket, `{"`+setting+`":true}`, asJSON...)
	}
	log, doc, rows := root("agents")+"a/b/log", root("editors")+"docs/a", root("rooms")+"rows"
	first := write("PUT", log, "["+row(0)+","+row(1)+"]", asJSON...).header.Get("Stream-Next-Offset")
	write("POST", log, "["+row(2)+","+row(3)+"]", asJSON...)
	at := write("PUT", doc, "\x01a", binary...).header.Get("Stream-Next-Offset")
	write("PUT", root("editors")+"__ds/snapshot/docs/a?offset="+at, "A", binary...)
	write("PUT", root("editors")+"__ds/retention/docs/a?offset="+at, "")
	write("POST", doc, "\x03bcd", binary...)
	write("POST", doc, "\x01e", binary...)
	var history []string
	for n := range 2000 {
		history = append(history, row(n))
	}
	write("PUT", rows, "["+strings.Join(history, ",")+"]", asJSON...)
	// Only a node knows the tail and the snapshot of an open stream.
	for _, name := range []string{log, doc, rows} {
		write("POST", name, "", "Stream-Closed", "true")
	}

	reads := map[string]string{
		log + "?max_bytes=10000":                 row(1)[:len(row(1))-2] + `,"offset":"` + first + `"}}`,
		log + "?max_bytes=300":                   `"offset":"` + first + `"`,
		log + "?max_bytes=10000&offset=" + first: `"n":3`,
		doc + "?max_bytes=100":                   "\x01A\x03bcd\x01e",
		doc + "?max_bytes=2&offset=" + at:        "\x03bcd",
		rows + "?max_bytes=10000":                "[" + row(1998) + ",\n" + row(1999) + "]",
	}
	wanted := map[string]answer{}
	for target, part := range reads {
		harness.Until(t, "the node answers "+target, func() bool {
			wanted[target] = c.send(node.URL(), request{method: "GET", target: target})
			return wanted[target].status < http.StatusBadRequest && strings.Contains(wanted[target].body, part)
		})
	}
	f := start(t, program, append(store.Env, "URSULA_COLD="+store.URL, "URSULA_S3_PATH_STYLE=true", "URSULA_S3_ENDPOINT="+s3.URL, "URSULA_INSECURE=true")...)
	for target, want := range wanted {
		harness.Until(t, "the store has "+target, func() bool {
			got := c.send(f.url, request{method: "GET", target: target})
			return got.status == want.status && got.body == want.body && got.header.Get("Stream-Closed") == want.header.Get("Stream-Closed")
		})
	}
	node.Kill()
	for target, want := range wanted {
		r := request{method: "GET", target: target}
		for front, base := range map[string]string{"a load balancer": f.balancer, "the URL": f.url} {
			same(t, r, front, answer{want.status, want.header.Clone(), want.body}, c.send(base, r))
		}
	}
}
