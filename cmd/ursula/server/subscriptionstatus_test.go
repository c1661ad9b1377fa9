package server

import (
	"fmt"
	"strings"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/integration/lib/wire"
)

// TestAWakeStreamIsReplacedOnAnotherNode checks the status, the metric and the wake event through a
// cluster, where errors and reports cross the network.
func TestAWakeStreamIsReplacedOnAnotherNode(t *testing.T) {
	t.Parallel()
	nodes := run(t, trio(t, func() config.Config { return plain(t) })...)
	client, asJSON := clientOf(nodes[0]), wire.Type("application/json")
	must := func(r wire.Reply, err error) {
		t.Helper()
		if err != nil || !r.OK() {
			t.Fatalf("%v, %v", r, err)
		}
	}
	expect := func(path, text string, failed int64) {
		t.Helper()
		await(t, func() (bool, string) {
			_, body := exchange(t, nodes[1].request(t, "GET", nodes[1].url+path, ""), "", false)
			var count int64
			for _, n := range nodes {
				snapshot, _ := n.snapshot()
				count += snapshot.Subscriptions.Failed
			}
			return strings.Contains(body, text) && count == failed, fmt.Sprintf("%s has %s, want %s; %d have failed, want %d", path, body, text, count, failed)
		})
	}
	const sub = "__ds/subscriptions/s"
	must(client.Create(t.Context(), "wakes", nil, asJSON))
	must(client.Create(t.Context(), sub, []byte(`{"type":"pull-wake","pattern":"jobs/*","wake_stream":"wakes"}`), asJSON))
	must(client.Create(t.Context(), "jobs/1", []byte("x")))
	expect("wakes", `"stream":"jobs/1"`, 0)
	must(client.Delete(t.Context(), "wakes"))
	expect(sub, `"status":"failed","failure":{"code":"wake_stream_missing"`, 1)
	must(client.Create(t.Context(), "wakes", nil))
	expect("__ds/subscriptions", `"status":"failed","failure":{"code":"wake_stream_not_json"`, 1)
	must(client.Delete(t.Context(), "wakes"))
	must(client.Create(t.Context(), "wakes", nil, asJSON))
	expect("wakes", `"stream":"jobs/1"`, 0)
	expect(sub, `"status":"active","backlog"`, 0)
}
