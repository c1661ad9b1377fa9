package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
	"weak"

	"ursula/core/base/backoff"
	"ursula/core/base/iolock"
	"ursula/core/base/pacer"
	"ursula/core/cold"
	"ursula/core/node/datadir"
	"ursula/core/node/replica"
	"ursula/core/storage/raftlog"
	"ursula/core/stream"
)

const (
	// ScrubFile is the file in the data directory that says when the journal was last scrubbed.
	ScrubFile = "scrubbed.json"

	scrubEvery   = 24 * time.Hour
	scrubLead    = time.Hour        // the most by which a member scrubs early
	scrubRetry   = 5 * time.Minute  // pause after a failure
	scrubCheck   = time.Hour        // interval between two readings of the clock, which may jump
	scrubTimeout = 15 * time.Second // time allowed for a group to commit an entry
)

// Scrubber removes deleted bytes from the node's journal, Raft snapshots and stream index: once a
// day, and on request. Its methods may be called concurrently.
type Scrubber struct {
	groups    *replica.Set
	host      *Host
	proposer  *proposer
	flusher   *cold.Flusher
	indexer   *indexer
	logs      *raftlog.Set // nil without a journal
	directory *datadir.Directory
	pacer     *pacer.Pacer
	free      func()        // see Options.FreeRemoved
	every     time.Duration // interval between scrubs; differs between members
	now       func() time.Time
	log       *slog.Logger

	turn chan struct{} // a semaphore that serializes scrubs of the journal

	recording iolock.Mutex   // held while ScrubFile is replaced
	caughtUp  bool           // the flusher knows of the downtime already; only for Run
	daily     *scrubProgress // progress of Run's unfinished scrub, or nil; only for Run
}

// scrubProgress is what the attempts at one scrub have done. Rewriting the indexes of a large node
// takes many minutes, so a group that keeps failing must not make the others repeat that.
type scrubProgress struct {
	began time.Time
	// rewritten has the replicas whose indexes and digests have no bytes that were deleted before
	// began. The pointers are weak, because the tables of a dropped replica are deleted only once
	// nothing refers to it.
	rewritten map[weak.Pointer[replica.Group]]bool
}

func (s *Scrubber) begin() *scrubProgress {
	return &scrubProgress{s.now(), make(map[weak.Pointer[replica.Group]]bool)}
}

// NewScrubber returns the scrubber of an open node, which must not be an edge. A node has at most
// one.
func NewScrubber(n *Node) *Scrubber {
	return &Scrubber{
		groups:    n.groups,
		host:      n.host,
		proposer:  n.proposer,
		flusher:   n.store.flusher,
		indexer:   n.indexer,
		logs:      n.journal.logs,
		directory: n.directory,
		pacer:     n.options.Pacer,
		free:      n.options.FreeRemoved,
		every:     scrubEvery - time.Duration(n.phase()*float64(scrubLead)),
		now:       n.options.Now,
		log:       n.options.Logger,
		turn:      make(chan struct{}, 1),
	}
}

// Objects begins a scrub of the objects of the groups that this node leads (cold.Flusher.Scrub). It
// returns a function that reports the progress.
func (s *Scrubber) Objects() func() []cold.ScrubReport { return s.progress(s.flusher.Scrub()) }

// ObjectsAcceptingLoss is like Objects, for cold.Flusher.ScrubAcceptingLoss.
func (s *Scrubber) ObjectsAcceptingLoss() func() []cold.ScrubReport {
	return s.progress(s.flusher.ScrubAcceptingLoss())
}

func (s *Scrubber) progress(ticket uint64) func() []cold.ScrubReport {
	return func() []cold.ScrubReport {
		defer s.free() // the store may be in the data directory
		return s.flusher.Scrubbed(ticket)
	}
}

// Journal returns nil once neither the journal nor a Raft snapshot nor the index has bytes that
// were deleted before the call. It needs a quorum in each group that has a replica here. It must
// return before the node is closed.
func (s *Scrubber) Journal(ctx context.Context) error { return s.attempt(ctx, s.begin()) }

