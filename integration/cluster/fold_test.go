package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/rebuild"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/wire"
)

// updates returns the whole updates [from, to) of some rows, as the elements of an array.
func updates(from, to, rows int) string {
	var all []string
	for n := from; n < to; n++ {
		all = append(all, fmt.Sprintf(`{"type":"t","key":"%04d","value":{"name":"a row","n":"%07d"},"headers":{"operation":"update"}}`, n%rows, n))
	}
	return strings.Join(all, ",\n")
}

func array(elements ...string) []byte { return []byte("[" + strings.Join(elements, ",\n") + "]") }

func atTailOf(source string) wire.Field {
	return wire.Field{Name: "Stream-Forked-From", Value: wire.Path(source)}
}

func succeeds(t testing.TB) func(wire.Reply, error) wire.Reply {
	return func(reply wire.Reply, err error) wire.Reply {
		t.Helper()
		if err != nil || !reply.OK() {
			t.Fatal(reply, err)
		}
		return reply
	}
}

func configureBucket(t testing.TB, client wire.Patient, bucket, patch string) {
	t.Helper()
	succeeds(t)(client.Do(t.Context(), http.MethodPatch, bucket, []byte(patch), wire.Type("application/merge-patch+json")))
}

// awaitHead returns the answer to HEAD once two of its headers are equal.
func awaitHead(t testing.TB, client wire.Patient, stream, a, b string) (head wire.Reply) {
	t.Helper()
	harness.Await(t, func(ctx context.Context) (err error) {
		if head, err = client.Head(ctx, stream); err != nil || head.Header.Get(a) != head.Header.Get(b) {
			return fmt.Errorf("%s: %v, %v: %w", stream, head.Header, err, errNotYet)
		}
		return nil
	})
	return head
}

// inSmallPages reads a JSON stream from the start with max_bytes, and returns the messages as one
// array.
func inSmallPages(t *testing.T, client wire.Patient, stream string) string {
	t.Helper()
	var pages []string
	for reply, offset := (wire.Reply{}), "-1"; !reply.UpToDate(); offset = reply.Next() {
		if reply = succeeds(t)(client.Read(t.Context(), stream, offset+"&max_bytes=3000")); reply.Next() <= offset || len(reply.Body) > 3000 {
			t.Fatalf("%d bytes from %s to %s", len(reply.Body), offset, reply.Next())
		}
		pages = append(pages, strings.Trim(string(reply.Body), "[]"))
	}
	return string(array(pages...))
}

// TestFolds reads a compacted stream from nodes, from an edge, from the object store alone, and
// after a restore.
func TestFolds(t *testing.T) {
	harness.Parallel(t)
	const name, fork, compacted, retained = "/rooms/a", "/rooms/fork", "Stream-Compacted-Offset", "Stream-Retained-Offset"
	c := Start(t, Config{Edges: 1, S3: s3server.Start(t), Args: []string{"--groups", "2", "--cold-interval", "1s"}})
	ctx, ok, asJSON := t.Context(), succeeds(t), wire.Type("application/json")
	node, edge := wire.NewPatient(c.Node(1).URL()), wire.NewPatient(c.Edges()[0].URL())
	ok(node.Do(ctx, http.MethodPut, "/rooms", nil))
	configureBucket(t, node, "/rooms", `{"compact_state":true}`)
	ok(edge.Create(ctx, name, array(updates(0, 1000, 100)), asJSON))
	head := awaitHead(t, edge, name, compacted, "Stream-Next-Offset")
	ok(edge.Append(ctx, name, array(updates(1000, 1010, 100)), asJSON))

	history, want := string(array(updates(0, 1010, 100))), string(array(updates(900, 1010, 100)))
	first := ok(node.Read(ctx, name, "-1"))
	for _, client := range []wire.Patient{node, wire.NewPatient(c.Node(2).URL()), edge} {
		for _, reply := range []wire.Reply{ok(client.Read(ctx, name, "-1")), ok(client.Poll(ctx, name, "-1"))} {
			if h := reply.Header; string(reply.Body) != want || h.Get("ETag") != first.Header.Get("ETag") || h.Get("Stream-Compaction") != "active" ||
				h.Get(compacted) != head.Next() || h.Get(retained) != head.Header.Get(retained) || !strings.Contains(h.Get("Cache-Control"), "max-age=0") {
				t.Errorf("%v, %v", reply, h)
			}
		}
		if got := inSmallPages(t, client, name); got != want {
			t.Errorf("in pages: %.200s", got)
		}
		events, err := client.Follow(ctx, name, "-1")
		if err != nil {
			t.Fatal(err)
		}
		if batch, err := events.Next(); err != nil || strings.ReplaceAll(string(batch.Data), "\n", "") != strings.ReplaceAll(want, "\n", "") {
			t.Errorf("by SSE: %.200s, %v", batch.Data, err)
		}
		events.Close()
	}
	if reply := ok(edge.Read(ctx, name, head.Header.Get(retained))); string(reply.Body) != history {
		t.Errorf("the history: %v", reply)
	}

	inside := ok(edge.Read(ctx, name, "-1&max_bytes=1000")).Next()
	ok(edge.Append(ctx, name, array(updates(1010, 1200, 100)), asJSON, wire.Closing()))
	configureBucket(t, node, "/rooms", `{"compact_state":true,"keep_bytes":1000}`)
	harness.Until(t, "the stream is trimmed", func() bool { return ok(node.Head(ctx, name)).Header.Get(retained) != head.Header.Get(retained) })
	awaitHead(t, node, name, compacted, "Stream-Next-Offset")
	want = string(array(updates(1100, 1200, 100)))
	for _, offset := range []string{inside, head.Next()} {
		gone, err := node.Read(ctx, name, offset)
		if err != nil || gone.Status != http.StatusGone || string(ok(node.Read(ctx, name, gone.Next())).Body) != want {
			t.Errorf("at %s: %v, %v", offset, gone, err)
		}
	}
	ok(edge.Create(ctx, fork, nil, atTailOf(name), asJSON))
	rebuild.AwaitCheckpoints(t, node.Client, c.Store.Bucket)

	harness.Until(t, "the edge reads from the store", func() bool {
		const direct = "ursula_edge_direct_reads_total"
		before := c.Edges()[0].Metric(direct)
		return string(ok(edge.Read(ctx, name, "-1")).Body) == want && c.Edges()[0].Metric(direct) > before
	})
	for _, n := range c.Nodes() {
		n.Kill()
	}
	if got := inSmallPages(t, edge, name); got != want {
		t.Errorf("without nodes: %.200s", got)
	}
	restored := wire.NewPatient(rebuild.Start(t, c.Store.Bucket, harness.Config{}).URL())
	for _, stream := range []string{name, fork} {
		if got := inSmallPages(t, restored, stream); got != want {
			t.Errorf("%s after a restore: %.200s", stream, got)
		}
	}
}

