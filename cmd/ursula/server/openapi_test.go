package server

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

const inText, inJSON = "text/plain", "application/json"

func at(path string) map[string]string { return map[string]string{"path": path} }

// TestTheServerIsAsDescribed sends requests of each operation in docs/openapi.yaml, and gets each
// response that is described there.
func TestTheServerIsAsDescribed(t *testing.T) {
	d := describe(t)
	d.buckets()
	for _, d.bucket = range []string{"", "docs"} {
		d.streams()
		d.reads()
		d.attributes()
		d.conditions()
		d.snapshots()
		d.awareness()
	}
	d.transactions()
	d.records()
	d.bucket = ""
	d.subscriptions()
	d.root()
	d.send("describeServer", request{}, 200)
	d.requireAll()
}

// root repeats the requests below /v1/stream/ at the root of a bucket.
func (d *described) root() {
	d.t.Helper()
	d.send("createBucket", request{path: map[string]string{"bucket": "whole"}}, 201)
	d.bucket, d.atRoot = "whole", true
	d.streams()
	d.reads()
	d.attributes()
	d.conditions()
	d.snapshots()
	d.subscriptions()
}

func (d *described) buckets() {
	d.t.Helper()
	docs, none := request{path: map[string]string{"bucket": "docs"}}, request{path: map[string]string{"bucket": "none"}}
	d.send("createBucket", docs, 201)
	d.send("createBucket", docs, 409)
	d.send("createBucket", request{path: map[string]string{"bucket": "admin"}}, 400)
	for bucket, status := range map[string]int{"docs": 200, "none": 404, "admin": 400} {
		patch := `{"max_streams":100,"public_read":null}`
		d.send("configureBucket", request{path: map[string]string{"bucket": bucket}, kind: "application/merge-patch+json", body: patch}, status)
	}
	d.send("configureBuiltInBucket", request{kind: "application/merge-patch+json", body: `{"max_streams":1000}`}, 200)
	d.send("describeBuiltInBucket", request{}, 200)
	d.send("describeBucket", docs, 200)
	d.send("describeBucket", none, 404)
	only := request{path: map[string]string{"bucket": "docs", "path": "only"}, kind: inText}
	d.send("createStreamInBucket", only, 201)
	d.send("listStreamsInBucket", docs, 200)
	missing := request{query: map[string]string{"live": "sse"}, kind: inJSON, body: `{"streams":[{"stream_id":"none"}]}`}
	d.send("followStreams", missing, 200)
	missing.path = docs.path
	d.send("followStreamsInBucket", missing, 200)
	d.send("listBuckets", request{}, 200)
	d.send("listStreams", request{query: map[string]string{"prefix": "a", "limit": "10"}}, 200)
	d.send("deleteBucket", docs, 409)
	d.send("deleteStreamInBucket", only, 204)
	d.send("deleteBucket", docs, 204)
	d.send("deleteBucket", none, 404)
	d.send("createBucket", docs, 201)
}

func (d *described) awareness() {
	d.t.Helper()
	channel := request{path: at("cursors"), query: map[string]string{"awareness": "pointer"}}
	d.send("readStream", channel, 404)
	d.send("createStream", request{path: at("cursors"), kind: inText}, 201)
	if head, _ := d.send("createStream", channel, 201); !strings.HasSuffix(head.Get("Location"), "/cursors?awareness=pointer") {
		d.t.Errorf("the channel is at %q", head.Get("Location"))
	}
	d.send("appendToStream", request{path: channel.path, query: channel.query, kind: inText, body: "here"}, 204)
	d.send("readStream", channel, 200)
	d.send("describeStream", channel, 200)
	d.send("deleteStream", channel, 204)
	d.send("deleteStream", channel, 404)
}

