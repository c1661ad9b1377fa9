package bench

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestLatencyCountsFromTheScheduledTime(t *testing.T) {
	for name, behind := range map[string]time.Duration{"on time": 0, "after a stall": time.Hour} {
		s, err := newSchedule(1000, 4)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.close)
		s.start = s.start.Add(-behind)
		var sent time.Time
		w := worker{id: 1, load: &loop{schedule: s, send: func(*conn, []byte) (head, error) {
			sent = time.Now()
			return head{}, nil
		}}}
		for i, want := range []time.Duration{time.Millisecond, 5 * time.Millisecond, 9 * time.Millisecond} {
			start, _, err := w.send(i, nil, nil)
			if err != nil || start.Sub(s.start) != want || sent.Before(start) {
				t.Errorf("%s: request %d counts from %v and was sent at %v, want %v; %v", name, i, start.Sub(s.start), sent.Sub(s.start), want, err)
			}
		}
	}
}

func TestClosingAScheduleWakesItsWorkers(t *testing.T) {
	s, err := newSchedule(1, 1)
	if err != nil {
		t.Fatal(err)
	}
	go s.close()
	if _, err := s.await(0, 3600); err == nil {
		t.Error("a closed schedule released a request")
	}
}

func TestARateThatIsNotSustainedIsNoted(t *testing.T) {
	target := failing(t, func(http.ResponseWriter, *http.Request) {})
	r, err := Append{Streams: 1, Payload: 1, Rate: 1e9}.Run(t.Context(), target, brief())
	if err != nil || !strings.Contains(strings.Join(r.Notes, " "), "did not sustain") {
		t.Errorf("%v, notes %q", err, r.Notes)
	}
}

func TestImpossibleRatesAreRefused(t *testing.T) {
	target := failing(t, func(http.ResponseWriter, *http.Request) {})
	for _, w := range []Append{{Streams: 1, Rate: -1}, {Streams: 1, Rate: 1, Pause: time.Second}} {
		if _, err := w.Run(t.Context(), target, brief()); err == nil {
			t.Errorf("%+v ran", w)
		}
	}
}
