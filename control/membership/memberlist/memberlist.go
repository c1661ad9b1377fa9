// Package memberlist follows the replicated member list and placement, and caches their newest
// versions in the data directory.
//
// Group 0 holds both records, but not every node has that group, and a node must reach others to
// learn what is committed. Until then, the cache says which nodes to dial and admit, and where the
// groups are. It also names the initial members, so that a crash during the bootstrap leads to the
// same cluster.
//
// The package does not know where the records are kept, or how nodes talk.
package memberlist

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/iolock"
)

// file has the newest member list and placement, as JSON (docs/internals/formats/node.md).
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
	// learning is held across a save and its callback, so that callbacks run in version order.
	learning iolock.Mutex

	mu        sync.Mutex // never held during a save; a change needs both locks
	known     content
	placement placement.Placement
	hasList   chan struct{} // closed when there is a member list
}

// content is the format of the file.
type content struct {
	InitialMembers []membership.InitialMember `json:"founders,omitempty"`
	List           membership.List            `json:"member_list"`
	// Roster is the name under which release 0.1 stored List. It is only read.
	Roster *membership.List `json:"roster,omitempty"`
	// Placement is as package placement encodes it. Without one, every member has every group.
	Placement json.RawMessage `json:"placement,omitempty"`
}

// Open reads the file, if there is one. changed is called with each newer member list, and placed
// with each newer placement. They must not call Learn or LearnPlacement.
func Open(d Directory, changed func(membership.List), placed func(placement.Placement)) (*Store, error) {
	s := &Store{directory: d, changed: changed, placed: placed, hasList: make(chan struct{})}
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
	if old := s.known.Roster; old != nil {
		s.known.List, s.known.Roster = *old, nil
	}
	if s.known.List.Version > 0 {
		close(s.hasList)
	}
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

// InitialMembers returns the cluster's initial members, if this node is one of them.
func (s *Store) InitialMembers() []membership.InitialMember {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.known.InitialMembers
}

// SetInitialMembers persists the initial members and the initial placement.
func (s *Store) SetInitialMembers(initialMembers []membership.InitialMember, p placement.Placement) error {
	s.learning.Lock()
	defer s.learning.Unlock()
	next := s.known
	next.InitialMembers = initialMembers
	return s.change(next, p)
}

// Learn adopts a member list if it is newer than the known one. After an error the list is in
// effect, but may not survive a restart.
func (s *Store) Learn(l membership.List) error {
	s.learning.Lock()
	defer s.learning.Unlock()
	next := s.known
	if l.Version <= next.List.Version {
		return nil
	}
	next.List = l
	err := s.change(next, s.placement)
	s.changed(l)
	return err
}

// LearnPlacement is Learn for the placement.
func (s *Store) LearnPlacement(p placement.Placement) error {
	s.learning.Lock()
	defer s.learning.Unlock()
	if p.Version <= s.placement.Version {
		return nil
	}
	err := s.change(s.known, p)
	s.placed(p)
	return err
}

// change saves new values, and then publishes them, even if saving failed. Readers get the old ones
// meanwhile, so they never wait for the disk. The caller holds s.learning.
func (s *Store) change(next content, p placement.Placement) error {
	err := s.save(next, p)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.known.List.Version == 0 && next.List.Version > 0 {
		close(s.hasList)
	}
	s.known, s.placement = next, p
	return err
}

// Await returns once there is a member list.
func (s *Store) Await(ctx context.Context) error {
	select {
	case <-s.hasList:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s *Store) save(c content, p placement.Placement) (err error) {
	c.Placement = nil
	if p.Version > 0 {
		if c.Placement, err = p.Encode(); err != nil {
			return err
		}
	}
	encoded, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	return s.directory.Save(file, encoded)
}

// Record is a replicated value that all members share.
type Record interface {
	// Next returns the value as this node knows it, once its version is later than the given
	// one. Version 0 stands for no value.
	Next(ctx context.Context, version uint64) (value []byte, now uint64, err error)
	// Update reads the value linearizably, and replaces it with the result of change, unless that
	// is nil. It retries after a conflict.
	Update(ctx context.Context, change func(value []byte) ([]byte, error)) error
}

// Replicated gives access to the replicated member list and placement. Store is this node's cache
// of them.
type Replicated struct {
	*Store
	Members, Placements Record
}

// Update replaces the member list with the result of change, which gets version 0 if there is no
// list. An unchanged version writes nothing.
func (r Replicated) Update(ctx context.Context, change func(membership.List) (membership.List, error)) error {
	return r.members().update(ctx, change)
}

// UpdatePlacement is Update for the placement.
func (r Replicated) UpdatePlacement(ctx context.Context, change func(placement.Placement) (placement.Placement, error)) error {
	return r.placements().update(ctx, change)
}

// Follow stores each member list and each placement that the cluster gets, until ctx ends.
func (r Replicated) Follow(ctx context.Context, log *slog.Logger) {
	var following sync.WaitGroup
	following.Go(func() { r.members().follow(ctx, log.With("record", "member list")) })
	following.Go(func() { r.placements().follow(ctx, log.With("record", "placement")) })
	following.Wait()
}

func (r Replicated) members() shared[membership.List] {
	return shared[membership.List]{r.Members, membership.DecodeList, func(l membership.List) uint64 { return l.Version }, r.Learn}
}

func (r Replicated) placements() shared[placement.Placement] {
	return shared[placement.Placement]{r.Placements, placement.Decode, func(p placement.Placement) uint64 { return p.Version }, r.LearnPlacement}
}

// shared is a value with a version of its own, in a record.
type shared[T interface{ Encode() ([]byte, error) }] struct {
	record  Record
	decode  func([]byte) (T, error)
	version func(T) uint64
	learn   func(T) error // stores a newer value
}

func (s shared[T]) update(ctx context.Context, change func(T) (T, error)) error {
	var after T
	err := s.record.Update(ctx, func(value []byte) (encoded []byte, err error) {
		var before T
		if value != nil {
			if before, err = s.decode(value); err != nil {
				return nil, err
			}
		}
		if after, err = change(before); err != nil || s.version(after) == s.version(before) {
			return nil, err
		}
		return after.Encode()
	})
	if err != nil {
		return err
	}
	return s.learn(after)
}

func (s shared[T]) follow(ctx context.Context, log *slog.Logger) {
	for known := uint64(0); ; {
		encoded, version, err := s.record.Next(ctx, known)
		if err != nil {
			return
		}
		known = version
		value, err := s.decode(encoded)
		if err == nil {
			err = s.learn(value)
		}
		if err != nil {
			log.Error("cluster: a new version is not taken over", "error", err)
		}
	}
}
