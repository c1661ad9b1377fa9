package hostile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"slices"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

const (
	// pace is how often a good client writes.
	pace = 5 * time.Millisecond
	// again is the pause before a repetition. It is shorter than what Retry-After asks for.
	again = 50 * time.Millisecond
	// keepUsed is how long the server spares a connection after a request
	// (docs/reference/limits.md).
	keepUsed = 250 * time.Millisecond
	// maxEvicted bounds the connections that one writer may lose.
	maxEvicted = 3
)

// pair is two good clients: one writes a stream, and one follows it. Nothing that they ask may
// fail. Only 503 and 429 may be repeated, as documented, and an append whose connection the server
// may evict: a new one, or one idle for keepUsed. A starved writer has both, because net/http does
// not reuse a connection whose write it cannot confirm within 50 ms.
type pair struct {
	stream        string
	writer, tail  *wire.Client
	sent, seen    []byte
	waits         []time.Duration // time to each line's acknowledgement, including retries
	refused, ends int
	evicted       int
	asked         time.Time // when the writer began its last request
	connect       func()    // reports that the follower has its connection, or has given up
}

func newPair(server *harness.Server, n int) *pair {
	return &pair{stream: fmt.Sprintf("good-%d", n), writer: wire.New(server.URL()), tail: wire.New(server.URL())}
}

// write appends numbered lines until ctx ends, and then closes the stream.
func (p *pair) write(ctx context.Context) error {
	tick := time.NewTicker(pace)
	defer tick.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		line := fmt.Appendf(nil, "%s line %d\n", p.stream, n)
		began := time.Now()
		if err := p.append(line, wire.Producer("w", 0, n)...); err != nil {
			return fmt.Errorf("line %d of %s: %w", n, p.stream, err)
		}
		p.waits, p.sent = append(p.waits, time.Since(began)), append(p.sent, line...)
		<-tick.C
	}
	return p.append(nil, wire.Closing())
}

func (p *pair) append(line []byte, fields ...wire.Field) error {
	for {
		reused, previous := false, p.asked
		ctx := httptrace.WithClientTrace(context.Background(), &httptrace.ClientTrace{
			GotConn: func(info httptrace.GotConnInfo) { reused = info.Reused },
		})
		p.asked = time.Now()
		reply, err := p.writer.Append(ctx, p.stream, line, fields...)
		switch {
		case err != nil && reused && time.Since(previous) < keepUsed:
			return fmt.Errorf("on a connection in use: %w", err)
		case err != nil:
			if p.evicted++; p.evicted > maxEvicted {
				return fmt.Errorf("%d connections were lost, the last with: %w", p.evicted, err)
			}
		case reply.OK():
			return nil
		case !mayRepeat(reply.Status, reply.Header):
			return fmt.Errorf("%v", reply)
		}
		p.refused++
		time.Sleep(again)
	}
}

func mayRepeat(status int, header http.Header) bool {
	return (status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests) && header.Get("Retry-After") != ""
}

// follow reads the stream to its closure.
func (p *pair) follow(ctx context.Context) error {
	defer p.connect()
	for offset, closed := "-1", false; !closed; {
		tail, err := p.tail.Follow(ctx, p.stream, offset)
		if refused := new(wire.StatusError); errors.As(err, &refused) && mayRepeat(refused.Status, refused.Header) {
			p.refused++
			time.Sleep(again)
			continue
		}
		if err != nil {
			return fmt.Errorf("follow %s: %w", p.stream, err)
		}
		p.connect()
		if offset, closed, err = p.take(tail, offset); err != nil {
			return fmt.Errorf("follow %s after %d bytes: %w", p.stream, len(p.seen), err)
		}
	}
	return nil
}

// check wants the follower to have seen what was acknowledged, once and in order.
func (p *pair) check() error {
	if !bytes.Equal(p.seen, p.sent) {
		return fmt.Errorf("%s: of %d acknowledged bytes other %d were seen", p.stream, len(p.sent), len(p.seen))
	}
	return nil
}

// take reads one live answer to its end.
func (p *pair) take(tail *wire.Tail, offset string) (next string, closed bool, err error) {
	defer tail.Close()
	for {
		batch, err := tail.Next()
		if errors.Is(err, io.EOF) {
			p.ends++
			return offset, false, nil
		}
		if err != nil {
			return offset, false, err
		}
		p.seen, offset = append(p.seen, batch.Data...), batch.Next
		if batch.Closed {
			return offset, true, nil
		}
	}
}

// quantile is the wait that the given share of all waits does not exceed.
func quantile(waits []time.Duration, share float64) time.Duration {
	sorted := slices.Sorted(slices.Values(waits))
	return sorted[int(share*float64(len(sorted)-1))]
}
