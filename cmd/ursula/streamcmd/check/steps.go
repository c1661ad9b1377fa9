package check

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/client"
)

const (
	contentType = "application/json"
	// compressible is a size above which servers and fronts compress. Live messages stay small, so
	// that they fill no buffer.
	compressible = 4 << 10
	// pollPause keeps a reader from spinning on a cached empty answer.
	pollPause = 100 * time.Millisecond
)

// message returns a unique JSON message.
func message(padding int) []byte {
	return []byte(`"` + rand.Text() + "é" + strings.Repeat(".", padding) + `"`)
}

func (c *checker) create(ctx context.Context, s *client.Stream) error {
	info, created, err := s.Create(ctx, client.CreateOptions{ContentType: contentType, TTL: scratchTTL + c.Idle})
	c.tail, c.created, c.refused = info.Next, created, hadNoEffect(err)
	c.identified = info.Identity != ""
	if err == nil && !created {
		return &fault{droppedHeaders, "the status for a new stream is not 201"}
	}
	return err
}

// hadNoEffect reports whether a failed write has certainly changed nothing.
func hadNoEffect(err error) bool {
	if refusal, ok := errors.AsType[*client.Error](err); ok {
		return refusal.Status < 500 && refusal.Status != http.StatusSeeOther && refusal.Status != http.StatusRequestTimeout
	}
	failed, ok := errors.AsType[*net.OpError](err)
	return ok && failed.Op == "dial"
}

func (c *checker) expiry(ctx context.Context, s *client.Stream) error {
	info, err := s.Head(ctx)
	c.expiring = info.TTL != ""
	if err == nil && !c.expiring && info.Header.Get("Stream-Up-To-Date") != "" {
		return &fault{convertedHead, "the response to HEAD is that of a read"}
	}
	if err == nil && !c.expiring {
		return &fault{droppedHeaders, "the stream shows no Stream-TTL"}
	}
	return err
}

// producerAppend is an append that is sent twice, and must be stored once.
type producerAppend struct {
	*checker
	producer string
	body     []byte
}

func (p producerAppend) send(ctx context.Context, s *client.Stream) (client.Receipt, error) {
	return s.AppendOnce(ctx, client.Sequence{Producer: p.producer}, contentType, p.body)
}

func (p producerAppend) first(ctx context.Context, s *client.Stream) error {
	r, err := p.send(ctx, s)
	if err != nil {
		return err
	}
	return p.advance(r.Next)
}

func (p producerAppend) retry(ctx context.Context, s *client.Stream) error {
	r, err := p.send(ctx, s)
	if err == nil && (!r.Duplicate || r.Next > p.tail) {
		p.tail = max(p.tail, r.Next)
		return &fault{droppedHeaders, "the retry was not recognized by its Producer-Id, Producer-Epoch and Producer-Seq"}
	}
	return err
}

// advance records the tail after an append.
func (c *checker) advance(next client.Offset) error {
	if next == "" {
		return &fault{droppedHeaders, "the response has no Stream-Next-Offset"}
	}
	if next <= c.tail {
		return &fault{lostBody, "the append was acknowledged, but the stream has not grown"}
	}
	c.tail = next
	return nil
}

func (c *checker) appendAfter(ctx context.Context, pause time.Duration, body []byte) error {
	if err := backoff.Sleep(ctx, pause); err != nil {
		return err
	}
	next, err := c.plain.Append(ctx, bytes.NewReader(body), client.AppendOptions{ContentType: contentType})
	if err != nil {
		return err
	}
	return c.advance(next)
}

// catchUp reads one URL before and after an append, which a cache must not hide.
func (c *checker) catchUp(ctx context.Context, s *client.Stream) error {
	from, want := c.tail, message(compressible)
	if _, err := s.Page(ctx, from, 0); err != nil {
		return err
	}
	if err := c.appendAfter(ctx, 0, want); err != nil {
		return err
	}
	page, err := s.Page(ctx, from, 0)
	if err != nil {
		return err
	}
	if page.Next < c.tail {
		return &fault{cachedTail, "a read after an append has returned the earlier tail"}
	}
	return compare(page, want)
}

// await follows the stream until a message arrives.
func await(ctx context.Context, s *client.Stream, mode client.Mode, from client.Offset, want []byte) error {
	late := &fault{buffered, "an appended message has not arrived in time"}
	for batch, err := range s.Tail(ctx, from, mode) {
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			return late
		case err != nil:
			return err
		case batch.Next != from:
			return compare(batch, want)
		case mode == client.LongPoll:
			late.cause = cachedTail
			_ = backoff.Sleep(ctx, pollPause) // Tail reports the end of ctx
		}
	}
	return &fault{cachedTail, "the open stream is reported as closed"}
}

// compare requires a batch that has exactly one given message, and ends at the tail.
func compare(batch client.Batch, want []byte) error {
	got, err := client.Messages(batch.Data)
	switch {
	case len(got) > 1:
		return &fault{droppedQuery, "the read has returned more than was appended after its offset"}
	case err != nil || len(got) == 0 || !bytes.Equal(got[0], want):
		return &fault{wrongEncoding, "the data differs from what was appended"}
	case !batch.UpToDate:
		return &fault{droppedHeaders, "the response has no Stream-Up-To-Date"}
	}
	return nil
}

func (c *checker) close(ctx context.Context, s *client.Stream) error {
	final, err := s.Close(ctx)
	if refusal, ok := errors.AsType[*client.Error](err); ok && refusal.Status == http.StatusBadRequest {
		return &fault{droppedHeaders, "Stream-Closed has not reached the server"}
	}
	if err != nil {
		return err
	}
	page, err := s.Page(ctx, final, 0)
	if err == nil && !page.Closed {
		return &fault{droppedHeaders, "the end of the closed stream has no Stream-Closed"}
	}
	return err
}
