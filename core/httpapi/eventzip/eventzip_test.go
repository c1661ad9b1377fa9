package eventzip

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/klauspost/compress/flate"

	"ursula/core/httpapi/sse"
	"ursula/core/stream"
)

// client decodes a body with the standard library, which fails if it needs a byte that was not sent
// yet.
type client struct {
	body Body
	wire bytes.Buffer
	text *gzip.Reader
}

func (c *client) receive(t *testing.T, zipped, want []byte) {
	t.Helper()
	c.wire.Write(zipped)
	var err error
	if c.text == nil {
		if c.text, err = gzip.NewReader(&c.wire); err != nil {
			t.Fatal(err)
		}
	}
	got := make([]byte, len(want))
	// Unlike io.ReadFull, this sees an error that comes with the last bytes.
	for n := 0; n < len(got); {
		read, err := c.text.Read(got[n:])
		if n += read; err != nil {
			t.Fatalf("after %d of %d bytes: %v", n, len(want), err)
		}
	}
	if !bytes.Equal(got, want) {
		t.Fatalf("got %.200q, want %.200q", got, want)
	}
}

func (c *client) end(t *testing.T) {
	t.Helper()
	c.receive(t, c.body.End(), nil)
	if rest, err := io.ReadAll(c.text); err != nil || len(rest) > 0 {
		t.Fatalf("at the end: %q, %v", rest, err)
	}
}

// FuzzBodies sends events of all sizes to three clients, each of which misses some.
func FuzzBodies(f *testing.F) {
	all := make([]byte, 256)
	for i := range all {
		all[i] = byte(i)
	}
	for seed := range uint64(8) {
		f.Add(all, seed)
		f.Add([]byte("a"), seed)
		f.Add(bytes.Join(tokenEvents(20, 1), nil), seed)
	}
	f.Fuzz(func(t *testing.T, text []byte, seed uint64) {
		if len(text) == 0 {
			return
		}
		random := rand.New(rand.NewPCG(seed, 0))
		var c Compressor
		clients := []*client{{body: c.NewBody()}, {body: c.NewBody()}, {body: c.NewBody()}}
		for range random.IntN(40) {
			sizes := []int{random.IntN(8), random.IntN(600), random.IntN(600), maxHistory, maxSmall, maxSmall + 1, random.IntN(40_000)}
			size := sizes[random.IntN(len(sizes))]
			var event []byte
			for len(event) < size {
				from := text[random.IntN(len(text)):]
				event = append(event, from[:min(len(from), size-len(event), 1+random.IntN(300))]...)
			}
			for _, to := range clients {
				if random.IntN(5) > 0 {
					scratch := bytes.Clone(event)
					to.receive(t, to.body.Encode(scratch), event)
					clear(scratch)
				}
			}
		}
		for _, to := range clients {
			to.end(t)
		}
	})
}

func TestEveryLengthAndDistance(t *testing.T) {
	var c Compressor
	to := client{body: c.NewBody()}
	noise := make([]byte, maxHistory+maxSmall)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // never fails
	for distance := 1; distance <= len(noise)-maxMatch-1; distance++ {
		text := bytes.Clone(noise[:distance])
		for i := range minMatch + distance%(maxMatch-minMatch+2) {
			text = append(text, text[i])
		}
		cut := max(0, len(text)-maxSmall)
		to.receive(t, to.body.Encode(text[:cut]), text[:cut])
		to.receive(t, to.body.Encode(text[cut:]), text[cut:])
	}
	to.end(t)
}

// tokenEvents returns the SSE events of n appends, each with some tokens of a model's answer.
func tokenEvents(n, tokens int) [][]byte {
	words := strings.Fields(`When a reader reconnects it sends the last offset that it saw , and the server continues from there .
		Nothing is lost while the network is down because every token was stored before anybody received it`)
	random := rand.New(rand.NewPCG(1, 2))
	next := stream.Offset{Incarnation: 0x5a17c3e9b2}
	events := make([][]byte, n)
	for i := range events {
		var data []byte
		for range tokens {
			data = fmt.Appendf(data, `{"type":"text-delta","id":"0","delta":" %s"},`+"\n", words[random.IntN(len(words))])
		}
		next.Position += uint64(len(data))
		events[i] = sse.AppendControl(sse.AppendData(nil, sse.JSON, [][]byte{data}, next), sse.Control{Next: next, Cursor: 3512345, UpToDate: true})
	}
	return events
}

