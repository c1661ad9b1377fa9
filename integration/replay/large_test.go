package replay

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"
)

// BenchmarkLarge replays streams of incompressible bytes at a node: alone, after others have given
// up, and many at once.
func BenchmarkLarge(b *testing.B) {
	const size, crowd, eachSize, appendSize = 200_000_000, 16, 24_000_000, 4_000_000
	r := newRig(b)
	w := newWriter(b, r.node.URL())
	write := func(name string, size int) reader {
		for range size / appendSize {
			w.binary(name, w.noise(appendSize))
		}
		return page(name, w.messages[name])
	}
	large := write("large", size)
	var others []reader
	for i := range crowd {
		others = append(others, write(fmt.Sprint("other-", i), eachSize))
	}
	r.flush()
	r.evict()
	measure := func(run string, slowdown float64, read reader, size float64) {
		c := r.measure(slowdown, r.node.URL(), read)
		c.record(b, run, "node", figure{"rate", size / 1e6 / c.elapsed.Seconds(), "MB/s"}, figure{"fetched / read", float64(c.bytes) / size, ""})
		if float64(c.bytes) < 0.99*size { // an abandoned read may have cached a few blocks
			b.Errorf("%s fetched only %d bytes", run, c.bytes)
		}
		r.chill()
	}
	for round := range 3 {
		measure(fmt.Sprint("large.", round), 1, large, size)
	}
	measure("large-slowed", 4, large, size)
	measure("crowd", 2, together(others...), crowd*eachSize)
	for i := range 8 {
		r.measure(1, r.node.URL(), abandon(fmt.Sprint("other-", i)))
	}
	measure("abandoned", 1, large, size)
}

// abandon reads the start of a stream, and leaves when the server has had time to read ahead.
func abandon(name string) reader {
	return func(ctx context.Context, url string) error {
		return get(ctx, url, name, func(response *http.Response) error {
			_, err := io.CopyN(io.Discard, response.Body, 100_000)
			time.Sleep(300 * time.Millisecond)
			return err
		})
	}
}
