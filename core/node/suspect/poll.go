package suspect

import (
	"context"
	"errors"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/rpc"
)

// Call is a new leader's question to a voter of its group. Tracker.Answer answers it.
const Call = rpc.JSON[Election, Answer](rpc.Suspect)

// Election names the term in which the caller was elected.
type Election struct {
	Group uint32 `json:"group"`
	Term  uint64 `json:"term"`
}

// Answer is what a voter knows of a new leader's log.
type Answer struct {
	// Suspect means that the voter may lack entries that it has acknowledged.
	Suspect bool `json:"suspect"`
	// Voted means that the voter has elected the leader, whose log therefore has all entries that
	// the voter has and that may be committed.
	Voted bool `json:"voted"`
}

const (
	// pollTimeout is how long a leader waits for a voter whose answer could spare a renewal.
	pollTimeout = 3 * time.Second
	// suspectTimeout is how long it waits for an answer that could call for one, once a majority
	// has answered and none is suspect.
	suspectTimeout = 200 * time.Millisecond
	askPause       = 20 * time.Millisecond
)

// ErrNoMajority says that too few voters have answered a poll.
var ErrNoMajority = errors.New("no majority of the voters has said whether its start was suspect")

// Poll reports whether a new leader's log may lack acknowledged entries. That is so if a voter is
// suspect, unless each majority has a witness: a voter that has voted, and is not suspect. Poll
// returns as soon as the answers decide.
func Poll(ctx context.Context, voters []string, ask func(ctx context.Context, voter string) (Answer, error)) (bool, error) {
	polling, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	answers := askAll(polling, voters, ask)
	votes := tally{voters: len(voters)}
	var noSuspect <-chan time.Time
	for !votes.decided() {
		if votes.suspects > 0 {
			noSuspect = nil
		} else if votes.answers == votes.majority() {
			noSuspect = time.After(suspectTimeout)
		}
		select {
		case a := <-answers:
			votes.add(a)
		case <-noSuspect:
			return false, nil
		case <-polling.Done():
			if ctx.Err() != nil || votes.answers < votes.majority() {
				return false, ErrNoMajority
			}
			return votes.mayHaveLost(), nil
		}
	}
	return votes.mayHaveLost(), nil
}

// askAll asks each voter until it answers or ctx ends. A node that is starting answers only once it
// is open.
func askAll(ctx context.Context, voters []string, ask func(context.Context, string) (Answer, error)) <-chan Answer {
	answers := make(chan Answer, len(voters))
	for _, voter := range voters {
		go func() {
			for {
				if a, err := ask(ctx, voter); err == nil {
					answers <- a
					return
				}
				if backoff.Sleep(ctx, askPause) != nil {
					return
				}
			}
		}()
	}
	return answers
}

// tally counts the answers to a poll.
type tally struct{ voters, answers, suspects, witnesses int }

func (t *tally) add(a Answer) {
	t.answers++
	if a.Suspect {
		t.suspects++
	} else if a.Voted {
		t.witnesses++
	}
}

func (t *tally) majority() int { return t.voters/2 + 1 }

// witnessed reports whether each majority has a witness.
func (t *tally) witnessed() bool { return t.voters-t.witnesses < t.majority() }

func (t *tally) mayHaveLost() bool { return t.suspects > 0 && !t.witnessed() }

// decided reports whether no further answer can change mayHaveLost.
func (t *tally) decided() bool {
	return t.witnessed() || t.answers == t.voters || t.suspects > 0 && t.answers-t.witnesses >= t.majority()
}
