package cluster

import (
	"encoding/json"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// rowsOf returns the values of the rows that a new reader of a State stream gets.
func rowsOf(t *testing.T, client wire.Patient, stream string) map[string]string {
	t.Helper()
	var messages []struct {
		Key     string
		Value   json.RawMessage
		Headers struct{ Operation string }
	}
	if err := json.Unmarshal([]byte(inSmallPages(t, client, stream)), &messages); err != nil {
		t.Fatal(err)
	}
	rows := make(map[string]string)
	for _, m := range messages {
		if rows[m.Key] = string(m.Value); m.Headers.Operation == "delete" {
			delete(rows, m.Key)
		}
	}
	return rows
}

// TestCopyOfBucketsWithSettings copies a trimmed compacted stream, a trimmed Yjs document and forks
// to another server. An earlier copy of the first has fallen behind the trim.
func TestCopyOfBucketsWithSettings(t *testing.T) {
	harness.Parallel(t)
	const root, compacted, retained = "/v1/buckets/apps/stream/", "Stream-Compacted-Offset", "Stream-Retained-Offset"
	const rows, rowsFork, log, logFork, doc = "/apps/rows", "/apps/rows-fork", "/apps/log", "/apps/log-fork", "/apps/doc"
	ctx, ok, asJSON, asBytes := t.Context(), succeeds(t), wire.Type("application/json"), wire.Type("application/octet-stream")
	source, target := harness.Start(t, harness.Config{}).URL(), harness.Start(t, harness.Config{}).URL()
	from, to := wire.NewPatient(source), wire.NewPatient(target)
	for _, client := range []wire.Patient{from, to} {
		ok(client.Do(ctx, http.MethodPut, "/apps", []byte(`{"compact_state":true,"message_offsets":true,"yjs":true}`), asJSON))
	}
	run := func(flags ...string) (string, error) {
		return harness.TryCommand(ctx, nil, append(append([]string{"stream", "copy", "--prefix"}, flags...), source+root, target+root)...)
	}
	copies := func(wantRows int, says string, flags ...string) {
		t.Helper()
		if output, err := run(flags...); err != nil || !strings.Contains(output, says) || !strings.Contains(output, "5 copied and verified") {
			t.Fatal(output, err)
		}
		for _, name := range []string{rows, rowsFork, logFork} {
			if got, want := rowsOf(t, to, name), rowsOf(t, from, name); !maps.Equal(got, want) || name == rows && len(got) != wantRows {
				t.Errorf("%s has %d rows, and its source %d: %.300v", name, len(got), len(want), got)
			}
		}
	}
	// A server's first such setting starts a pass of retention at once.
	trim := func(client wire.Patient, keep string) {
		t.Helper()
		before := ok(client.Head(ctx, rows)).Header.Get(retained)
		configureBucket(t, client, "/apps", `{"keep_bytes":`+keep+`}`)
		harness.Until(t, "the stream is trimmed", func() bool { return ok(client.Head(ctx, rows)).Header.Get(retained) != before })
	}
	deletion := func(key string) string { return `{"type":"t","key":"` + key + `","headers":{"operation":"delete"}}` }

	ok(from.Create(ctx, rows, array(updates(0, 100, 100)), asJSON))
	if output, err := run(); err != nil {
		t.Fatal(output, err)
	}
	ok(from.Append(ctx, rows, array(deletion("0099"), updates(100, 1000, 50)), asJSON))
	awaitHead(t, from, rows, compacted, "Stream-Next-Offset")
	trim(from, "5000")
	ok(from.Append(ctx, rows, array(deletion("0098"), updates(1000, 1003, 50)), asJSON))
	ok(from.Create(ctx, rowsFork, nil, atTailOf(rows), asJSON))
	ok(from.Append(ctx, rowsFork, array(deletion("0001")), asJSON))

	at := ok(from.Create(ctx, log, array(updates(0, 3, 100)), asJSON)).Next()
	ok(from.Append(ctx, log, array(updates(3, 6, 100)), asJSON))
	ok(from.Create(ctx, logFork, nil, append(wire.ForkOf(log, at, 2), asJSON)...))
	ok(from.Append(ctx, logFork, array(updates(10, 14, 100)), asJSON))

	at = ok(from.Create(ctx, doc, []byte("\x03old"), asBytes)).Next()
	ok(from.Append(ctx, doc, []byte("\x03new"), asBytes))
	ok(from.Do(ctx, http.MethodPut, root+"__ds/snapshot/doc?offset="+at, []byte("state")))
	ok(from.Do(ctx, http.MethodPut, root+"__ds/retention/doc?offset="+at, nil))

	if output, err := run(); err == nil || !strings.Contains(output, "would lack rows") || !strings.Contains(output, "4 copied and verified") {
		t.Fatal(output, err)
	}
	copies(98, "copied again", "--delete")
	if got := ok(to.Read(ctx, doc, "-1")); string(got.Body) != "\x05state\x03new" {
		t.Errorf("the document: %q", got.Body)
	}
	appends := make(map[string]int)
	var sizes []int
	for _, offset := range regexp.MustCompile(`"offset":"[^"]*"`).FindAllString(string(ok(to.Read(ctx, logFork, "-1")).Body), -1) {
		if appends[offset]++; appends[offset] == 1 {
			sizes = append(sizes, 0)
		}
		sizes[len(sizes)-1]++
	}
	if !slices.Equal(sizes, []int{3, 2, 4}) {
		t.Errorf("the appends of the fork have %v messages", sizes)
	}
	copies(98, "0 B appended")

	trim(to, "2000")
	ok(from.Append(ctx, rows, array(deletion("0097")), asJSON))
	copies(97, "begins with the source's fold")
}
