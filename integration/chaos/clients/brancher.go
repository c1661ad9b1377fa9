package clients

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/integration/lib/wire"
)

// brancher forks the streams of all other clients at their last writes, while those go on to write,
// close, trim and delete them. A fork must end with that write. It is in a bucket of its own, so it
// holds its source only while it copies.
type brancher struct {
	script
	forks int
}

const (
	branchBucket = "/branches"
	kindBranch   = "fork of another client's stream"
)

func newBrancher(p baseClient) *brancher {
	p.heavy = true // it copies large streams
	b := &brancher{baseClient: p}
	b.plan, b.finish = b.fork, func() {}
	b.then(http.MethodPut, branchBucket, nil, b.expect("", http.StatusCreated, http.StatusConflict))
	return b
}

func (b *brancher) fork(context.Context) {
	at, ok := b.world.tips.take(b.random)
	if !ok {
		return
	}
	b.forks++
	fork := fmt.Sprint(branchBucket, "/", b.forks)
	b.then(http.MethodPut, fork, nil, func(reply wire.Reply) error {
		switch reply.Status {
		case http.StatusCreated, http.StatusOK:
			b.inspect(fork, at)
		case http.StatusNotFound, http.StatusConflict, http.StatusGone, http.StatusBadRequest:
			// The source was deleted, trimmed or recreated.
		default:
			return errAnswer
		}
		return nil
	}, append(wire.ForkOf(at.stream, at.offset, 0), wire.Type(at.contentType), wire.TTL(24*time.Hour))...)
}

// inspect reads what a fork retains, and deletes it.
func (b *brancher) inspect(fork string, at tip) {
	b.then(http.MethodHead, fork, nil, func(head wire.Reply) error {
		b.thenRead(fork, head.Header.Get("Stream-Retained-Offset"), func(reply wire.Reply) error { return b.checkEnd(at, reply) })
		b.then(http.MethodDelete, fork, nil, b.expect("", http.StatusNoContent, http.StatusNotFound))
		return b.expect("", http.StatusOK)(head)
	})
}

// checkEnd allows for a trim of the source, and for the server's changes to JSON messages.
func (b *brancher) checkEnd(at tip, fork wire.Reply) error {
	got, _ := wire.Position(fork.Next())
	want, err := wire.Position(at.offset)
	same := isJSON(fork.Header) || bytes.HasSuffix(fork.Body, at.body) || bytes.HasSuffix(at.body, fork.Body)
	if err != nil || !fork.OK() || got != want || !same {
		return fmt.Errorf("%w: the fork of %s must end at %s with %.50q", errAnswer, at.stream, at.offset, at.body)
	}
	b.world.notes.count(kindBranch)
	return nil
}

// A tip is an acknowledged write, and the offset after it.
type tip struct {
	stream, offset, contentType string
	body                        []byte
}

// tips holds the last write of each client, so that infrequent writers are forked as often as busy
// ones. A nil *tips discards writes.
type tips struct {
	mu   sync.Mutex
	last map[int]tip
}

func (t *tips) add(client int, at tip) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last[client] = at
}

// observe adds a request if it has just stored its body in a stream.
func (t *tips) observe(client int, r *http.Request, reply wire.Reply) {
	if t == nil || r.ContentLength == 0 || r.URL.RawQuery != "" || !reply.OK() || reply.Next() == "" {
		return
	}
	duplicate := r.Method == http.MethodPut && reply.Status != http.StatusCreated || r.Header.Get("Producer-Id") != "" && reply.Status != http.StatusOK
	if duplicate || slices.ContainsFunc([]string{"/__ds/", "/$", "/append-batch"}, func(route string) bool { return strings.Contains(r.URL.Path, route) }) {
		return
	}
	reader, _ := r.GetBody() // the body is in memory
	body, _ := io.ReadAll(reader)
	t.add(client, tip{r.URL.Path, reply.Next(), r.Header.Get("Content-Type"), body})
}

// take removes and returns the tip of a random client.
func (t *tips) take(random *rand.Rand) (at tip, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.last) == 0 {
		return at, false
	}
	client := slices.Sorted(maps.Keys(t.last))[random.IntN(len(t.last))]
	at = t.last[client]
	delete(t.last, client)
	return at, true
}