// transactions appends to streams of an affinity key.
func (d *described) transactions() {
	d.t.Helper()
	d.send("createStream", request{path: at("run/a"), kind: inText}, 201)
	d.send("createStream", request{path: at("run/b"), kind: inText, header: map[string]string{"Stream-Closed": "true"}}, 201)
	for second, status := range map[string]int{"a": 200, "b": 409, "nothing": 404, "/": 400} {
		body := `{"operations":[{"stream":"a","content_type":"text/plain","payload_base64":"YQ=="},` +
			`{"stream":"` + second + `","content_type":"text/plain","payload_base64":"YQ=="}]}`
		d.send("appendTogether", request{path: map[string]string{"bucket": "docs", "affinity": "run"}, kind: inJSON, body: body}, status)
	}
}

// records publishes and cuts at numbers of messages.
func (d *described) records() {
	d.t.Helper()
	d.send("createStream", request{path: at("counted"), kind: inJSON, body: `[1,2,3]`}, 201)
	two := request{path: at("counted"), query: map[string]string{"record": "2"}, kind: inJSON, body: `"1, 2"`}
	d.send("publishSnapshotAtRecord", two, 204)
	d.send("trimStreamAtRecord", two, 204)
}

// folder is the path under which streams are.
func (d *described) folder() string {
	if d.bucket == "" {
		return "/v1/stream/"
	}
	if d.atRoot {
		return "/v1/buckets/" + d.bucket + "/stream/"
	}
	return "/" + d.bucket + "/"
}

func (d *described) streams() {
	d.t.Helper()
	a := request{path: at("a"), kind: inText, body: "one"}
	d.send("createStream", a, 201)
	d.send("createStream", a, 200)
	d.send("createStream", request{path: at("a"), kind: inJSON}, 409)
	d.send("createStream", request{path: at("fork"), header: map[string]string{"Stream-Forked-From": "nothing"}}, 404)
	d.send("createStream", request{path: at("fork"), header: map[string]string{"Stream-Forked-From": d.folder() + "a"}}, 201)
	d.send("createStream", request{path: at("messages"), kind: inJSON, body: `[{"n":1},2]`}, 201)

	two := request{path: at("messages"), kind: inJSON, body: "\x00\x00\x00\x011\x00\x00\x00\x012"}
	d.send("appendBatch", two, 200)
	d.send("appendBatch", request{path: at("messages"), kind: inJSON, body: "no frame"}, 400)
	d.send("appendToStream", request{path: at("messages"), kind: inJSON, body: "3", header: map[string]string{"Stream-Record-Match": "0"}}, 412)
	d.send("appendToStream", a, 204)
	d.send("appendToStream", request{path: at("a"), kind: inText}, 400)
	d.send("appendToStream", request{path: at("nothing"), kind: inText, body: "one"}, 404)
	d.send("appendToStream", request{path: at("a"), kind: inJSON, body: "1"}, 409)
	producer := func(epoch, seq string) request {
		return request{path: at("a"), kind: inText, body: "two",
			header: map[string]string{"Producer-Id": "p", "Producer-Epoch": epoch, "Producer-Seq": seq}}
	}
	d.send("createStream", producer("1", "0"), 200)
	d.send("appendToStream", producer("1", "0"), 200)
	d.send("appendToStream", producer("1", "0"), 204)
	d.send("appendToStream", producer("1", "5"), 409)
	d.send("appendToStream", producer("0", "1"), 403)
	first := producer("0", "0")
	first.path = at("produced")
	d.send("createStream", first, 201)
	d.send("appendToStream", request{path: at("fork"), header: map[string]string{"Stream-Closed": "true"}}, 204)
	d.send("appendToStream", request{path: at("fork"), kind: inText, body: "late"}, 409)
	d.send("describeStream", request{path: at("fork")}, 200)
	d.send("describeStream", request{path: at("nothing")}, 404)
}

