package bench

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"ursula/infra/bench/traffic"
)

const (
	internetSegment = 1460 // fills a packet of 1,500 B
	trafficWarmup   = 10   // uncounted appends: new connections acknowledge every packet
)

// ClientTraffic measures the traffic of one stream's writer and readers, over a number of appends.
// An append waits until all readers have the last one, so each is an event of its own. It needs
// Linux, and a target at an IPv4 address.
func ClientTraffic(ctx context.Context, t Target, shape TokenShape, appends int) (traffic.Load, error) {
	tokens, err := newPayloads(mediaJSON, shape.Size)
	if err != nil {
		return traffic.Load{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, drainLimit)
	defer cancel()
	var conns [4]*conn // one for each exchange below, in that order
	for i := range conns {
		to := t.nodes[i%len(t.nodes)]
		to.maxSegment, to.browser = internetSegment, i == 2
		if conns[i], err = dial(ctx, to); err != nil {
			return traffic.Load{}, err
		}
		context.AfterFunc(ctx, conns[i].close)
	}
	c, err := newLockstep(newAnswer(t, tokens, shape), conns)
	if err != nil {
		return traffic.Load{}, err
	}
	var readings [2][len(conns)]tcpReading
	for i, n := range []int{trafficWarmup, appends} {
		for range n {
			if err := c.step(ctx, time.Second/time.Duration(shape.pace())); err != nil {
				return traffic.Load{}, fmt.Errorf("append %d on %s: %w", c.sent, t.Name, err)
			}
		}
		for j, conn := range conns {
			if readings[i][j], err = readOwnTCP(conn.net); err != nil {
				return traffic.Load{}, err
			}
		}
	}
	load := traffic.Load{Payload: len(c.blank())}
	for i, e := range []*traffic.Exchange{&load.Append, &load.SSE, &load.SSEGzip, &load.LongPoll} {
		*e = readings[1][i].since(readings[0][i]).exchange(int64(appends))
	}
	return load, nil
}

// lockstep is a writer with two SSE readers and one that long-polls.
type lockstep struct {
	answer
	writer, poll *conn
	events       [2]*subscriber
	checkers     [3]tokenChecker // the last is the long-poll's
	offset       string
	sent         int
}

func newLockstep(a answer, conns [4]*conn) (c *lockstep, err error) {
	c = &lockstep{answer: a, writer: conns[0], poll: conns[3], offset: "-1", checkers: [3]tokenChecker{{answer: a}, {answer: a}, {answer: a}}}
	if err := a.create(c.writer); err != nil {
		return nil, err
	}
	for i := range c.events {
		c.events[i], err = subscribe(conns[1+i], a.path)
		if err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *lockstep) step(ctx context.Context, pause time.Duration) error {
	if _, err := c.poll.net.Write(request("GET", c.poll.host, c.path+"?live=long-poll&offset="+c.offset, nil)); err != nil {
		return err
	}
	sleep(ctx, pause)
	post := c.post()
	if err := expect(c.writer, post); err != nil {
		return err
	}
	c.sent++
	for i, s := range c.events {
		if err := c.readEvent(s, &c.checkers[i]); err != nil {
			return fmt.Errorf("SSE: %w", err)
		}
	}
	if err := c.readPoll(&c.checkers[2]); err != nil {
		return fmt.Errorf("long-poll: %w", err)
	}
	return nil
}

// post returns the next append, as a backend in Node sends it.
func (c *lockstep) post() []byte {
	fields := []field{contentType(mediaJSON), {"Producer-Id", c.producer}, {"Producer-Epoch", "0"}, {seqHeader, strconv.Itoa(c.sent)}}
	post := request("POST", c.writer.host, c.path, c.blank(), append(fields, fetchFields()...)...)
	c.fill(post, c.sent)
	return post
}

// readEvent reads the last append, and the control event after it.
func (c *lockstep) readEvent(s *subscriber, checker *tokenChecker) error {
	for checker.appends() < c.sent {
		line, err := s.line()
		if err != nil {
			return err
		}
		if err := checker.check(line); err != nil {
			return err
		}
	}
	return s.awaitControl()
}

func (c *lockstep) readPoll(checker *tokenChecker) error {
	h, err := c.poll.receive()
	if err != nil {
		return err
	}
	body, err := io.ReadAll(c.poll.body(h))
	if err != nil {
		return err
	}
	if err := checker.check(body); err != nil {
		return err
	}
	if checker.appends() != c.sent {
		return fmt.Errorf("status %d without the append", h.status)
	}
	c.offset = h.next
	return nil
}
