package earlier

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/wire"
)

// forever is how long streams live that expire.
const forever = 200 * 365 * 24 * time.Hour

var jsonType = wire.Type("application/json")

// names are the streams that fill writes, below a folder.
func names() []string {
	return append([]string{"text", "binary", "json", "large", "closed", "ended", "produced", "sliding", "dated",
		"short", "deleted", "again", "fork", "deepfork", "source", "heir", "noted", "cut", "copied", "conditional",
		"created/produced", siblingSource}, siblingNames()...)
}

// writer writes to a server and ends the test at the first refusal.
type writer struct {
	t      *testing.T
	client *wire.Client
	folder string
}

func (w writer) create(name, body string, fields ...wire.Field) wire.Reply {
	w.t.Helper()
	return w.must(w.client.Create(w.t.Context(), w.folder+name, []byte(body), fields...))
}

func (w writer) append(name, body string, fields ...wire.Field) wire.Reply {
	w.t.Helper()
	return w.must(w.client.Append(w.t.Context(), w.folder+name, []byte(body), fields...))
}

func (w writer) must(reply wire.Reply, err error) wire.Reply {
	w.t.Helper()
	if err != nil || !reply.OK() {
		w.t.Fatalf("%v, %v", reply, err)
	}
	return reply
}

// fill writes a stream of every kind to the server at a URL.
func (w writer) fill(url string) {
	w.t.Helper()
	w.fillCore()
	w.create("noted", "", jsonType, wire.Field{Name: "Stream-Attrs", Value: `{"title":"kept"}`})
	w.cut()
	w.copy()
	w.append("conditional", "if it is empty", wire.Field{Name: "If-Match", Value: w.create("conditional", "").Header.Get("ETag")})
	w.fillFeatures()
	w.createAsProducer()
	w.siblings()
	for _, c := range w.copies() {
		c.run(w.t, url)
	}
}

// createAsProducer writes the stream "produced" again, with one PUT. From release 0.9 on, that
// records the producer.
func (w writer) createAsProducer() {
	w.t.Helper()
	w.create("created/produced", "012", wire.Field{Name: "Producer-Id", Value: "worker"},
		wire.Field{Name: "Producer-Epoch", Value: "2"}, wire.Field{Name: "Producer-Seq-Range", Value: "0-2"})
}

// copy writes a fork of a stream in another bucket, and deletes that stream.
func (w writer) copy() {
	w.t.Helper()
	bucket := "/" + strings.TrimSuffix(w.folder, "/")
	w.must(w.client.Create(w.t.Context(), bucket, nil))
	at := w.must(w.client.Create(w.t.Context(), bucket+"/original", []byte("from another bucket"))).Next()
	w.create("copied", ", and more", wire.ForkOf(bucket+"/original", at, 0)...)
	w.must(w.client.Delete(w.t.Context(), bucket+"/original"))
}

// fillCore writes the kinds that the first release had.
func (w writer) fillCore() {
	w.t.Helper()
	text := wire.Type("text/plain")
	w.create("text", "Hello, ", text)
	w.append("text", "stream!", text)
	w.create("binary", "\x00\xff\x01")
	w.create("json", `[{"n":1},{"n":2}]`, jsonType)
	w.append("json", `{"n":3}`, jsonType)
	w.create("large", "")
	for i := range 8 {
		w.append("large", string(bytes.Repeat(fmt.Appendf(nil, "line %d\n", i), 2000)))
	}
	w.create("closed", "all of it", wire.Closing())
	w.create("ended", "first", text)
	w.append("ended", ", last", text, wire.Closing())
	w.create("produced", "")
	for seq := range 3 {
		w.append("produced", fmt.Sprint(seq), wire.Producer("worker", 2, seq)...)
	}
	w.create("sliding", "kept while it is read", wire.TTL(forever))
	w.create("dated", "kept until then", wire.Field{Name: "Stream-Expires-At", Value: time.Now().Add(forever).UTC().Format(time.RFC3339)})
	w.create("short", "gone soon", wire.TTL(time.Second))
	w.forks()
	w.subscribe()
}

// cut writes a stream that begins with a snapshot.
func (w writer) cut() {
	w.t.Helper()
	at := "?offset=" + w.create("cut", `["deleted"]`, jsonType).Next()
	w.append("cut", `"kept"`, jsonType)
	w.must(w.client.Create(w.t.Context(), "__ds/snapshot/"+w.folder+"cut"+at, []byte(`"what was deleted"`), jsonType))
	w.must(w.client.Create(w.t.Context(), "__ds/retention/"+w.folder+"cut"+at, nil))
}

// forks writes streams that others read, and deletes some.
func (w writer) forks() {
	w.t.Helper()
	w.create("deleted", "nothing stays")
	w.must(w.client.Delete(w.t.Context(), w.folder+"deleted"))
	w.create("again", "the first of this name")
	w.must(w.client.Delete(w.t.Context(), w.folder+"again"))
	w.create("again", "the second")
	at := w.create("source", "common ").Next()
	w.append("source", "and its own")
	w.create("fork", "and other words", wire.ForkOf(w.folder+"source", at, 0)...)
	w.create("deepfork", "!", wire.ForkOf(w.folder+"fork", at, 3)...)
	at = w.create("heir-of", "what a deleted stream had").Next()
	w.create("heir", ", and more", wire.ForkOf(w.folder+"heir-of", at, 0)...)
	w.must(w.client.Delete(w.t.Context(), w.folder+"heir-of"))
}

// subscribe makes a subscription with a wake that nobody has claimed.
func (w writer) subscribe() {
	w.t.Helper()
	w.create("wakes", "", jsonType)
	w.must(w.client.Create(w.t.Context(), w.subscription(),
		fmt.Appendf(nil, `{"type":"pull-wake","pattern":"%swork/*","wake_stream":"%swakes"}`, w.folder, w.folder), jsonType))
	w.create("work/1", "to do")
}

const subscriptions = "__ds/subscriptions/"

func (w writer) subscription() string { return subscriptions + strings.TrimSuffix(w.folder, "/") }