func (d *described) reads() {
	d.t.Helper()
	d.send("readStream", request{path: at("messages")}, 200)
	d.send("readStream", request{path: at("messages"), query: map[string]string{"tail_records": "1", "record_view": "envelope"}}, 200)
	head, _ := d.send("readStream", request{path: at("a"), query: map[string]string{"max_bytes": "3"}}, 200)
	next := head.Get("Stream-Next-Offset")
	d.send("readStream", request{path: at("a"), query: map[string]string{"offset": next, "live": "long-poll"}}, 200)
	d.send("readStream", request{path: at("fork"), query: map[string]string{"offset": "-1", "live": "sse"}}, 200)
	d.send("readStream", request{path: at("fork"), query: map[string]string{"offset": "now", "live": "long-poll"}}, 204)
	d.send("readStream", request{path: at("a"), query: map[string]string{"offset": "0000000000009999" + next[16:]}}, 400)
	head, _ = d.send("readStream", request{path: at("a")}, 200)
	d.send("readStream", request{path: at("a"), header: map[string]string{"If-None-Match": head.Get("Etag")}}, 304)
	d.send("readStream", request{path: at("nothing")}, 404)

	d.send("deleteStream", request{path: at("messages")}, 204)
	d.send("deleteStream", request{path: at("messages")}, 404)
	head, _ = d.send("createStream", request{path: at("again"), kind: inText, body: "old"}, 201)
	d.send("deleteStream", request{path: at("again")}, 204)
	d.send("createStream", request{path: at("again"), kind: inText, body: "new"}, 201)
	d.send("readStream", request{path: at("again"), query: map[string]string{"offset": head.Get("Stream-Next-Offset")}}, 410)
}

func (d *described) snapshots() {
	d.t.Helper()
	head, _ := d.send("createStream", request{path: at("doc"), kind: inJSON, body: `["old"]`}, 201)
	next := map[string]string{"offset": head.Get("Stream-Next-Offset")}
	state := request{path: at("doc"), query: next, kind: inJSON, body: `"state"`}
	within := request{path: at("doc"), query: map[string]string{"offset": "0000000000000001" + next["offset"][16:]}, kind: inJSON, body: `"state"`}
	d.send("publishSnapshot", within, 400)
	d.send("readSnapshot", request{path: at("doc"), query: next}, 404)
	d.send("readSnapshot", request{path: at("doc")}, 404)
	d.send("trimStream", request{path: at("doc"), query: next}, 409)
	d.send("publishSnapshot", state, 204)
	d.send("readSnapshot", request{path: at("doc"), query: next}, 200)
	d.send("readSnapshot", request{path: at("doc")}, 307)
	d.send("readStream", request{path: at("doc"), query: map[string]string{"offset": "snapshot"}}, 307)
	d.send("readStream", request{path: at("doc"), query: map[string]string{"offset": next["offset"] + "_snapshot", "live": "false"}}, 200)
	d.send("deleteSnapshot", request{path: at("doc"), query: next}, 409)
	d.send("trimStream", request{path: at("doc"), query: next}, 204)
	if _, all := d.send("bootstrapStream", request{path: at("doc")}, 200); !bytes.Contains(all, []byte(`"state"`)) {
		d.t.Errorf("a client begins with %s", all)
	}
	state.body = `"another state"`
	d.send("publishSnapshot", state, 409)
	d.send("publishSnapshot", within, 410)
	state.path = at("nothing")
	d.send("publishSnapshot", state, 404)
	d.send("deleteSnapshot", request{path: at("nothing"), query: next}, 404)
	d.send("trimStream", request{path: at("nothing"), query: next}, 404)
	d.send("bootstrapStream", request{path: at("nothing")}, 404)
}

func (d *described) attributes() {
	d.t.Helper()
	d.send("createStream", request{path: at("chat"), kind: inText, header: map[string]string{"Stream-Attrs": `{"title":"Support"}`}}, 201)
	if _, got := d.send("readAttributes", request{path: at("chat")}, 200); string(got) != `{"title":"Support"}` {
		d.t.Errorf("the attributes are %s", got)
	}
	d.send("replaceAttributes", request{path: at("chat"), kind: inJSON, body: `{"metadata":{"customer":7}}`}, 204)
	long := fmt.Sprintf(`{"title":%q}`, strings.Repeat("long", 5000))
	d.send("replaceAttributes", request{path: at("chat"), kind: inJSON, body: long}, 400)
	d.send("replaceAttributes", request{path: at("nothing"), kind: inJSON, body: `{}`}, 404)
	d.send("readAttributes", request{path: at("nothing")}, 404)
}

