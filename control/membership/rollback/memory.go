package rollback

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"ursula/control/membership"
)

// file persists the other data directories' acknowledgements.
const file = "acknowledged.json"

// pause is the time between two rounds of queries and saves. A killed node loses what it has
// learned since the last one.
const pause = 5 * time.Second

// peersPerRound is how many members a round queries. In a large cluster, acknowledgements spread by
// gossip within a few rounds.
const peersPerRound = 4

// answerTimeout bounds the queries to other members.
const answerTimeout = 2 * time.Second

// Directory keeps small files. Load returns nil for a file that is not there.
type Directory interface {
	Load(name string) ([]byte, error)
	Save(name string, content []byte) error
}

// Ask calls Memory.Answer on a peer.
type Ask func(ctx context.Context, peer, directory string) ([]byte, error)

// Memory records what other data directories have acknowledged. It is safe for concurrent use.
type Memory struct {
	directory Directory
	members   func() membership.List
	log       *slog.Logger

	mu      sync.Mutex
	known   Acknowledged
	unsaved bool
	rounds  int // query rounds so far
	source  func(note func(directory string, group uint32, end LogEnd))
}

// Open reads the file, if there is one.
func Open(d Directory, members func() membership.List, log *slog.Logger) (*Memory, error) {
	m := &Memory{directory: d, members: members, log: log, known: Acknowledged{}}
	content, err := d.Load(file)
	if err != nil || content == nil {
		return m, err
	}
	if err := json.Unmarshal(content, &m.known); err != nil {
		return nil, fmt.Errorf("%s: %w: delete it, unless the data directory of another member was restored from a copy", file, err)
	}
	return m, nil
}

// SetSource sets the source of acknowledgements, which calls note for all that this process has
// received so far.
func (m *Memory) SetSource(source func(note func(directory string, group uint32, end LogEnd))) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.source = source
}

// Answer returns what a data directory has acknowledged to this node: a LogEnd for each
// group, as JSON.
func (m *Memory) Answer(directory string) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.learn()
	return json.Marshal(m.known[directory])
}

// learn merges the acknowledgements from the source. The caller holds mu.
func (m *Memory) learn() {
	l := m.members()
	m.source(func(directory string, group uint32, end LogEnd) {
		if (l.Version == 0 || l.HasDisk(directory)) && m.known.Record(directory, group, end) {
			m.unsaved = true
		}
	})
	if l.Version > 0 {
		m.known.Prune(l)
	}
}

// Run periodically merges and saves the other members' records, so that any member can answer for
// those that are down. It saves once more when ctx ends.
func (m *Memory) Run(ctx context.Context, self string, ask Ask) {
	every := time.NewTicker(pause)
	defer every.Stop()
	for {
		select {
		case <-every.C:
			m.exchange(ctx, self, ask)
			m.save()
		case <-ctx.Done():
			m.save()
			return
		}
	}
}

func (m *Memory) exchange(ctx context.Context, self string, ask Ask) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	var asking sync.WaitGroup
	members := m.members().Members
	for _, peer := range m.next(self, members) {
		asking.Go(func() { m.learnFrom(ctx, self, peer, members, ask) })
	}
	asking.Wait()
}

// next returns the members to query in this round, in round-robin order.
func (m *Memory) next(self string, members []membership.Member) (ids []string) {
	for _, peer := range members {
		if peer.ID != self {
			ids = append(ids, peer.ID)
		}
	}
	if len(ids) <= peersPerRound {
		return ids
	}
	first := m.rounds * peersPerRound % len(ids)
	m.rounds++
	return slices.Concat(ids, ids)[first : first+peersPerRound]
}

// learnFrom asks one peer about the directories of all other members.
func (m *Memory) learnFrom(ctx context.Context, self, peer string, members []membership.Member, ask Ask) {
	for _, of := range members {
		if of.ID == self || of.ID == peer || of.Disk == "" {
			continue
		}
		known, err := query(ctx, ask, peer, of.Disk)
		if err != nil {
			return // a later round retries
		}
		m.merge(of.Disk, known)
	}
}

func query(ctx context.Context, ask Ask, peer, directory string) (known map[uint32]LogEnd, err error) {
	answer, err := ask(ctx, peer, directory)
	if err == nil {
		err = json.Unmarshal(answer, &known)
	}
	return known, err
}

func (m *Memory) merge(directory string, known map[uint32]LogEnd) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for group, end := range known {
		if m.known.Record(directory, group, end) {
			m.unsaved = true
		}
	}
}

// save writes the file without blocking Answer. It tolerates errors such as a full disk, because a
// stale file is still correct.
func (m *Memory) save() {
	content, err := m.takeUnsaved()
	if err == nil && content != nil {
		err = m.directory.Save(file, content)
	}
	if err != nil {
		m.log.Warn("cluster: cannot save what other members have acknowledged", "error", err)
		m.mu.Lock()
		defer m.mu.Unlock()
		m.unsaved = true
	}
}

// takeUnsaved returns the content of the file, or nil if nothing has changed since the last call.
func (m *Memory) takeUnsaved() ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.learn()
	if !m.unsaved {
		return nil, nil
	}
	m.unsaved = false
	return json.Marshal(m.known)
}