func TestTokensAreSmall(t *testing.T) {
	for tokens, limit := range map[int]int{1: 40, 3: 55, 100: 700} {
		var c Compressor
		body, events, size := c.NewBody(), tokenEvents(100, tokens), 0
		for _, event := range events {
			size += len(body.Encode(event))
		}
		if size /= len(events); size > limit {
			t.Errorf("an append of %d tokens takes %d bytes, want at most %d", tokens, size, limit)
		}
	}
}

// A reader with a history of its own joins the others after one event.
func TestReadersShareTheCompressedEvent(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection discards results
	var c Compressor
	first, late, second := c.NewBody(), c.NewBody(), c.NewBody()
	for i, event := range append(tokenEvents(4, 1), tokenEvents(1, 100)...) {
		if i == 2 || i == 4 {
			late.Encode([]byte(":\n\n"))
		}
		a, b, c := first.Encode(event), late.Encode(event), second.Encode(event)
		if i > 0 && (&a[0] != &c[0] || (&a[0] == &b[0]) != (i != 2)) {
			t.Errorf("event %d is at %p, %p and %p", i, a, b, c)
		}
	}
}

func TestEqualHashesDoNotMixResponses(t *testing.T) {
	var c Compressor
	for _, input := range [][2]string{{"one two", "one two"}, {"two one", "one two"}, {"two one", "two two"}} {
		history, event := []byte(input[0]), []byte(input[1])
		r := c.compress(history, event, 7)
		// The error is expected, because there is no final block.
		got, _ := io.ReadAll(flate.NewReaderDict(bytes.NewReader(r.blocks), history))
		if !bytes.Equal(got, event) {
			t.Errorf("after %q: got %q, want %q", history, got, event)
		}
	}
}

// BenchmarkEvent compares the package with the library's ways to compress an event against the
// previous one.
func BenchmarkEvent(b *testing.B) {
	var c Compressor
	var out bytes.Buffer
	body, random := c.NewBody(), rand.New(rand.NewPCG(1, 2))
	withDictionary := func(level int) func(previous, event []byte) int {
		w, _ := flate.NewWriter(&out, level) // the level exists
		return func(previous, event []byte) int {
			w.ResetDict(&out, previous)
			_, _ = w.Write(event) // a Buffer never fails
			_ = w.Flush()
			return out.Len()
		}
	}
	for _, way := range []struct {
		name     string
		compress func(previous, event []byte) int
	}{
		{"Encode", func(_, event []byte) int {
			body.previous = random.Uint32() // as if no other reader had sent the event
			return len(body.Encode(event))
		}},
		{"StatelessDeflate", func(previous, event []byte) int {
			_ = flate.StatelessDeflate(&out, event, false, previous)
			return out.Len()
		}},
		{"ResetDict1", withDictionary(1)},
		{"ResetDict2", withDictionary(2)},
	} {
		for _, tokens := range []int{1, 3} {
			events := tokenEvents(1000, tokens)
			b.Run(fmt.Sprintf("%s/tokens=%d", way.name, tokens), func(b *testing.B) {
				size, plain := 0, 0
				for i := 0; b.Loop(); i++ {
					out.Reset()
					out.Grow(maxSmall)
					event := events[(i+1)%len(events)]
					size, plain = size+way.compress(events[i%len(events)], event), plain+len(event)
				}
				b.ReportMetric(float64(size)/float64(b.N), "B/event")
				b.ReportMetric(float64(plain)/float64(b.N), "plain-B/event")
			})
		}
	}
}
