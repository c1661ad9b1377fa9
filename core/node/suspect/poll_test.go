package suspect

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestPoll(t *testing.T) {
	// A voter is suspect (s), a witness (n), a witness that is a second late (l), has not voted
	// (a), or is down (d).
	for _, c := range []struct {
		voters string
		lost   bool
		err    error
		takes  time.Duration
	}{
		{"n", false, nil, 0},
		{"s", true, nil, 0},
		{"ns", false, nil, 0},
		{"nnd", false, nil, 0},
		{"snn", false, nil, 0},
		{"snl", false, nil, time.Second},
		{"snd", true, nil, pollTimeout},
		{"ssn", true, nil, 0},
		{"ssd", true, nil, 0},
		{"sna", true, nil, 0},
		{"nna", false, nil, 0},
		{"naa", false, nil, 0},
		{"nad", false, nil, suspectTimeout},
		{"ndd", false, ErrNoMajority, pollTimeout},
		{"sdd", false, ErrNoMajority, pollTimeout},
		{"ssnnn", false, nil, 0},
		{"ssnnd", true, nil, pollTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			lost, err := Poll(t.Context(), strings.Split(c.voters, ""), func(_ context.Context, voter string) (Answer, error) {
				if voter == "d" || voter == "l" && time.Since(began) < time.Second {
					return Answer{}, errors.New("no answer")
				}
				return Answer{Suspect: voter == "s", Voted: voter != "a"}, nil
			})
			if took := time.Since(began); lost != c.lost || err != c.err || took != c.takes {
				t.Errorf("%s: %t, %v after %v, want %t, %v after %v", c.voters, lost, err, took, c.lost, c.err, c.takes)
			}
		})
	}
}
