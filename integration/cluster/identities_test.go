package cluster

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestEdgesOfTwoBuildsServeStoredIdentities puts an edge of this build and one of the last release
// in front of a cluster. Their reader of the manifest is also that of the Lambda function.
func TestEdgesOfTwoBuildsServeStoredIdentities(t *testing.T) {
	testtier.In(t, testtier.Releases)
	harness.Parallel(t)
	type build struct{ bucket, program string }
	releases := []build{{"/this", ""}, {"/last", harness.Earlier(t)}}
	c := Start(t, Config{
		Edges: len(releases), S3: s3server.Start(t),
		Args: []string{"--groups", "2", "--cold-interval", "1s"}, EdgeArgs: []string{"--max-producers", "1"},
	})
	for i, edge := range c.Edges() {
		if program := releases[i].program; program != "" {
			edge.Kill()
			edge.WithBinary(program)
			edge.Restart()
		}
	}
	for i, edge := range c.Edges() {
		edge.AwaitReady()
		t.Run(releases[i].bucket[1:], func(t *testing.T) { useIdentifiedStream(t, c.Node(1), edge, releases[i].bucket) })
	}
	if t.Failed() {
		return
	}
	const content, direct = "abcttttttd", "ursula_edge_direct_reads_total"
	current := c.Edges()[0]
	for _, release := range releases {
		name, client := release.bucket+"/k/s", wire.NewPatient(current.URL())
		harness.Await(t, func(ctx context.Context) error {
			before := current.Metric(direct)
			if reply, err := client.Read(ctx, name, "-1"); err != nil || string(reply.Body) != content {
				t.Fatal(name, reply, err)
			}
			if current.Metric(direct) == before {
				return fmt.Errorf("%s is not read from the manifest: %w", name, errNotYet)
			}
			head, _ := client.Head(ctx, name)
			created, _ := client.Create(ctx, name, nil, wire.Closing(), wire.Field{Name: "Stream-Attrs", Value: `{"title":"t"}`})
			// One response comes from the manifest, the other from a node.
			for _, reply := range []wire.Reply{head, created} {
				if got := reply.Header.Get("Stream-Identity"); got != "doc-1" {
					return fmt.Errorf("%s has the identity %q: %v", name, got, reply)
				}
			}
			return nil
		})
	}

	// Each edge loads the manifest at its own pace.
	for i, edge := range c.Edges() {
		harness.Until(t, "the edge of "+releases[i].bucket+" reads from the manifest", func() bool {
			before := edge.Metric(direct)
			reply, err := wire.NewPatient(edge.URL()).Read(t.Context(), releases[i].bucket+"/k/s", "-1")
			return err == nil && string(reply.Body) == content && edge.Metric(direct) > before
		})
	}
	for _, node := range c.Nodes() {
		node.Kill()
	}
	for i, edge := range c.Edges() {
		name := releases[i].bucket + "/k/s"
		if reply, err := wire.NewPatient(edge.URL()).Read(t.Context(), name, "-1"); err != nil || string(reply.Body) != content {
			t.Errorf("%s without nodes: %v, %v", name, reply, err)
		}
	}
}

// useIdentifiedStream creates a bucket, and in it k/s with an identity. It makes each kind of call
// about that stream at an edge, and leaves it closed, with forks and temporary producers.
func useIdentifiedStream(t *testing.T, node, edge *Node, bucket string) {
	ctx, name, client := t.Context(), bucket+"/k/s", wire.NewPatient(edge.URL())
	const success = 0 // a repeated request may get another 2xx
	expect := func(status int, body string) func(wire.Reply, error) wire.Reply {
		return func(reply wire.Reply, err error) wire.Reply {
			t.Helper()
			if err != nil || reply.Status != status && (status != success || !reply.OK()) || !strings.Contains(string(reply.Body), body) {
				t.Fatalf("%v, %v; want %d with %q", reply, err, status, body)
			}
			return reply
		}
	}
	post := func(body, producer string, seq int, fields ...wire.Field) (wire.Reply, error) {
		return client.Do(ctx, http.MethodPost, name, []byte(body), append(wire.Producer(producer, 0, seq), fields...)...)
	}
	members, identity := wire.NewPatient(node.URL()), wire.Field{Name: "Stream-Identity", Value: "doc-1"}
	expect(success, "")(members.Do(ctx, http.MethodPut, bucket, nil))
	first := expect(success, "")(members.Create(ctx, name, []byte("a"), identity))

	expect(200, "a")(client.Read(ctx, name, "-1"))
	expect(200, "")(client.Do(ctx, http.MethodHead, name, nil))
	expect(200, "")(client.Create(ctx, name, nil))
	expect(success, "")(client.Do(ctx, http.MethodPut, name+"/attrs", []byte(`{"title":"t"}`), wire.Type("application/json")))
	expect(200, `"title"`)(client.Do(ctx, http.MethodGet, name+"/attrs", nil))
	expect(200, `"k/s"`)(client.Do(ctx, http.MethodGet, bucket+"/streams", nil))

	expect(success, "")(post("b", "p", 0))
	expect(200, "b")(client.Poll(ctx, name, first.Next()))
	expect(200, "")(client.Transact(ctx, bucket+"/k", []string{"s"}, []byte("c"), nil))
	expect(412, "")(post("x", "p", 1, wire.Field{Name: "If-Match", Value: first.Header.Get("ETag")}))
	for i := range 4 { // so that the manifest has reference rows, and an entry that counts them
		fork := fmt.Sprint(bucket, "/fork", i)
		expect(success, "")(client.Create(ctx, fork, nil, wire.ForkOf(name, first.Next(), 0)...))
		expect(200, "a")(client.Read(ctx, fork, "-1"))
	}

	for i := range 6 { // the limit with --max-producers 1
		expect(success, "")(post("t", fmt.Sprint("__ds-tmp-", i), 0))
	}
	expect(429, "too many temporary producers")(post("x", "__ds-tmp-last", 0))
	expect(success, "")(post("d", "p", 1, wire.Closing()))

	expect(success, "")(members.Create(ctx, bucket+"/deleted", nil, identity))
	expect(204, "")(client.Delete(ctx, bucket+"/deleted"))
}
