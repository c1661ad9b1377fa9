package sim

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"ursula/core/storage/vfs/faultfs"
)

// spaceToStart returns the free bytes that docs/operate/troubleshooting.md demands for a server's
// next start.
func (s *Server) spaceToStart() int64 {
	restart := int64(s.cluster.Plan.Shards+1) * 4 << 10
	if store := s.servedWith.Load(); store == nil || *store != s.Config.Cold.Store.URL {
		return restart + 32<<10
	}
	return restart
}

// With less than the documented space, a new node may exit, but must name the cause and join once
// it has space.
func TestAFirstStartOnAFullDisk(t *testing.T) {
	play(t, scenePlan(3), func(s *scene) {
		s.write(1)
		node := s.others(s.leader())[0]
		for free, enough := int64(0), false; !enough; free += faultfs.PageSize {
			s.must(s.ReplaceDisk(node, func() {
				enough = free >= node.spaceToStart()
				disk := node.last().disk
				disk.SetFree(free)
				time.Sleep(10 * time.Second)
				if !node.Running() && (enough || !errors.Is(node.Err(), syscall.ENOSPC)) {
					s.Fail(fmt.Errorf("%s exited with %d bytes free: %w", node, free, node.Err()))
				}
				disk.SetFree(-1)
				node.Start()
			}))
			s.write(1)
		}
		s.requireWritten()
	})
}
