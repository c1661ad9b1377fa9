//go:build invariants

package sim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"ursula/core/base/buggify"
)

// TestAFailedReadIsNeverCalledDamage fails the first read of a kind of file in one life of a node,
// a later one in the next, and so on. The node may exit, but must not report damage, and must have
// all data afterwards.
func TestAFailedReadIsNeverCalledDamage(t *testing.T) {
	for _, files := range []string{".json", "journal/.seg", "groups/.snap", "index/.sst", "cold/.cold"} {
		t.Run(strings.ReplaceAll(files, "/", ""), func(t *testing.T) {
			p := scenePlan(1)
			c := &p.Config
			c.Groups, c.Limits.CacheStreams, c.SegmentBytes, c.Hot.Bytes, c.Cold.Interval = 1, 4, 128<<10, 256<<10, time.Second
			play(t, p, func(s *scene) {
				s.write(3) // more than stays in memory
				s.fillIndex(s.Nodes()[0])
				time.Sleep(2 * c.Cold.Interval)
				if !s.snapshot(context.Background()) {
					s.must(errors.New("the node took no snapshot"))
				}
				s.write(1)
				n := 1
				for s.restartWithFailedRead(files, n) {
					n += 1 + n/8 // each start adds to the journal
				}
				if n == 1 {
					s.must(errors.New("no read has failed"))
				}
				s.requireNoDamageReported()
			})
		})
	}
}

// restartWithFailedRead restarts the node and reads its streams, while the n-th read of some files
// fails. It reports whether there were so many.
func (s *scene) restartWithFailedRead(files string, n int) (failed bool) {
	last, seen := n, 0
	if strings.HasPrefix(files, "index/") { // it tries three times
		last += 2
	}
	s.Nodes()[0].Kill()
	defer s.seams.add(func(c call) (e callFate) {
		if c.seam == diskSeam && !c.changes && strings.HasSuffix(c.name, files) {
			if seen++; seen >= n && seen <= last {
				failed, e.fault = true, buggify.Broken
			}
		}
		return e
	})()
	s.must(s.Start(context.Background()))
	s.requireWritten()
	return failed
}

// requireNoDamageReported looks at all that the servers have logged, and at the errors with which
// they exited.
func (s *scene) requireNoDamageReported() {
	damage := regexp.MustCompile(`(?i)damaged|corrupt|from a backup|ctl recover|delete it`)
	log, err := os.ReadFile(filepath.Join(s.Dir, "servers.log"))
	s.must(err)
	for line := range strings.Lines(string(log)) {
		if damage.MatchString(line) {
			s.must(fmt.Errorf("damage is reported: %s", line))
		}
	}
}