func (d *described) subscriptions() {
	d.t.Helper()
	s, none := map[string]string{"id": "s"}, map[string]string{"id": "none"}
	subscribe := request{path: s, kind: inJSON, body: `{"type":"pull-wake","streams":["work"],"wake_stream":"wakes"}`}
	d.send("createStream", request{path: at("wakes"), kind: inJSON}, 201)
	d.send("createStream", request{path: at("work"), kind: inText}, 201)
	d.send("createSubscription", subscribe, 201)
	d.send("createSubscription", subscribe, 200)
	d.send("createSubscription", request{path: s, kind: inJSON, body: `{"type":"pull-wake","pattern":"x/*","wake_stream":"wakes"}`}, 409)
	d.send("describeSubscription", request{path: s}, 200)
	d.send("listSubscriptions", request{query: map[string]string{"prefix": "s", "limit": "10"}}, 200)
	d.send("describeSubscription", request{path: none}, 404)
	more := request{path: s, kind: inJSON, body: `{"streams":["a"]}`}
	d.send("addSubscribedStreams", more, 204)
	more.path = none
	d.send("addSubscribedStreams", more, 404)
	d.send("removeSubscribedStream", request{path: map[string]string{"id": "s", "path": "a"}}, 204)

	claim := request{path: s, kind: inJSON, body: `{"worker":"w"}`}
	d.send("claimWake", claim, 409)
	head, _ := d.send("appendToStream", request{path: at("work"), kind: inText, body: "task"}, 204)
	d.send("readStream", request{path: at("wakes"), query: map[string]string{"offset": "-1", "live": "long-poll"}}, 200)
	_, body := d.send("claimWake", claim, 200)
	work := d.lease(body)
	report := work.report("s", head.Get("Stream-Next-Offset"))
	d.send("acknowledgeWake", report, 200)
	d.send("releaseWake", report, 204)
	d.send("acknowledgeWake", report, 409)
	report.header = nil
	for _, id := range []string{"acknowledgeWake", "releaseWake", "acknowledgeWebhook"} {
		d.send(id, report, 401)
	}
	d.send("deleteSubscription", request{path: s}, 204)
	d.webhook(head.Get("Stream-Next-Offset"))
	_, keys := d.send("readWebhookKeys", request{}, 200)
	if !bytes.Contains(keys, []byte(`"kty"`)) {
		d.t.Errorf("the key set is %s", keys)
	}
}

// webhook has the server call, and reports back.
func (d *described) webhook(tail string) {
	d.t.Helper()
	calls := make(chan []byte, 1)
	worker := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		calls <- body
	}))
	defer worker.Close()
	d.send("createSubscription", request{path: map[string]string{"id": "hook"}, kind: inJSON,
		body: fmt.Sprintf(`{"type":"webhook","streams":["work"],"webhook":{"url":%q}}`, worker.URL)}, 201)
	d.send("appendToStream", request{path: at("work"), kind: inText, body: "more"}, 204)
	work := d.lease(<-calls)
	d.send("acknowledgeWebhook", work.report("hook", tail), 200)
}

// lease is what a claim or a webhook gives to a worker.
type lease struct {
	WakeID        string `json:"wake_id"`
	Generation    int    `json:"generation"`
	Token         string `json:"token"`
	CallbackToken string `json:"callback_token"`
}

func (d *described) lease(body []byte) (l lease) {
	d.t.Helper()
	if err := json.Unmarshal(body, &l); err != nil {
		d.t.Fatalf("%v in %s", err, body)
	}
	return l
}

// report says that the stream is worked off up to an offset.
func (l lease) report(id, offset string) request {
	return request{
		path: map[string]string{"id": id}, kind: inJSON,
		header: map[string]string{"Authorization": "Bearer " + cmp.Or(l.Token, l.CallbackToken)},
		body: fmt.Sprintf(`{"wake_id":%q,"generation":%d,"acks":[{"stream":"work","offset":%q}]}`,
			l.WakeID, l.Generation, offset),
	}
}
