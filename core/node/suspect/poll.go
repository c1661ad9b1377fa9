package suspect

import (
	"context"
	"errors"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/rpc"
)

// Call asks a node whether its replica of a group is suspect. Its handler is Tracker.IsSuspect.
const Call = rpc.JSON[uint32, bool](rpc.Suspect)

const (
	// pollTimeout is how long a leader waits for a voter whose answer could spare a renewal.
	pollTimeout = 3 * time.Second
	askPause    = 20 * time.Millisecond
)

// ErrNoMajority says that too few voters have answered a poll.
var ErrNoMajority = errors.New("no majority of the voters has said whether its start was suspect")

// Poll reports whether a group may have lost acknowledged entries. That is so unless each majority
// of its voters has one that is known not to be suspect. It returns as soon as the answers decide.
func Poll(ctx context.Context, voters []string, isSuspect func(ctx context.Context, voter string) (bool, error)) (bool, error) {
	polling, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	answers := make(chan bool, len(voters))
	for _, voter := range voters {
		go func() {
			for { // a voter that is starting answers only once it is open
				if suspect, err := isSuspect(polling, voter); err == nil {
					answers <- suspect
					return
				}
				if backoff.Sleep(polling, askPause) != nil {
					return
				}
			}
		}()
	}
	majority, suspects, others := len(voters)/2+1, 0, 0
	for suspects < majority && len(voters)-others >= majority {
		select {
		case suspect := <-answers:
			if suspect {
				suspects++
			} else {
				others++
			}
		case <-polling.Done():
			if ctx.Err() != nil || suspects+others < majority {
				return false, ErrNoMajority
			}
			return true, nil
		}
	}
	return suspects >= majority, nil
}
