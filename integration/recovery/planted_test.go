package recovery

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"ursula/integration/wire"
)

// written returns a model of one stream after its creation and three acknowledged appends.
func written() (*model, []*state) {
	s := newStream("s")
	m, of := &model{streams: []*stream{s}}, &life{name: "s"}
	for range 4 {
		last := newRecord(s.current().last, of, 0, &m.serial)
		s.states = append(s.states, &state{life: of, last: last, marker: last.marker})
	}
	return m, s.states[1:]
}

func TestMatchFindsPlantedFaults(t *testing.T) {
	m, states := written()
	m.secureFound(map[string]bool{states[2].marker: true})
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
			reply = wire.Reply{Status: http.StatusOK, Body: slices.Concat(reply.Body, states[i].last.body())}
		}
		if _, err := match("s", reply, m.outcomes()["s"], `lost: the fork "v1/s"`); (err == nil) != c.ok {
			t.Errorf("%s: got %v, want ok=%v", name, err, c.ok)
		}
	}
}

func TestOnlyAListedForkWithoutSourceAndAppendsMayBeLost(t *testing.T) {
	const listed = `lost: the fork "v1/f"`
	_, states := written()
	source := states[3]
	fork, gone := []*state{{life: &life{name: "f", source: source}, last: source.last}}, wire.Reply{Status: http.StatusNotFound}
	for _, c := range []struct {
		safe   bool
		own    int
		report string
		ok     bool
	}{{false, 0, listed, true}, {false, 0, "", false}, {true, 0, listed, false}, {false, 1, listed, false}} {
		source.safe, fork[0].appends = c.safe, c.own
		if _, err := match("f", gone, fork, c.report); (err == nil) != c.ok {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestASafeSourceIsAtRiskOnlyIfItAndItsForkWereDeleted(t *testing.T) {
	for _, c := range [][2]bool{{false, false}, {true, false}, {false, true}, {true, true}} {
		fork := &state{life: &life{deleted: c[0], source: &state{life: &life{deleted: c[1]}, safe: true}}}
		if got := fork.sourceAtRisk(); got != (c == [2]bool{true, true}) {
			t.Errorf("fork and source deleted %v: at risk is %v", c, got)
		}
	}
}

func TestCheckResumeFindsPlantedFaults(t *testing.T) {
	_, states := written()
	now := states[1]
	for name, c := range map[string]struct {
		was, resume *record
		ok          bool
	}{
		"the end of the common part": {states[3].last, now.last, true},
		"past the common part":       {states[3].last, states[2].last, false},
		"needlessly early":           {states[3].last, nil, false},
		"a valid offset is refused":  {states[0].last, nil, false},
	} {
		offset := fmt.Sprintf("%016d_%016d", c.resume.position(), 0)
		if err := checkResume(offset, issued{now.life, c.was}, now); (err == nil) != c.ok {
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
		if err := s.noteETag("same", page{last: states[i].last}); (err == nil) != ok {
			t.Errorf("ETag %d: got %v", i, err)
		}
	}
}
