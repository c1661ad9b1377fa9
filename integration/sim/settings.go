package sim

import (
	"fmt"
	"math/rand/v2"

	"ursula/cmd/ursula/config"
	backups "ursula/core/cold/backup"
)

// Choices has the settings in which the servers of a cluster differ. Each server draws one value
// from each list. An empty list leaves the value of Plan.Config.
type Choices struct {
	Backups       []backups.Schedule
	Zones         []string
	Compress      []config.Compress
	ColdCompress  []config.ColdCompress
	JournalShards []int
}

// configOf returns the settings of a server, except for its addresses and its role.
func (p Plan) configOf(id string) config.Config {
	c := p.Config
	source := func(setting string) *rand.Rand { return p.Rand(setting + " of " + id) }
	c.Backups = pickOr(source("backups"), p.Choices.Backups, c.Backups)
	c.Cluster.Zone = pickOr(source("zone"), p.Choices.Zones, c.Cluster.Zone)
	c.Compress = pickOr(source("compress"), p.Choices.Compress, c.Compress)
	c.Cold.Compress = pickOr(source("cold-compress"), p.Choices.ColdCompress, c.Cold.Compress)
	c.JournalShards = pickOr(source("journal-shards"), p.Choices.JournalShards, c.JournalShards)
	return c
}

func pickOr[T any](r *rand.Rand, choices []T, otherwise T) T {
	if len(choices) == 0 {
		return otherwise
	}
	return pick(r, choices...)
}

// settings returns what the server's next process runs with. A backup schedule applies only to a
// node with a shared store, so a change of store turns it on or off.
func (s *Server) settings() config.Config {
	c := s.Config
	if s.edge || !c.Cold.Store.Shared() {
		c.Backups = config.Default().Backups
	}
	return c
}

// describeChoices describes the settings that Choices covers.
func describeChoices(c config.Config) string {
	return fmt.Sprintf("backup-interval %v, backup-keep %d, zone %q, compress %s, cold-compress %s, journal-shards %d",
		c.Backups.Interval, c.Backups.Keep, c.Cluster.Zone, c.Compress, c.Cold.Compress, c.JournalShards)
}
