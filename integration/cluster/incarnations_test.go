package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

const (
	reusedNames   = 4 // each name has its own writer and readers
	recordBytes   = 8
	recordsOfEach = 2000
)

// incarnations is how many streams each name has, one after the other.
func incarnations() int { return testtier.Scale(50, 250) }

// incarnation is the text of the nth stream of a name: its number, again and again.
func incarnation(n int) string { return strings.Repeat(fmt.Sprintf("%07d;", n), recordsOfEach) }

var errMixed = errors.New("bytes of two streams")

// TestRecreatedStreamsAtEdges deletes streams and makes them again while clients read them through
// edges, which have cold bytes from S3. All that one read gets, over all its pages and events, must
// be of one stream.
func TestRecreatedStreamsAtEdges(t *testing.T) {
	harness.Parallel(t)
	flags := []string{"--groups", "4", "--flush-at", "0.00000001", "--evict-at", "0.00000002", "--cold-grace", "1ms"}
	c := Start(t, Config{S3: s3server.Start(t), Args: flags, Edges: 2, EdgeArgs: []string{"--long-poll-timeout", "1s"}})
	var writers, readers sync.WaitGroup
	over, stop := context.WithCancel(t.Context())
	defer stop()
	for i := range reusedNames {
		stream, node := fmt.Sprintf("again/%d", i), wire.NewPatient(c.Edges()[i%2].URL())
		writers.Go(func() { makeAgain(t, node, stream) })
		for _, edge := range c.Edges() {
			readers.Go(func() { readAgain(over, t, wire.New(edge.URL()), stream) })
		}
	}
	writers.Wait()
	stop()
	readers.Wait()
	for i := range reusedNames {
		for _, edge := range c.Edges() {
			awaitBody(t, wire.New(edge.URL()), fmt.Sprintf("again/%d", i), []byte(incarnation(incarnations()-1)))
		}
	}
}

// makeAgain leaves the last incarnation.
func makeAgain(t *testing.T, node wire.Patient, stream string) {
	for n := range incarnations() {
		text := []byte(incarnation(n))
		do := func(r wire.Reply, err error) {
			if err != nil || !r.OK() {
				t.Errorf("%s, incarnation %d: %v, %v", stream, n, r, err)
			}
		}
		if n > 0 {
			do(node.Delete(t.Context(), stream))
		}
		do(node.Create(t.Context(), stream, text[:len(text)/2]))
		do(node.Append(t.Context(), stream, text[len(text)/2:], []wire.Field{wire.Closing()}[n%2:]...))
	}
}

// readAgain reads a stream from its start, in several ways in turn, until ctx ends.
func readAgain(ctx context.Context, t *testing.T, node *wire.Client, stream string) {
	seen := map[string]bool{}
	tick := time.NewTicker(again) // readers that never rest would leave writers no time
	defer tick.Stop()
	for turn := 0; ctx.Err() == nil; turn++ {
		read := []func(context.Context, *wire.Client, string) (string, error){inPages, inLimitedPages, live}[turn%3]
		text, err := read(ctx, node, stream)
		if err != nil {
			t.Errorf("%s: %v", stream, err)
		}
		seen[text[:min(recordBytes, len(text))]] = true
		<-tick.C
	}
	if len(seen) < 4 {
		t.Errorf("a reader of %s has seen too few incarnations: %v", stream, seen)
	}
}

func inPages(ctx context.Context, node *wire.Client, stream string) (string, error) {
	return pages(ctx, node, stream, "")
}

func inLimitedPages(ctx context.Context, node *wire.Client, stream string) (string, error) {
	return pages(ctx, node, stream, "&max_bytes=3000")
}

// pages reads until the tail, and waits there once, or until the stream has gone.
func pages(ctx context.Context, node *wire.Client, stream, limit string) (text string, err error) {
	ask, next := node.Read, wire.Start+limit
	for {
		r, err := ask(ctx, stream, next)
		if err != nil || !r.OK() {
			return text, nil
		}
		text += string(r.Body)
		if err := oneStream(text); err != nil || r.Closed() || r.Status == http.StatusNoContent {
			return text, err
		}
		if next = r.Next() + limit; r.UpToDate() {
			ask = node.Poll
		}
	}
}

// live follows a stream until its end.
func live(ctx context.Context, node *wire.Client, stream string) (text string, err error) {
	tail, err := node.Follow(ctx, stream, wire.Start)
	if err != nil {
		return "", nil
	}
	defer tail.Close()
	for {
		batch, err := tail.Next()
		text += string(batch.Data)
		if err := oneStream(text); err != nil || batch.Closed {
			return text, err
		}
		if err != nil {
			return text, nil
		}
	}
}

// oneStream wants a text to be the beginning of one incarnation.
func oneStream(text string) error {
	if text == "" {
		return nil
	}
	n, err := strconv.Atoi(text[:recordBytes-1])
	if err != nil || !strings.HasPrefix(incarnation(n), text) {
		return fmt.Errorf("%w: %d bytes that begin with %.20q and end with %q", errMixed, len(text), text, text[max(0, len(text)-20):])
	}
	return nil
}

// awaitBody returns when a server has a stream with a content.
func awaitBody(t *testing.T, server *wire.Client, stream string, want []byte) {
	t.Helper()
	harness.Await(t, func(ctx context.Context) error {
		if r, err := server.ReadAll(ctx, stream); err != nil || !bytes.Equal(r.Body, want) {
			return fmt.Errorf("%s: %d and %.20q, %v: %w", stream, r.Status, r.Body, err, errNotYet)
		}
		return nil
	})
}
