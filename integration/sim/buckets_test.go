package sim

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

// request sends a request without a body, and returns its status.
func (s *scene) request(n *Server, method, path string) (int, error) {
	request, err := http.NewRequestWithContext(context.Background(), method, n.URL()+path, nil)
	if err != nil {
		return 0, err
	}
	response, err := s.transport.RoundTrip(request)
	if err != nil {
		return 0, err
	}
	return response.StatusCode, response.Body.Close()
}

func (s *scene) expect(n *Server, method, path string, want int) {
	if status, err := s.request(n, method, path); status != want {
		s.must(fmt.Errorf("%s %s is %d (%v), want %d", method, path, status, err, want))
	}
}

// TestADeletionAndACreationDoNotLivelock creates a stream at each moment of its bucket's deletion.
// Exactly one of them wins.
func TestADeletionAndACreationDoNotLivelock(t *testing.T) {
	p := scenePlan(1)
	p.Config.Groups, p.SyncLatency = 2, 5*time.Millisecond
	play(t, p, func(s *scene) {
		node := s.Nodes()[0]
		for i := range 400 {
			bucket := fmt.Sprint("/bucket-", i)
			s.expect(node, http.MethodPut, bucket, http.StatusCreated)
			var both errgroup.Group
			var deleted, created int
			both.Go(func() (err error) {
				deleted, err = s.request(node, http.MethodDelete, bucket)
				return err
			})
			both.Go(func() (err error) {
				time.Sleep(time.Duration(i%40) * time.Millisecond)
				created, err = s.request(node, http.MethodPut, bucket+"/a")
				return err
			})
			s.must(both.Wait())
			if got := [2]int{deleted, created}; got != [2]int{204, 404} && got != [2]int{409, 201} {
				s.must(fmt.Errorf("round %d: the deletion gets %d, and the creation %d", i, deleted, created))
			}
		}
	})
}

// TestSplitGroupsAreAskedConcurrently deletes a bucket after one group has split into many.
func TestSplitGroupsAreAskedConcurrently(t *testing.T) {
	p := scenePlan(4)
	p.Config.Groups, p.PerNode, p.Config.Cold.Store.URL, p.NetworkLatency = 1, 4, StoreURL, 2*time.Millisecond
	play(t, p, func(s *scene) {
		node := s.Nodes()[0]
		s.await(func() error {
			if status, err := s.status(node); len(status.Groups) < 16 {
				return fmt.Errorf("there are %d groups (%v)", len(status.Groups), err)
			}
			return nil
		})
		s.must(s.AwaitHealthy())
		time.Sleep(calm) // until the leaders have spread
		s.expect(node, http.MethodPut, "/bucket", http.StatusCreated)
		began := time.Now()
		s.expect(node, http.MethodDelete, "/bucket", http.StatusNoContent)
		// There are four passes over all groups: two that close the creation fences, one for
		// leftovers, and one that removes the fences.
		const passes = 4
		if took := time.Since(began); took > passes*100*p.NetworkLatency {
			s.must(fmt.Errorf("the deletion takes %v", took))
		}
	})
}
