package pace

import (
	"errors"
	"net"
	"os"
	"time"
)

// Queue holds the bytes that were written to a connection but are not sent yet.
type Queue interface {
	Len() int
	// Wait returns when the queue is below its limit, or with an error at the connection's write
	// deadline.
	Wait() error
}

// drainPoll is how often Drain measures a client's progress.
const drainPoll = time.Second

// Drain waits until a connection's send queue is below its size limit. It enforces the same minimum
// read rate as Send, which cannot see a client's progress while the queue is far above the limit.
// It leaves the connection without a write deadline.
//
// Drain calls check after it has set each deadline, with the bytes sent since the last call, and
// stops at its error. Other goroutines abort a response by setting a past deadline; check detects
// the abort even if Drain overwrote that.
func Drain(conn net.Conn, queue Queue, check func(sent int) error) error {
	defer func() { _ = conn.SetWriteDeadline(time.Time{}) }()
	left := queue.Len()
	goal, due := left-minProgress, time.Now().Add(sendWait)
	for sent := 0; ; {
		deadline := time.Now().Add(drainPoll)
		if err := errors.Join(conn.SetWriteDeadline(deadline), check(sent)); err != nil {
			return err
		}
		err := queue.Wait()
		now := time.Now()
		if !errors.Is(err, os.ErrDeadlineExceeded) || now.Before(deadline) {
			return err
		}
		sent = left - queue.Len()
		left -= sent
		if left <= goal {
			goal, due = left-minProgress, now.Add(sendWait)
		} else if !now.Before(due) {
			return err
		}
	}
}
