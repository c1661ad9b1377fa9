//go:build invariants

package sim

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/stream"
)

func playAtSeams(t *testing.T, scenario func(*scene)) {
	p := scenePlan(1)
	p.Config.Groups = 1
	play(t, p, scenario)
}

// TestAPanicOfRaftIsACrash fails the first read of the log in one start, the second in the next,
// and so on. Raft panics at some of them.
func TestAPanicOfRaftIsACrash(t *testing.T) {
	playAtSeams(t, func(s *scene) {
		node := s.Nodes()[0]
		s.write(1)
		for n := range 20 {
			node.Kill()
			remove := s.seams.add(func(c call) (e callFate) {
				if c.seam == raftSeam && c.possible == buggify.Broken {
					if n--; n == -1 {
						e.fault = buggify.Broken
					}
				}
				return e
			})
			s.must(s.Start(context.Background()))
			remove()
		}
		if s.counts[raftPanics] == 0 {
			s.must(errors.New("no read has made Raft panic"))
		}
		s.requireWritten()
	})
}

// TestALateProposalTakesEffect creates a stream after its request has failed.
func TestALateProposalTakesEffect(t *testing.T) {
	playAtSeams(t, func(s *scene) {
		node := s.Nodes()[0]
		remove := s.seams.add(func(c call) (e callFate) {
			if c.name == fmt.Sprint("propose operation ", stream.OpCreate) && !c.after {
				e = callFate{5 * time.Second, buggify.Late}
			}
			return e
		})
		s.expect(node, http.MethodPut, "/v1/stream/late", http.StatusServiceUnavailable)
		remove()
		s.expect(node, http.MethodHead, "/v1/stream/late", http.StatusNotFound)
		time.Sleep(6 * time.Second)
		s.expect(node, http.MethodHead, "/v1/stream/late", http.StatusOK)
	})
}
