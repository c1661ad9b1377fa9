package sim

import (
	"fmt"
	"strings"
	"testing"

	"ursula/cmd/ursula/config"
)

func TestTheNumberOfJournalShardsMayChangeAfterAPowerCut(t *testing.T) {
	play(t, scenePlan(3), func(s *scene) {
		for _, shards := range []int{3, 0, 2} {
			s.must(s.AwaitHealthy())
			s.write(20)
			for _, n := range s.Nodes() {
				n.PowerOff()
			}
			for _, n := range s.Nodes() {
				n.Config.JournalShards = shards
				n.Start()
			}
		}
		s.must(s.AwaitHealthy())
		s.requireWritten()
	})
}

func TestANodeWarnsIfItHasFewerJournalShardsThanConfigured(t *testing.T) {
	for memory, warns := range map[int64]bool{2 << 30: true, 3 << 30: false, config.MinMemory: true} {
		t.Run(fmt.Sprint(memory>>20, "MiB"), func(t *testing.T) {
			p := scenePlan(1)
			p.Config.JournalShards = 3
			p.Config = p.Config.FitMemory(memory)
			play(t, p, func(s *scene) {
				s.must(s.AwaitHealthy())
				if log := s.Nodes()[0].Log(); strings.Contains(log, "journal-shards is lower") != warns {
					s.Fail(fmt.Errorf("want a warning: %t, but the log is\n%s", warns, log))
				}
			})
		})
	}
}
