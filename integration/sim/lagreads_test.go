package sim

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"ursula/integration/lib/wire"
)

// TestALaggingFollowerPassesReadsOn slows a follower's disk, but not so much that the node is
// suspended, and replaces a stream behind a backlog. Readers that wait there, and new ones, get the
// new state long before the replica has it.
func TestALaggingFollowerPassesReadsOn(t *testing.T) {
	p := scenePlan(3)
	p.Config.Groups = 1
	play(t, p, func(s *scene) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		succeed := func(reply wire.Reply, err error) wire.Reply {
			if err != nil || !reply.OK() {
				s.must(fmt.Errorf("a request got %v (%v)", reply, err))
			}
			return reply
		}
		slow := s.others(s.leader())[0]
		leader, follower := s.client(s.leader()), s.client(slow)
		succeed(leader.Create(ctx, "doc", []byte("old old old")))
		succeed(leader.Create(ctx, "backlog", nil))
		time.Sleep(5 * time.Second)
		reports, err := follower.FollowPrefix(ctx, "news/")
		s.must(err)
		defer reports.Close()

		defer slow.addDiskFault(diskFault{of: syncs, delay: 500 * time.Millisecond})()
		for range 100 {
			succeed(leader.Append(ctx, "backlog", []byte("x")))
		}
		succeed(leader.Delete(ctx, "doc"))
		tail := succeed(leader.Create(ctx, "doc", []byte("new"))).Next()
		succeed(leader.Do(ctx, http.MethodPut, "__ds/snapshot/doc?offset="+tail, []byte("new snapshot")))
		succeed(leader.Create(ctx, "news/a", []byte("new")))

		began := time.Now()
		for report := (wire.Report{}); report.Stream != "news/a"; {
			report, err = reports.Next()
			s.must(err)
		}
		for _, target := range []string{
			"doc?offset=-1&max_bytes=3", "doc?offset=-1&live=long-poll", "__ds/bootstrap/doc", "__ds/snapshot/doc?offset=" + tail,
		} {
			if reply := succeed(follower.Do(ctx, http.MethodGet, target, nil)); !bytes.Contains(reply.Body, []byte("new")) {
				s.must(fmt.Errorf("%s is %v", target, reply))
			}
		}
		if took := time.Since(began); took > 2*time.Second {
			s.must(fmt.Errorf("the reads took %v", took))
		}
	})
}