// TestFoldsBelongToTheirStream checks that a fold has its stream's permissions, leaves its digest
// alone, is made in a full bucket, counts as stored, and goes with a purge.
func TestFoldsBelongToTheirStream(t *testing.T) {
	harness.Parallel(t)
	const name = "/rooms/a"
	keys := credentials.New(t)
	ctx, ok, client := t.Context(), succeeds(t), wire.NewPatient(harness.Start(t, harness.Config{Args: keys.Flags()}).URL())
	token := wire.Field{Name: "Authorization", Value: "Bearer " + keys.Token}
	do := func(method, target string) wire.Reply { return ok(client.Do(ctx, method, target, nil, token)) }
	wantUsage := func(streams, size int) {
		t.Helper()
		var got struct{ Streams, Bytes int }
		if err := json.Unmarshal(do(http.MethodGet, "/rooms").Body, &got); err != nil || got.Streams != streams || got.Bytes != size {
			t.Errorf("usage %+v, want %d streams and %d bytes: %v", got, streams, size, err)
		}
	}
	history, live := array(updates(0, 1000, 100)), array(updates(900, 1000, 100))
	do(http.MethodPut, "/rooms")
	ok(client.Create(ctx, name, history, wire.Type("application/json"), token))
	digest := do(http.MethodHead, name).Header.Get("Stream-Digest")
	ok(client.Do(ctx, http.MethodPatch, "/rooms", []byte(`{"compact_state":true,"max_streams":1,"max_bytes":100}`), wire.Type("application/merge-patch+json"), token))
	harness.Until(t, "the stream is folded", func() bool { return bytes.Equal(do(http.MethodGet, name).Body, live) })
	wantUsage(1, len(history)+len(live))
	if got := do(http.MethodHead, name).Header.Get("Stream-Digest"); got != digest || got == "" {
		t.Errorf("the digest %q has become %q", digest, got)
	}

	inside := name + "?offset=" + do(http.MethodGet, name+"?max_bytes=1000").Next()
	for _, target := range []string{name, inside} {
		if reply, err := client.Do(ctx, http.MethodGet, target, nil); err != nil || reply.Status != http.StatusUnauthorized {
			t.Errorf("%s without a credential: %v, %v", target, reply, err)
		}
	}
	if reply, err := client.Do(ctx, http.MethodGet, name+"%00fold", nil, token); err != nil || reply.Status != http.StatusBadRequest {
		t.Errorf("the internal name of the fold: %v, %v", reply, err)
	}

	do(http.MethodDelete, "/rooms?purge=true")
	do(http.MethodPut, "/rooms")
	wantUsage(0, 0)
	ok(client.Create(ctx, name, history, wire.Type("application/json"), token))
	if reply, err := client.Do(ctx, http.MethodGet, inside, nil, token); err != nil || reply.Status != http.StatusGone {
		t.Errorf("inside the fold of a purged stream: %v, %v", reply, err)
	}
}

// BenchmarkFold writes a million whole updates of 1,000 rows to one node. It reports what a new
// reader downloads as a multiple of the live rows, and how long after the last write that is at
// most three.
func BenchmarkFold(b *testing.B) {
	const rows, total, batch = 1000, 1_000_000, 500
	client, ok := wire.NewPatient(harness.Start(b, harness.Config{}).URL()), succeeds(b)
	ok(client.Do(b.Context(), http.MethodPut, "/rooms", nil))
	configureBucket(b, client, "/rooms", `{"compact_state":true}`)
	for i := 0; b.Loop(); i++ {
		name := fmt.Sprint("/rooms/", i)
		ok(client.Create(b.Context(), name, nil, wire.Type("application/json")))
		for n := 0; n < total; n += batch {
			ok(client.Append(b.Context(), name, array(updates(n, n+batch, rows)), wire.Type("application/json")))
		}
		written, live := time.Now(), updates(total-rows, total, rows)
		var body string
		harness.Until(b, "a new reader gets at most three times the live rows", func() bool {
			body = string(ok(client.Read(b.Context(), name, fmt.Sprint("-1&max_bytes=", 4*len(live)))).Body)
			return len(body) <= 3*len(live) && strings.HasSuffix(body, live+"]")
		})
		b.ReportMetric(float64(len(body))/float64(len(live)), "x-live-rows")
		b.ReportMetric(time.Since(written).Seconds(), "s-after-last-write")
	}
}
