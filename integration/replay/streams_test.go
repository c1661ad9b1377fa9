package replay

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"

	"ursula/integration/lib/wire"
)

// writer writes streams of reproducible content, and remembers it.
type writer struct {
	b        *testing.B
	client   wire.Patient
	source   *rand.ChaCha8
	random   *rand.Rand
	words    []string
	messages map[string][][]byte // by stream; after a snapshot, the parts of its bootstrap
}

func newWriter(b *testing.B, url string) *writer {
	source := rand.NewChaCha8([32]byte{})
	w := &writer{b: b, client: wire.NewPatient(url), source: source, random: rand.New(source), messages: map[string][][]byte{}}
	for range 4000 {
		word := make([]byte, 2+w.random.IntN(8))
		for i := range word {
			word[i] = byte('a' + w.random.IntN(26))
		}
		w.words = append(w.words, string(word))
	}
	return w
}

func (w *writer) word() string { return w.words[w.random.IntN(len(w.words))] }

// noise returns incompressible bytes.
func (w *writer) noise(size int) []byte {
	data := make([]byte, size)
	_, _ = w.source.Read(data) // it cannot fail
	return data
}

// tokens returns the messages of an answer of about size bytes. Each has about 92.
func (w *writer) tokens(size int) (messages [][]byte) {
	id := w.noise(12)
	for i := range size / 92 {
		at := 1_800_000_000_000 + 31*int64(i) + w.random.Int64N(30)
		messages = append(messages, fmt.Appendf(nil, `{"type":"text-delta","id":"msg_%x","at":%d,"delta":" %s"}`, id, at, w.word()))
	}
	return messages
}

// json adds messages to a JSON stream in one request, and returns its tail.
func (w *writer) json(name string, messages [][]byte, fields ...wire.Field) string {
	return w.add(name, fmt.Appendf(nil, "[%s]", bytes.Join(messages, []byte(","))), messages, append(fields, wire.Type("application/json")))
}

// binary adds a message to a binary stream, and returns its tail.
func (w *writer) binary(name string, message []byte) string {
	return w.add(name, message, [][]byte{message}, nil)
}

func (w *writer) add(name string, body []byte, messages [][]byte, fields []wire.Field) string {
	send := w.client.Append
	if w.messages[name] == nil {
		send = w.client.Create
	}
	w.messages[name] = append(w.messages[name], messages...)
	return w.expect(send(w.b.Context(), name, body, fields...)).Next()
}

// snapshot publishes a snapshot at a stream's tail, and makes it replace the remembered messages.
func (w *writer) snapshot(name, tail string, content []byte) {
	w.expect(w.client.Do(w.b.Context(), http.MethodPut, "__ds/snapshot/"+name+"?offset="+tail, content))
	w.messages[name] = [][]byte{content}
}

func (w *writer) expect(reply wire.Reply, err error) wire.Reply {
	w.b.Helper()
	if err != nil || !reply.OK() {
		w.b.Fatalf("write: %v, %v", reply, err)
	}
	return reply
}