// attempt is like Journal, for the bytes that were deleted before p.began.
func (s *Scrubber) attempt(ctx context.Context, p *scrubProgress) error {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	// The scrub's snapshots and tables are paced as jobs of their own.
	defer s.pacer.Begin(pacer.Scrub, 0, nil).End()
	var errs []error
	var tables []uint64
	if s.logs != nil {
		tables = s.oldTables(p)
	}
	for _, g := range s.groups.All() {
		if err := s.discardLog(ctx, g, p); err != nil && s.groups.Get(g.ID) == g {
			errs = append(errs, fmt.Errorf("group %d: %w", g.ID, err))
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if s.logs == nil {
		return nil
	}
	if err := errors.Join(append(errs, s.host.deleteDropped(ctx), s.logs.Rewrite())...); err != nil {
		return err
	}
	if err := s.indexer.purge(ctx, tables); err != nil {
		return err
	}
	s.free()
	return s.record(p.began)
}

// oldTables returns the tables that a scrub must see deleted: all but those of the indexes that it
// has rewritten.
func (s *Scrubber) oldTables(p *scrubProgress) []uint64 {
	tables, clean := s.indexer.tables.IDs(), make(map[uint64]bool)
	for _, g := range s.groups.All() {
		if p.rewritten[weak.Make(g)] {
			g.View(func(m *stream.Machine) { m.EachTable(func(t stream.Table, _ int) { clean[t.ID()] = true }) })
		}
	}
	return slices.DeleteFunc(tables, func(id uint64) bool { return clean[id] })
}

// maxForksNamed bounds the result of Scrubber.Forks.
const maxForksNamed = 1000

// Forks returns the names of the forks that this node's replicas have of the given streams, by
// source. Each source has an equal share of maxForksNamed, so that one with many forks hides no
// other.
func (s *Scrubber) Forks(sources []string) (map[string][]string, error) {
	if len(sources) == 0 {
		return nil, nil
	}
	remaining, forks := make(map[stream.Name]int), make(map[string][]string)
	for _, source := range sources {
		remaining[stream.Name(source)] = maxForksNamed / len(sources)
	}
	for _, g := range s.groups.All() {
		state := g.Engine.Replica().Freeze()
		state.EachFork(func(fork, source stream.Name) {
			if remaining[source] > 0 {
				remaining[source]--
				forks[string(source)] = append(forks[string(source)], string(fork))
			}
		})
		err := state.Err()
		state.Release()
		if err != nil {
			return nil, fmt.Errorf("list the forks of group %d: %w", g.ID, err)
		}
	}
	return forks, nil
}

var errSplitting = errors.New("a split is not finished, and the snapshot has the new group's first state")

// discardLog replaces a replica's tables, snapshot and log. It removes trimmed bytes from digests,
// and then commits an entry that does nothing: after it the replica has all earlier deletions, and
// the one entry that a log must keep has no deleted bytes.
func (s *Scrubber) discardLog(ctx context.Context, g *replica.Group, p *scrubProgress) error {
	if g.Log == nil {
		return nil
	}
	var digests, rewrite error
	rewritten := p.rewritten[weak.Make(g)]
	if !rewritten {
		// After an error, still scrub the other bytes.
		_, digests = restartDigests(ctx, s.proposer, g)
	}
	committing, cancel := context.WithTimeout(ctx, scrubTimeout)
	defer cancel()
	if err := s.proposer.Do(committing, g.ID, &stream.Command{Op: stream.OpSweep}); err != nil {
		return err
	}
	if err := g.Engine.Confirm(committing); err != nil {
		return err
	}
	index, splitting := g.Raft.Applied(), g.Engine.Replica().Child() != nil
	if !rewritten {
		rewrite = s.indexer.rewrite(ctx, g)
		p.rewritten[weak.Make(g)] = digests == nil && rewrite == nil
	}
	if err := errors.Join(digests, rewrite, g.Raft.DiscardLog(ctx, index)); err != nil || !splitting {
		return err
	}
	return errSplitting
}

// Run scrubs the journal whenever the last scrub is a day old, until ctx ends. It must return
// before the node is closed.
func (s *Scrubber) Run(ctx context.Context) {
	for {
		if backoff.Sleep(ctx, s.scrubIfDue(ctx)) != nil {
			return
		}
	}
}

// scrubIfDue returns when to call it again.
func (s *Scrubber) scrubIfDue(ctx context.Context) time.Duration {
	age := s.age()
	if age >= 0 && age < s.every {
		s.daily = nil // a scrub on request may have done its work
		return min(s.every-age, scrubCheck)
	}
	if age > scrubEvery+2*scrubCheck && !s.caughtUp {
		// The node was off, and nobody may have examined the objects of those days.
		s.flusher.CatchUp(s.now().Add(-age))
		s.caughtUp = true
	}
	if p := s.daily; p == nil || s.now().Before(p.began) || s.now().Sub(p.began) >= s.every {
		// The other groups are due again.
		s.daily = s.begin()
	}
	if err := s.attempt(ctx, s.daily); err != nil {
		if ctx.Err() == nil {
			s.log.Warn("cannot remove deleted bytes from the journal; trying again", "error", err)
		}
		return scrubRetry
	}
	s.caughtUp, s.daily = false, nil
	return scrubCheck
}

// scrubRecord is the content of ScrubFile.
type scrubRecord struct {
	Began time.Time `json:"began"` // the last complete scrub, by the node's clock
}

// age returns the time since the last scrub began. A directory without a record counts from now. A
// record that cannot be read counts as old.
func (s *Scrubber) age() time.Duration {
	now := s.now()
	content, err := s.directory.Load(ScrubFile)
	if err == nil && content == nil {
		if err := s.record(now); err != nil {
			s.log.Warn("cannot record when the journal is to be scrubbed", "error", err)
		}
		return 0
	}
	var last scrubRecord
	if err != nil || json.Unmarshal(content, &last) != nil {
		return scrubEvery
	}
	return now.Sub(last.Began)
}

func (s *Scrubber) record(began time.Time) error {
	content, err := json.Marshal(scrubRecord{began.UTC()})
	if err != nil {
		return err
	}
	s.recording.Lock()
	defer s.recording.Unlock()
	return s.directory.Save(ScrubFile, content)
}
