package cluster

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"ursula/integration/lib/archive"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/rebuild"
	"ursula/integration/lib/wire"
)

// startBucketsOfRelease3 starts a cluster with an edge from an archive of release 0.3, the last
// without folds, application settings and the roots of buckets. It has these streams:
//
//	/apps/log                           two insert events, a and b, in one append
//	/apps/doc, /apps/bare, /apps/text   one Yjs update
//	/rooms/a                            updates(0, 1000, 100)
//	/acme/__ds/old, /acme/run/log       the messages 1 and 2
func startBucketsOfRelease3(t *testing.T) *Cluster {
	dir := t.TempDir()
	if err := archive.Unpack("testdata/buckets-0.3.tar.gz", dir); err != nil {
		t.Fatal(err)
	}
	config := Load(t, dir)
	config.Edges, config.Args = 1, []string{"--cold-interval", "1s"}
	return Start(t, config)
}

// TestOldBucketsGetFoldsAndRoots compacts a stream of release 0.3, and reads others below the root
// of their bucket.
func TestOldBucketsGetFoldsAndRoots(t *testing.T) {
	harness.Parallel(t)
	c := startBucketsOfRelease3(t)
	client := wire.NewPatient(c.Node(1).URL())
	configureBucket(t, client, "/rooms", `{"compact_state":true,"keep_bytes":1000}`)
	awaitHead(t, client, "/rooms/a", "Stream-Compacted-Offset", "Stream-Next-Offset")
	for _, url := range c.URLs() {
		if got := inSmallPages(t, wire.NewPatient(url), "/rooms/a"); got != string(array(updates(900, 1000, 100))) {
			t.Errorf("from %s: %.200s", url, got)
		}
		answers(t, url, "GET", acmeRoot+"run/log", "", http.StatusOK, "[2]")
		answers(t, url, "GET", "/acme/__ds/old", "", http.StatusOK, "[1]")
	}
	const config = `{"type":"pull-wake","pattern":"**","wake_stream":"wakes"}`
	answers(t, c.Node(1).URL(), "PUT", acmeRoot+"a/b/c", "", http.StatusCreated, "")
	answers(t, c.Node(2).URL(), "PUT", acmeRoot+"__ds/subscriptions/s", config, http.StatusCreated, `"path":"a/b/c"`)
}

// TestOldBucketsGetApplicationSettings turns on message_offsets and yjs for what release 0.3 has
// written. It reads from nodes, from an edge, from the object store alone, and after a restore.
func TestOldBucketsGetApplicationSettings(t *testing.T) {
	harness.Parallel(t)
	const log, doc, bare, text = "/apps/log", "/apps/doc", "/apps/bare", "/apps/text"
	c := startBucketsOfRelease3(t)
	ctx, ok, asJSON := t.Context(), succeeds(t), wire.Type("application/json")
	node, edge := wire.NewPatient(c.Node(1).URL()), wire.NewPatient(c.Edges()[0].URL())
	const event = `{"key":"%s","headers":{"operation":"insert"%s}}`
	plain := func(key string) string { return fmt.Sprintf(event, key, "") }
	ending := func(key, offset string) string { return fmt.Sprintf(event, key, `,"offset":"`+offset+`"`) }
	update := "\x7f" + strings.Repeat("u", 0x7f)

	first, second := ok(node.Read(ctx, log, "-1&max_bytes=1")).Next(), ok(node.Read(ctx, log, "-1")).Next()
	configureBucket(t, node, "/apps", `{"message_offsets":true,"yjs":true}`)
	harness.Until(t, "the edge knows the settings", func() bool {
		return strings.Contains(string(ok(edge.Read(ctx, log, "-1")).Body), "offset")
	})
	third := ok(edge.Append(ctx, log, array(plain("c"), plain("d")), asJSON)).Next()
	ok(edge.Create(ctx, "/apps/fork", nil, append(wire.ForkOf(log, third, 0), asJSON)...))
	ok(edge.Do(ctx, http.MethodPut, "/forks", []byte(`{"message_offsets":true}`), asJSON))
	ok(edge.Create(ctx, "/forks/log", nil, append(wire.ForkOf(log, third, 0), asJSON)...))

	var at string
	for range 5 {
		at = ok(edge.Append(ctx, doc, []byte(update))).Next()
		ok(edge.Append(ctx, bare, []byte(update)))
		ok(edge.Append(ctx, text, []byte(update), wire.Type("text/plain")))
	}
	ok(edge.Do(ctx, http.MethodPut, "/v1/buckets/apps/stream/__ds/snapshot/doc?offset="+at, []byte("all")))
	ok(edge.Append(ctx, doc, []byte(update)))
	ok(edge.Append(ctx, doc, []byte(update)))
	messages := string(array(ending("a", first), ending("b", second), ending("c", third), ending("d", third)))
	for _, name := range []string{log, "/apps/fork"} {
		if got := string(ok(edge.Read(ctx, name, "-1")).Body); got != messages {
			t.Errorf("%s: %s, want %s", name, got, messages)
		}
	}
	configureBucket(t, node, "/apps", `{"message_offsets":true,"yjs":true,"keep_bytes":200}`)
	for _, name := range []string{doc, text} {
		harness.Until(t, name+" is trimmed", func() bool {
			position, _ := wire.Position(ok(node.Head(ctx, name)).Header.Get("Stream-Retained-Offset"))
			return position >= int64(6*len(update)) || name == text && position > 0
		})
	}

	// An edge reads the end of an open stream from a node.
	for _, name := range []string{doc, bare, "/forks/log"} {
		ok(edge.Do(ctx, http.MethodPost, name, nil, wire.Closing()))
	}
	want := map[string]string{
		doc: "\x03all" + update + update, bare: strings.Repeat(update, 6), "/forks/log": string(ok(node.Read(ctx, "/forks/log", "-1")).Body),
	}
	if ends := strings.Split(want["/forks/log"], `"offset":`); len(ends) != 5 || ends[3][:35] != ends[4][:35] || ends[1][:35] == ends[2][:35] {
		t.Errorf("the fork in another bucket: %s", want["/forks/log"])
	}
	require := func(where string, client wire.Patient) {
		t.Helper()
		for name, body := range want {
			if got := string(ok(client.Read(ctx, name, "-1")).Body); got != body {
				t.Errorf("%s %s: %q, want %q", name, where, got, body)
			}
		}
	}
	for _, url := range c.URLs() {
		require("at "+url, wire.NewPatient(url))
	}
	rebuild.AwaitCheckpoints(t, node.Client, c.Store.Bucket)
	for name, body := range want {
		harness.Until(t, "the edge reads "+name+" from the store", func() bool {
			const direct = "ursula_edge_direct_reads_total"
			before := c.Edges()[0].Metric(direct)
			return string(ok(edge.Read(ctx, name, "-1")).Body) == body && c.Edges()[0].Metric(direct) > before
		})
	}
	for _, n := range c.Nodes() {
		n.Kill()
	}
	for _, name := range []string{bare, "/forks/log"} { // an edge leaves a trimmed offset to a node
		if got := string(ok(edge.Read(ctx, name, "-1")).Body); got != want[name] {
			t.Errorf("%s without nodes: %q", name, got)
		}
	}
	require("after a restore", wire.NewPatient(rebuild.Start(t, c.Store.Bucket, harness.Config{}).URL()))
}
