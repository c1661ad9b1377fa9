package cluster

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// servedUpdate is a message of updates, as a bucket with message_offsets serves it.
type servedUpdate struct {
	Value   struct{ N string }
	Headers struct{ Offset string }
}

func decodeUpdates(t *testing.T, text []byte) (all []servedUpdate) {
	t.Helper()
	if err := json.Unmarshal(text, &all); err != nil {
		t.Fatalf("%v: %.300s", err, text)
	}
	return all
}

// readEveryWay returns the messages from an offset to the tail of a stream in the built-in bucket,
// by the kind of request.
func readEveryWay(t *testing.T, client wire.Patient, name, from string) map[string][]servedUpdate {
	t.Helper()
	ctx, ok, got := t.Context(), succeeds(t), map[string][]servedUpdate{}
	got["GET"] = decodeUpdates(t, ok(client.Read(ctx, name, from)).Body)
	got["long-poll"] = decodeUpdates(t, ok(client.Poll(ctx, name, from)).Body)
	got["NDJSON"] = decodeUpdates(t, array(slices.Collect(strings.Lines(string(ok(client.ReadLines(ctx, name, from)).Body)))...))
	for reply, offset := (wire.Reply{}), from; !reply.UpToDate(); offset = reply.Next() {
		reply = ok(client.Read(ctx, name, offset+"&max_bytes=2000"))
		got["max_bytes"] = append(got["max_bytes"], decodeUpdates(t, reply.Body)...)
	}
	for how, query := range map[string]string{"SSE": "", "SSE with max_bytes": "&max_bytes=2000"} {
		events, err := client.Follow(ctx, name, from+query)
		if err != nil {
			t.Fatal(err)
		}
		for len(got[how]) < len(got["GET"]) {
			batch, err := events.Next()
			if err != nil {
				t.Fatal(how, err)
			}
			got[how] = append(got[how], decodeUpdates(t, batch.Data)...)
		}
		events.Close()
	}
	reports, err := client.FollowList(ctx, []wire.Wanted{{Stream: name, Offset: from}})
	if err != nil {
		t.Fatal(err)
	}
	defer reports.Close()
	for len(got["list"]) < len(got["GET"]) {
		report, err := reports.Next()
		if err != nil || report.Event == "error" {
			t.Fatal(report, err)
		}
		text, _ := json.Marshal(report.Messages)
		got["list"] = append(got["list"], decodeUpdates(t, text)...)
	}
	return got
}

// TestFoldsWithMessageOffsets reads streams that have both settings. Every offset in a message
// resumes after that message, or after its append.
func TestFoldsWithMessageOffsets(t *testing.T) {
	harness.Parallel(t)
	const rows, compacted = 20, "Stream-Compacted-Offset"
	c := Start(t, Config{Edges: 1, Args: []string{"--groups", "2"}})
	ctx, ok, asJSON := t.Context(), succeeds(t), wire.Type("application/json")
	node, edge := wire.NewPatient(c.Node(1).URL()), wire.NewPatient(c.Edges()[0].URL())
	configureBucket(t, node, "/v1", `{"compact_state":true,"message_offsets":true}`)
	ok(node.Create(ctx, "probe", array(updates(0, 1, 1)), asJSON))
	for _, client := range []wire.Patient{node, edge} {
		harness.Until(t, "the settings have arrived", func() bool { return strings.Contains(string(ok(client.Read(ctx, "probe", "-1")).Body), "offset") })
	}

	// The fork diverges shortly before its tail, at a position that is inside a message of its
	// fold.
	ok(node.Create(ctx, "source", array(updates(0, 197, rows)), asJSON))
	ok(node.Create(ctx, "fork", array(updates(197, 200, rows), `{"other":1}`), atTailOf("source"), asJSON))
	ok(node.Create(ctx, "plain", array(updates(0, 200, rows)), asJSON))
	for _, name := range []string{"plain", "fork"} {
		awaitHead(t, node, name, compacted, "Stream-Next-Offset")
		ends := []string{ok(edge.Append(ctx, name, array(updates(200, 208, rows)), asJSON)).Next(), ok(node.Append(ctx, name, array(updates(208, 210, rows)), asJSON)).Next()}
		all := decodeUpdates(t, ok(node.Read(ctx, name, "-1")).Body)
		written := slices.DeleteFunc(slices.Clone(all), func(m servedUpdate) bool { return m.Value.N == "" })
		want := decodeUpdates(t, array(updates(200-rows, 210, rows)))
		if !slices.EqualFunc(written, want, func(a, b servedUpdate) bool { return a.Value == b.Value }) ||
			written[rows].Headers.Offset != ends[0] || written[rows+8].Headers.Offset != ends[1] {
			t.Fatalf("%s: %v, and the appends end at %s", name, all, ends)
		}
		resumes := map[string][]servedUpdate{"-1": all}
		for i, m := range all {
			if offset := m.Headers.Offset; offset != "" && offset != ends[1] {
				resumes[offset] = all[i+1:]
			}
		}
		if len(resumes) != 1+rows+1 {
			t.Errorf("%s: the messages of the fold share offsets: %v", name, all)
		}
		for from, want := range resumes {
			for _, client := range []wire.Patient{node, edge} {
				for how, got := range readEveryWay(t, client, name, from) {
					if !slices.Equal(got, want) {
						t.Fatalf("%s from %s by %s: %v, want %v", name, from, how, got, want)
					}
				}
			}
		}

		inside := all[0].Headers.Offset
		if reply, err := node.Create(ctx, name+"-early", nil, append(wire.ForkOf(name, inside, 0), asJSON)...); err != nil || reply.Status != http.StatusBadRequest {
			t.Errorf("a fork inside the fold of %s: %v, %v", name, reply, err)
		}
		ok(node.Append(ctx, name, array(updates(210, 300, rows)), asJSON))
		awaitHead(t, edge, name, compacted, "Stream-Next-Offset")
		if reply, err := edge.Read(ctx, name, inside); err != nil || reply.Status != http.StatusGone {
			t.Errorf("inside the previous fold of %s: %v, %v", name, reply, err)
		}
	}
}
