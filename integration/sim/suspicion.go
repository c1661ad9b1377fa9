package sim

import (
	"bytes"
	"slices"
	"sync"
	"time"
)

// A node logs these when a start is suspect, and when it has recovered from that.
const (
	suspectLine   = "this start may have lost acknowledged data"
	recoveredLine = "recovered from its suspect start"
)

// suspicions records when nodes are suspect, and whether the simulation has given them a reason.
// See docs/internals/decisions/0045-a-suspect-start-is-a-restore.md. It is safe for concurrent use.
type suspicions struct {
	mu sync.Mutex
	// sound has the servers whose disks have met nothing that excuses a suspect start, since they
	// last ran without suspicion.
	sound     map[*Server]bool
	episodes  []*suspectEpisode
	unfounded []string    // the log lines of suspect starts on sound disks
	losses    []time.Time // the power cuts of a standalone node that was serving
}

// suspectEpisode is the time from a suspect start to the recovery, or to the end of the process.
type suspectEpisode struct {
	process  *process
	from, to time.Time // to is zero until then
}

// logged is called with each line that a living process logs.
func (s *suspicions) logged(p *process, line []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case bytes.Contains(line, []byte(suspectLine)):
		s.episodes = append(s.episodes, &suspectEpisode{process: p, from: time.Now()})
		if s.sound[p.server] && !p.metDiskError() && !p.server.corrupted.Load() {
			s.unfounded = append(s.unfounded, p.server.ID+": "+string(line))
		}
	case bytes.Contains(line, []byte(recoveredLine)):
		s.endEpisode(p)
		s.sound[p.server] = true
	}
}

// served is called when a living process becomes ready.
func (s *suspicions) served(p *process) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sound[p.server] = s.episodeOf(p) == nil
}

// ended is called when a process ends. The server's mutex must be held.
func (s *suspicions) ended(p *process, powerLoss bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.endEpisode(p) || powerLoss || p.metDiskError() {
		s.sound[p.server] = false
	}
	server := p.server
	standalone := !server.edge && server.Config.Cluster.Listen == "" && server.cluster.Plan.FeatureVersion == 0
	if powerLoss && standalone && p.serves() && p.stopping.Err() == nil {
		s.losses = append(s.losses, time.Now())
	}
}

// replaced is called when a server gets another disk.
func (s *suspicions) replaced(server *Server) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sound[server] = false
}

// episodeOf returns nil unless a process is suspect. It requires s.mu to be held.
func (s *suspicions) episodeOf(p *process) *suspectEpisode {
	if i := slices.IndexFunc(s.episodes, func(e *suspectEpisode) bool { return e.process == p && e.to.IsZero() }); i >= 0 {
		return s.episodes[i]
	}
	return nil
}

// endEpisode reports whether a process was suspect. It requires s.mu to be held.
func (s *suspicions) endEpisode(p *process) bool {
	e := s.episodeOf(p)
	if e != nil {
		e.to = time.Now()
	}
	return e != nil
}

// metDiskError reports whether an operation of the process has failed, or has found the disk full.
// That may tear the journal, or keep the process from recording its run.
func (p *process) metDiskError() bool { return p.diskFailed.Load() || p.disk.Faults() > 0 }
