package clients

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"ursula/integration/lib/wire"
)

// sequencer appends to a JSON stream with Stream-Seq, and forks it in the middle of an append.
// Record n is label n. It also creates streams with Stream-Expires-At.
type sequencer struct {
	script
	records int
	names   int       // used so far
	dated   string    // the stream that has an expiry time; "" if there is none
	expires time.Time // expiry time of the dated stream
}

const sequencedStream = "sequenced"

func newSequencer(p baseClient) *sequencer {
	s := &sequencer{baseClient: p}
	s.plan, s.finish = s.choose, func() { s.read(sequencedStream, s.records, "") }
	s.then(http.MethodPut, sequencedStream, nil, s.expect("", http.StatusCreated, http.StatusOK), asJSON())
	return s
}

func (s *sequencer) choose(context.Context) {
	switch choice := s.random.IntN(5); {
	case choice == 0:
		s.forkInsideAnAppend()
	case choice == 1:
		s.append()
		stale := streamSeq(s.records - s.random.IntN(2))
		s.then(http.MethodPost, sequencedStream, []byte("-1"), s.expect(kindStaleSeq, http.StatusConflict), asJSON(), stale)
	case s.dated == "":
		s.createDated()
	default:
		s.checkDated()
	}
}

func streamSeq(n int) wire.Field {
	return wire.Field{Name: "Stream-Seq", Value: fmt.Sprintf("%09d", n)}
}

// append adds three records. Only Stream-Seq keeps a repetition from being stored again.
func (s *sequencer) append() {
	body := array(labels(sequencedStream, s.records, s.records+3))
	s.records += 3
	s.then(http.MethodPost, sequencedStream, []byte(body), s.expect(kindSeq, http.StatusNoContent, http.StatusConflict), asJSON(), streamSeq(s.records))
}

func (s *sequencer) read(stream string, records int, kind string) {
	s.thenRead(stream, "-1", func(reply wire.Reply) error {
		var got []json.RawMessage
		if err := decode(reply, &got); err != nil || string(encode(got)) != array(labels(sequencedStream, 0, records)) {
			return fmt.Errorf("%w: want the numbers below %d", errAnswer, records)
		}
		return s.expect(kind, http.StatusOK)(reply)
	})
}

func (s *sequencer) forkInsideAnAppend() {
	s.names++
	fork, before, sub := fmt.Sprintf("%s-fork/%d", sequencedStream, s.names), s.records, 1+s.random.IntN(2)
	s.then(http.MethodHead, sequencedStream, nil, func(reply wire.Reply) error {
		s.append()
		from := append(wire.ForkOf(sequencedStream, reply.Next(), sub), asJSON())
		s.then(http.MethodPut, fork, nil, s.expect("", http.StatusCreated, http.StatusOK), from...)
		s.read(fork, before+sub, kindSubOffset)
		s.then(http.MethodDelete, fork, nil, s.expect("", http.StatusNoContent, http.StatusNotFound))
		return s.expect("", http.StatusOK)(reply)
	})
}

func (s *sequencer) createDated() {
	s.names++
	life := s.world.notes.skew + time.Duration(2+s.random.IntN(20))*time.Second
	s.dated, s.expires = fmt.Sprint("dated/", s.names), time.Now().Add(life).Truncate(time.Millisecond)
	s.then(http.MethodPut, s.dated, nil, func(reply wire.Reply) error {
		if !s.mustLive() { // the request took so long that the time may have passed
			return nil
		}
		return s.expect("", http.StatusCreated, http.StatusOK)(reply)
	}, wire.Field{Name: "Stream-Expires-At", Value: s.expires.UTC().Format(time.RFC3339Nano)})
}

// mustLive reports whether no node's clock has reached the expiry time.
func (s *sequencer) mustLive() bool { return time.Until(s.expires) > s.world.notes.skew }

// checkDated reads the stream, which must not postpone its expiry.
func (s *sequencer) checkDated() {
	expired := time.Since(s.expires) > s.world.notes.skew
	s.then(http.MethodGet, s.dated+"?offset=-1", nil, func(reply wire.Reply) error {
		switch {
		case expired:
			s.dated = ""
			return s.expect(kindExpiresAt, http.StatusNotFound)(reply)
		case s.mustLive():
			return s.expect("", http.StatusOK)(reply)
		}
		return nil
	})
}
