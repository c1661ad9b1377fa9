package replay

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/lib/harness"
)

// BenchmarkBootstrap compares the CPU time of a hot bootstrap, of a snapshot of 64 KiB and 100
// messages of 1 KiB, with that of a GET of a stream that has these bytes as messages.
func BenchmarkBootstrap(b *testing.B) {
	node := harness.Start(b, harness.Config{})
	w := newWriter(b, node.URL())
	text := func(size int) []byte { return fmt.Appendf(nil, `"%x"`, w.noise(size/2-1)) }
	for _, kind := range []string{"json", "binary"} {
		add := w.binary
		if kind == "json" {
			add = func(name string, message []byte) string { return w.json(name, [][]byte{message}) }
		}
		document, plain, snapshot := kind+"-document", kind+"-plain", text(64<<10)
		w.snapshot(document, add(document, text(4)), snapshot)
		add(plain, snapshot)
		for range 100 {
			message := text(1 << 10)
			add(document, message)
			add(plain, message)
		}
		for round := range 5 {
			run := fmt.Sprintf("hot-%s.%d", kind, round)
			record(b, run, "bootstrap", cpuTime(b, node, bootstrap(document, w.messages[document])))
			record(b, run, "plain", cpuTime(b, node, page(plain, w.messages[plain])))
		}
	}
}

// cpuTime returns a node's CPU time for a read, while two clients repeat it for half a second.
func cpuTime(b *testing.B, node *harness.Server, read reader) figure {
	const metric = "process_cpu_seconds_total"
	var count atomic.Int64
	before, end := node.Metric(metric), time.Now().Add(time.Second/2)
	repeat := func(ctx context.Context, url string) (err error) {
		for ; err == nil && time.Now().Before(end); count.Add(1) {
			err = read(ctx, url)
		}
		return err
	}
	check(b, together(repeat, repeat)(b.Context(), node.URL()))
	return figure{"server CPU", (node.Metric(metric) - before) * 1e6 / float64(count.Load()), "us/op"}
}
