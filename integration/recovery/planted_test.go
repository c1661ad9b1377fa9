package recovery

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// written returns a model of one stream after its creation and three acknowledged appends.
func written() (*model, []*state) {
	s := newStream("s")
	var states []*state
	for i := range 4 {
		w := &state{Before: s.Last, Life: s.Last.Life, Count: i + 1, Attempts: 1,
			Stream: "s", Kind: linear.Append, Token: linear.Token{Client: 1, Seq: i}, Size: 100, Tail: int64(100 * (i + 1))}
		if w.Record = w; i == 0 {
			w.Kind, w.Life, w.Inherits, w.Base = linear.Create, w, []linear.Token{w.Token}, w.Tail
		}
		s.Last, states = w, append(states, w)
	}
	return &model{streams: []*stream{s}}, states
}

// forkOf returns the creation of a fork.
func forkOf(source *state) *state {
	fork := &state{Before: new(state), Forked: source, Record: source.Record, Stream: "f", Kind: linear.Create}
	fork.Life = fork
	return fork
}

func TestMatchFindsPlantedFaults(t *testing.T) {
	m, states := written()
	m.secureFound(map[string]bool{marker(states[2]): true})
	for name, c := range map[string]struct {
		records []int // nil: the stream is gone
		ok      bool
	}{
		"everything":                {[]int{0, 1, 2, 3}, true},
		"what the journal had":      {[]int{0, 1, 2}, true},
		"less than the journal had": {[]int{0, 1}, false},
		"a gap":                     {[]int{0, 2, 3}, false},
		"a duplicate":               {[]int{0, 1, 2, 2}, false},
		"another order":             {[]int{0, 2, 1, 3}, false},
		"no stream":                 {nil, false},
	} {
		reply := wire.Reply{Status: http.StatusNotFound}
		for _, i := range c.records {
			reply = wire.Reply{Status: http.StatusOK, Body: slices.Concat(reply.Body, states[i].Body()), Header: http.Header{}}
			reply.Header.Set("Stream-Next-Offset", fmt.Sprintf("%d_0", len(reply.Body)))
			reply.Header.Set("Stream-Up-To-Date", "true")
		}
		if _, err := m.match("s", reply, m.outcomes()["s"], `lost: the fork "v1/s"`); (err == nil) != c.ok {
			t.Errorf("%s: got %v, want ok=%v", name, err, c.ok)
		}
	}
}

func TestOnlyAListedForkWithoutSourceAndAppendsMayBeLost(t *testing.T) {
	const listed = `lost: the fork "v1/f"`
	m, states := written()
	source := states[3]
	created, gone := forkOf(source), wire.Reply{Status: http.StatusNotFound}
	for _, c := range []struct {
		safe   bool
		own    int
		report string
		ok     bool
	}{{false, 0, listed, true}, {false, 0, "", false}, {true, 0, listed, false}, {false, 1, listed, false}} {
		fork := []*state{created}
		if m.of(source).safe = c.safe; c.own > 0 {
			fork[0] = &state{Before: created, Life: created, Stream: "f", Kind: linear.Append, Size: 100, Tail: 100}
			fork[0].Record = fork[0]
		}
		if _, err := m.match("f", gone, fork, c.report); (err == nil) != c.ok {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestASafeSourceIsAtRiskOnlyIfItAndItsForkWereDeleted(t *testing.T) {
	for _, c := range [][2]bool{{false, false}, {true, false}, {false, true}, {true, true}} {
		m, states := written()
		fork := forkOf(states[3])
		m.of(states[3]).safe, m.of(fork).deleted, m.of(states[0]).deleted = true, c[0], c[1]
		if got := m.sourceAtRisk(fork); got != (c == [2]bool{true, true}) {
			t.Errorf("fork and source deleted %v: at risk is %v", c, got)
		}
	}
}

func TestCheckResumeFindsPlantedFaults(t *testing.T) {
	m, states := written()
	now := states[1]
	for name, c := range map[string]struct {
		was, resume *state
		ok          bool
	}{
		"the end of the common part": {states[3], now, true},
		"past the common part":       {states[3], states[2], false},
		"needlessly early":           {states[3], nil, false},
		"a valid offset is refused":  {states[0], nil, false},
	} {
		offset := fmt.Sprintf("%016d_%016d", position(c.resume), 0)
		if err := m.checkResume(offset, c.was, now); (err == nil) != c.ok {
			t.Errorf("%s: got %v, want ok=%v", name, err, c.ok)
		}
	}
}

func TestAReusedOffsetOrETagIsFound(t *testing.T) {
	m, states := written()
	s := m.streams[0]
	for i, ok := range []bool{true, false} {
		if err := s.noteOffset("same", states[i]); (err == nil) != ok {
			t.Errorf("offset %d: got %v", i, err)
		}
		if err := s.noteETag("same", states[i]); (err == nil) != ok {
			t.Errorf("ETag %d: got %v", i, err)
		}
	}
}
