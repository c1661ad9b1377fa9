package replay

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// The numbers of flushes during which chats are written. Compaction would begin at 12 objects.
const (
	turns     = 11
	longTurns = 48
)

// reopening is a read of a stream that is spread over objects.
type reopening struct {
	run     string
	targets []string
	objects int // the fewest that it must read, or else something was cached or compacted
	read    reader
}

// writeChats writes a turn of each chat in each flush. Objects are in the order of names, so the
// numbered streams put more than a block between the chats, and between them and an object's end.
func writeChats(r *rig, w *writer) []reopening {
	var fork string
	for turn := range longTurns {
		for i := range 10 {
			w.binary(fmt.Sprint(i), w.noise(150_000))
		}
		w.json("1-long", w.tokens(40_000))
		if turn < turns {
			w.json("2-short", w.tokens(4000))
			w.json("3-chat", w.tokens(40_000))
			ofJSON, ofBinary := w.json("4-json", w.tokens(2000)), w.binary("5-binary", w.noise(2000))
			if turn == 0 {
				w.snapshot("4-json", ofJSON, w.noise(100_000))
				w.snapshot("5-binary", ofBinary, w.noise(100_000))
			}
			source := fork
			fork = fmt.Sprint("6-fork-", turn)
			var fields []wire.Field
			if source != "" {
				fields = append(fields, wire.Field{Name: "Stream-Forked-From", Value: wire.Path(source)})
			}
			w.json(fork, w.tokens(4000), fields...)
			w.messages[fork] = slices.Concat(w.messages[source], w.messages[fork])
		}
		r.flush()
	}
	short := w.messages["2-short"]
	// This is as much as the function may return through a load balancer.
	const limit = "?offset=-1&max_bytes=700000"
	node, edge, function := []string{"node"}, []string{"node", "edge"}, []string{"node", "edge", "function"}
	return []reopening{
		{"page", function, turns, page("3-chat"+limit, w.messages["3-chat"])},
		{"forks", function, turns, page(fork+limit, w.messages[fork])},
		{"sse", edge, turns, events("3-chat", w.messages["3-chat"])},
		{"sse-long", edge, longTurns, events("1-long", w.messages["1-long"])},
		{"records", edge, 5, page("2-short?tail_records=200", short[len(short)-200:])},
		{"bootstrap-json", node, turns - 1, bootstrap("4-json", w.messages["4-json"])},
		{"bootstrap-binary", node, turns - 1, bootstrap("5-binary", w.messages["5-binary"])},
	}
}

// BenchmarkChat counts the waves of reopening streams. Each read has processes with empty caches.
func BenchmarkChat(b *testing.B) {
	r := newRig(b)
	w := newWriter(b, r.node.URL())
	reads := writeChats(r, w)
	r.evict()
	at := func(target string) []reopening {
		return slices.DeleteFunc(slices.Clone(reads), func(read reopening) bool { return !selected(target) || !slices.Contains(read.targets, target) })
	}
	measure := func(target, url string, read reopening) {
		slowdown := 4.0
		if target == "function" {
			slowdown = 2 // it would give up on a slower store, and ask the node
		}
		c := r.measure(slowdown, url, read.read)
		c.record(b, read.run, target)
		if c.objects < read.objects {
			b.Errorf("%s at the %s read %d objects, want at least %d", read.run, target, c.objects, read.objects)
		}
	}
	for _, read := range at("node") {
		measure("node", r.chill(), read)
	}
	r.chill()
	var edges []*harness.Server
	for range at("edge") {
		edges = append(edges, r.startEdge())
	}
	if len(edges) > 0 {
		edge := r.startEdge()
		time.Sleep(time.Until(r.trusted))
		w.json("7-new", w.tokens(100)) // only now, so that no flush has it
		measure("edge", edge.URL(), reopening{run: "first-token", read: events("7-new", w.messages["7-new"])})
		edge.Kill()
	}
	for _, read := range at("function") {
		r.chill()
		url, stop := r.startFunction()
		measure("function", url, read)
		stop()
	}
	for i, read := range at("edge") {
		r.chill()
		time.Sleep(time.Until(r.trusted))
		measure("edge", edges[i].URL(), read)
		edges[i].Kill()
	}
}
