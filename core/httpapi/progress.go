package httpapi

import (
	"net/http"
	"slices"

	"ursula/core/httpapi/writev"
	"ursula/core/store"
)

// progressStep is the maximum size of one write. Progress is recorded only between writes, so a
// large message or fold sent in one write would look stalled, and be evicted, even if the client
// reads steadily.
const progressStep = store.PieceBytes

// sender writes a response, and records its client's progress. While a write is blocked, another
// request may abort the response to get its memory.
type sender struct {
	w      http.ResponseWriter
	conn   *writev.Conn
	mem    *reservation
	client writeDeadline
}

// newSender returns a sender for a response whose memory is reserved. Call finish after the last
// write.
func newSender(w http.ResponseWriter, r *http.Request, mem *reservation) sender {
	return sender{w, writev.Of(r), mem, newWriteDeadline(w, mem)}
}

// Write implements io.Writer. After an error the caller must abort the response, because net/http
// may count it as sent.
func (s *sender) Write(p []byte) (n int, err error) {
	for step := range slices.Chunk(p, progressStep) {
		s.mem.markProgress(s.client)
		if err := s.conn.Send(s.w, [][]byte{step}); err != nil {
			return n, err
		}
		n += len(step)
		if s.mem.endTransfer() {
			return n, errEvicted
		}
	}
	return n, nil
}

func (s *sender) finish() { s.client.finish(s.mem) }

// sendBody writes the whole body of a response, whose memory is mem, or aborts the response.
func sendBody(w http.ResponseWriter, r *http.Request, mem *reservation, body []byte) {
	out := newSender(w, r, mem)
	defer out.finish()
	if _, err := out.Write(body); err != nil {
		panic(http.ErrAbortHandler)
	}
}

// sendInSteps sends p in writes of at most progressStep bytes. It calls progress before each write,
// and stops if that fails.
func sendInSteps(to wire, p []byte, progress func() error) error {
	for ; ; p = p[progressStep:] {
		if err := progress(); err != nil {
			return err
		}
		if len(p) <= progressStep {
			return to.send(p)
		}
		if err := to.begin(p[:progressStep]); err != nil {
			return err
		}
	}
}

// beginInSteps is like sendInSteps, for bytes that end inside an event.
func beginInSteps(to wire, p []byte, progress func() error) error {
	for len(p) > 0 {
		if err := progress(); err != nil {
			return err
		}
		n := min(len(p), progressStep)
		if err := to.begin(p[:n]); err != nil {
			return err
		}
		p = p[n:]
	}
	return nil
}

// checkProgress calls markProgress between two writes, and fails if the response was evicted. The
// next write would miss the eviction, because it resets the deadline.
func (s *reservation) checkProgress(source any) error {
	s.markProgress(source)
	if s.isEvicted() {
		return errEvicted
	}
	return nil
}
