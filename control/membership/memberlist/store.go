package memberlist

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"ursula/control/membership"
	"ursula/control/placement"
)

// file has the newest member list and placement, as JSON (docs/formats/node.md).
const file = "members.json"

// Directory keeps small files. Save is durable when it returns, and Load returns nil
// for a file that is not there.
type Directory interface {
	Load(name string) ([]byte, error)
	Save(name string, content []byte) error
}

// Store is the newest member list and the newest placement that this node has seen. All methods
// may be called concurrently.
type Store struct {
	directory Directory
	changed   func(membership.List)
	placed    func(placement.Placement)
	telling   sync.Mutex // held while changed or placed is called, so that the newest value is told last

	mu        sync.Mutex
	known     content
	placement placement.Placement
	there     chan struct{} // closed when there is a member list
}

// content is that of the file.
type content struct {
	Founders []membership.Founder `json:"founders,omitempty"`
	List     membership.List      `json:"member_list"`
	// Placement is as package placement encodes it. Without one, every member has every group.
	Placement json.RawMessage `json:"placement,omitempty"`
}

// Open reads the file, if there is one. changed is told of each newer member list, and placed of
// each newer placement; they must not call Learn or LearnPlacement.
func Open(d Directory, changed func(membership.List), placed func(placement.Placement)) (*Store, error) {
	s := &Store{directory: d, changed: changed, placed: placed, there: make(chan struct{})}
	stored, err := d.Load(file)
	if err != nil || stored == nil {
		return s, err
	}
	err = json.Unmarshal(stored, &s.known)
	if err == nil && s.known.Placement != nil {
		s.placement, err = placement.Decode(s.known.Placement)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w: delete it, and this node asks its --peers", file, err)
	}
	s.announce(0)
	return s, nil
}

// List returns the newest member list, of version 0 when there is none.
func (s *Store) List() membership.List {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.known.List
}

// Placement returns the newest placement, of version 0 when there is none.
func (s *Store) Placement() placement.Placement {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.placement
}

// Founders returns the nodes that the cluster began with, if this node is one.
func (s *Store) Founders() []membership.Founder {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.known.Founders
}

// SetFounders stores the nodes that the cluster begins with, and which groups they have at first.
func (s *Store) SetFounders(founders []membership.Founder, p placement.Placement) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known.Founders, s.placement = founders, p
	return s.save()
}

// Learn takes over a member list if it is newer than the known one. After an error it is
// in force all the same, but the next start may not know it.
func (s *Store) Learn(l membership.List) error {
	s.telling.Lock()
	defer s.telling.Unlock()
	newer, err := s.learn(l)
	if newer {
		s.changed(l)
	}
	return err
}

func (s *Store) learn(l membership.List) (newer bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.known.List.Version
	if l.Version <= before {
		return false, nil
	}
	s.known.List = l
	err = s.save()
	s.announce(before)
	return true, err
}

// LearnPlacement is Learn for the placement.
func (s *Store) LearnPlacement(p placement.Placement) error {
	s.telling.Lock()
	defer s.telling.Unlock()
	newer, err := s.learnPlacement(p)
	if newer {
		s.placed(p)
	}
	return err
}

func (s *Store) learnPlacement(p placement.Placement) (newer bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.Version <= s.placement.Version {
		return false, nil
	}
	s.placement = p
	return true, s.save()
}

// announce ends Await if there was no member list before.
func (s *Store) announce(before uint64) {
	if before == 0 && s.known.List.Version > 0 {
		close(s.there)
	}
}

// Await returns once there is a member list.
func (s *Store) Await(ctx context.Context) error {
	select {
	case <-s.there:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// save is called with mu held. It is rare and the file is small.
func (s *Store) save() (err error) {
	s.known.Placement = nil
	if s.placement.Version > 0 {
		if s.known.Placement, err = s.placement.Encode(); err != nil {
			return err
		}
	}
	encoded, err := json.MarshalIndent(s.known, "", "  ")
	if err != nil {
		return err
	}
	return s.directory.Save(file, encoded)
}
