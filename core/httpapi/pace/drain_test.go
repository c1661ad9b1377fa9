package pace_test

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/httpapi/pace"
)

// leakingQueue is a connection whose client reads rate bytes a second.
type leakingQueue struct {
	net.Conn
	left, rate  int
	interrupted bool
	deadline    time.Time
}

func (q *leakingQueue) SetWriteDeadline(t time.Time) error { q.deadline = t; return nil }

func (q *leakingQueue) Len() int { return q.left }

func (q *leakingQueue) Wait() error {
	if q.left <= 0 {
		return nil
	}
	if wait := time.Until(q.deadline); !q.interrupted {
		time.Sleep(wait)
		q.left -= int(float64(q.rate) * wait.Seconds())
	}
	return os.ErrDeadlineExceeded
}

func TestDrain(t *testing.T) {
	const size = 100_000
	for name, c := range map[string]struct {
		queue       leakingQueue
		check, want error
		sent        int
	}{
		"slow":        {queue: leakingQueue{rate: 50}, sent: size},
		"too slow":    {queue: leakingQueue{rate: 10}, want: os.ErrDeadlineExceeded, sent: 290},
		"stalled":     {want: os.ErrDeadlineExceeded},
		"interrupted": {queue: leakingQueue{rate: 50, interrupted: true}, want: os.ErrDeadlineExceeded},
		"aborted":     {queue: leakingQueue{rate: 50}, check: io.EOF, want: io.EOF},
	} {
		synctest.Test(t, func(t *testing.T) {
			q, sent := &c.queue, 0
			q.left = size
			err := pace.Drain(q, q, func(n int) error { sent += n; return c.check })
			if !errors.Is(err, c.want) || sent != c.sent || !q.deadline.IsZero() {
				t.Errorf("%s: %v after %d bytes, with the deadline %v", name, err, sent, q.deadline)
			}
		})
	}
}
