package replica

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/feature"
	"ursula/core/base/trace"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/routing"
	"ursula/core/stream"
)

// Options are the dependencies of a Set.
type Options struct {
	NodeID string
	Slots  *routing.Table
	Now    func() int64 // Unix milliseconds
	Tracer trace.Tracer // optional

	// The other fields are nil on a standalone node.
	Plans     *forward.Plans
	Forwarded *forward.Stats  // where all routes count their commands
	Peers     func() []string // the other members
	// Replicas returns the members that the placement gives a group; nil if it has not decided.
	Replicas func(group uint32) []string
	// FeatureVersion returns the highest feature version that all members support; optional.
	FeatureVersion func() uint64
	// HasMemberList reports whether FeatureVersion is known; optional.
	HasMemberList func() bool
	// Excluded reports whether the other members refuse this node; optional.
	Excluded func() bool
}

// Set has a node's open replicas and its routes to other nodes, and finds the group of a request.
// Its methods may be called concurrently.
type Set struct {
	o         Options
	fetching  chan struct{} // a semaphore for the reads of Group.awaitDisk
	searching chan struct{} // a semaphore that lets one group at a time be searched for forks

	mu     sync.Mutex // held while open or routes is replaced
	open   atomic.Pointer[openReplicas]
	routes atomic.Pointer[[]*Group] // by number
}

// openReplicas is immutable.
type openReplicas struct {
	byNumber []*Group      // nil where there is none
	all      []*Group      // sorted by number
	replaced chan struct{} // closed when there is a newer set
}

// NewSet returns a set without replicas.
func NewSet(o Options) *Set {
	s := &Set{o: o, fetching: make(chan struct{}, maxFetches), searching: make(chan struct{}, 1)}
	s.routes.Store(new([]*Group))
	s.open.Store(&openReplicas{replaced: make(chan struct{})})
	return s
}

// NewGroup returns a replica for the caller to fill in and Add.
func (s *Set) NewGroup(id uint32) *Group {
	return &Group{ID: id, set: s, leases: make(map[uint64]*time.Timer)}
}

// Add adds replicas, atomically.
func (s *Set) Add(groups ...*Group) {
	s.replace(func(all []*Group) []*Group { return append(all, groups...) })
}

// Remove removes a replica.
func (s *Set) Remove(g *Group) {
	s.replace(func(all []*Group) []*Group { return slices.DeleteFunc(all, func(o *Group) bool { return o == g }) })
}

func (s *Set) replace(change func(all []*Group) []*Group) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.open.Load()
	next := &openReplicas{all: change(slices.Clone(before.all)), replaced: make(chan struct{})}
	slices.SortFunc(next.all, func(a, b *Group) int { return cmp.Compare(a.ID, b.ID) })
	for _, g := range next.all {
		next.byNumber = append(append(next.byNumber, make([]*Group, int(g.ID)-len(next.byNumber))...), g)
	}
	s.open.Store(next)
	close(before.replaced)
}

// All returns the open replicas in the order of their numbers. The slice must not be changed.
func (s *Set) All() []*Group { return s.open.Load().all }

// Get returns the replica of a group, or nil.
func (s *Set) Get(id uint32) *Group {
	if open := s.open.Load().byNumber; int(id) < len(open) {
		return open[id]
	}
	return nil
}

// At returns the replica of a group if it serves and does not lag, and otherwise the route to other
// nodes.
func (s *Set) At(id uint32) *Group {
	if g := s.Get(id); g != nil && g.Serves() && !g.Lags() {
		return g
	}
	return s.Route(id)
}

// Route returns the route to the other nodes that have a group. It lasts as long as the Set.
func (s *Set) Route(id uint32) *Group {
	if routes := s.Routes(); int(id) < len(routes) {
		return routes[id]
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	routes := slices.Clip(s.Routes())
	for len(routes) <= int(id) {
		g := &Group{ID: uint32(len(routes)), set: s}
		g.Remote = forward.NewRemote(g.ID, s.Others, s.o.Plans)
		g.Remote.CountIn(s.o.Forwarded)
		g.Remote.Trace(s.o.Tracer)
		g.Remote.Leave(func() bool { return s.At(g.ID) != g })
		g.Remote.FollowElections(func() forward.Local {
			if local := s.Get(g.ID); local != nil && local.Raft != nil {
				return local.Raft
			}
			return nil
		})
		g.Remote.GiveUpWhile(s.o.Excluded)
		routes = append(routes, g)
	}
	s.routes.Store(&routes)
	return routes[id]
}

// Routes returns the routes that exist so far. The slice must not be changed.
func (s *Set) Routes() []*Group { return *s.routes.Load() }

// Clustered reports whether the node is a member or an edge of a cluster.
func (s *Set) Clustered() bool { return s.o.Plans != nil }

// FeatureVersion returns the highest feature version that all members support, at most that of this
// build.
func (s *Set) FeatureVersion() uint64 {
	if s.o.FeatureVersion != nil {
		return min(s.o.FeatureVersion(), feature.Newest)
	}
	return feature.Newest
}

// CheckMemberList returns a retryable error while the node has no member list. FeatureVersion is
// feature.Oldest then, whatever the cluster has reached, so nothing permanent may be decided by it.
func (s *Set) CheckMemberList() error {
	if s.o.HasMemberList != nil && !s.o.HasMemberList() {
		return errNoMemberList
	}
	return nil
}

// KnownFeatureVersion is FeatureVersion for a decision that lasts. A member list may be missing or
// old, but the version of a group proves that all members support it. KnownFeatureVersion fails as
// CheckMemberList does, unless the group has the newest version.
func (s *Set) KnownFeatureVersion(group uint32) (uint64, error) {
	missing := s.CheckMemberList() // first, because the list may arrive at any moment
	version := max(s.FeatureVersion(), s.At(group).FeatureVersion())
	if version >= feature.Newest {
		return version, nil
	}
	return version, missing
}

// Map returns the slot map by which requests are routed.
func (s *Set) Map() *routing.Map { return s.o.Slots.Map() }

// Nodes returns a group's replica set. The child of a split uses that of its parent until the
// placement assigns one.
func (s *Set) Nodes(group uint32) []string {
	for m := s.Map(); ; group = m.At(group).From {
		switch ids := s.o.Replicas(group); {
		case ids != nil || int(group) < m.Initial():
			return ids
		case int(group) >= m.Groups():
			return s.o.Peers()
		}
	}
}

// Others is Nodes without this node.
func (s *Set) Others(group uint32) []string {
	return slices.DeleteFunc(slices.Clone(s.Nodes(group)), func(id string) bool { return id == s.o.NodeID })
}

// GroupOf returns the group of a stream by the slot map. The slot may have moved since: see Find.
func (s *Set) GroupOf(name stream.Name) uint32 { return s.Map().Group(name) }

// CurrentGroup is GroupOf, corrected by the splits that the local replicas have applied.
func (s *Set) CurrentGroup(name stream.Name) uint32 {
	return s.current(s.GroupOf(name), func(m *stream.Machine) error { return m.CheckName(name) })
}

// CurrentHome is CurrentGroup for the metadata entries of a home.
func (s *Set) CurrentHome(home string) uint32 {
	return s.current(s.Map().Home(home), func(m *stream.Machine) error { return m.CheckHome(home) })
}

func (s *Set) current(id uint32, check func(*stream.Machine) error) uint32 {
	for {
		var moved *stream.MovedError
		if g := s.Get(id); g != nil {
			g.View(func(m *stream.Machine) { _ = errors.As(check(m), &moved) })
		}
		if moved == nil || !s.Clustered() && s.Get(moved.Group) == nil {
			// The group is about to open, and no other node has it.
			return id
		}
		id = moved.Group
	}
}

// Has reports whether a local replica serves a stream.
func (s *Set) Has(name stream.Name) bool { return s.At(s.CurrentGroup(name)).Remote == nil }

// HasAll reports whether local replicas serve all slots.
func (s *Set) HasAll() bool {
	m := s.Map()
	for id := range uint32(m.Groups()) {
		if !m.At(id).Share.Empty() && s.At(id).Remote != nil {
			return false
		}
	}
	return true
}

// Term returns the term in which this node leads a group, or 0.
func (s *Set) Term(group uint32) uint64 {
	if g := s.Get(group); g != nil {
		return g.Engine.Term()
	}
	return 0
}

// Leads reports whether this node leads a group.
func (s *Set) Leads(group uint32) bool {
	g := s.Get(group)
	return g != nil && g.Leads()
}

// Leader returns the ID of a group's leader, or "" if none is known. It may ask other nodes.
func (s *Set) Leader(group uint32) (id string) {
	switch g := s.At(group); {
	case g.Remote != nil:
		id, _ = g.Remote.Leader(context.Background())
	case g.Raft == nil || g.Leads():
		id = s.o.NodeID
	default:
		id, _ = g.Raft.Leader()
	}
	return id
}

// LeaderOfHome is Leader for the group of a home, and reports whether that is this node.
func (s *Set) LeaderOfHome(home string) (id string, here bool) {
	id = s.Leader(s.CurrentHome(home))
	return id, id == s.o.NodeID
}

// Through calls ask with s.At(id), and again if the local replica turns out to lag, or begins or
// ceases to serve meanwhile. It does not repeat a command that may have taken effect.
func Through[T any](s *Set, id uint32, ask func(*Group) (T, error)) (T, error) {
	for {
		g := s.At(id)
		answer, err := ask(g)
		if !errors.Is(err, group.ErrShutdown) || errors.Is(err, group.ErrUnknownOutcome) {
			return answer, err
		}
		if s.At(id) == g && !errors.Is(err, forward.ErrBehind) {
			// A replica that was behind may lead by now.
			return answer, err
		}
	}
}

// Find is Through, and follows the stream.MovedError of a group that has split.
func Find[T any](ctx context.Context, s *Set, id uint32, ask func(*Group) (T, error)) (T, error) {
	for {
		answer, err := Through(s, id, ask)
		var moved *stream.MovedError
		if !errors.As(err, &moved) {
			return answer, err
		}
		if err = s.Follow(ctx, id, moved.Group); err != nil {
			return answer, err
		}
		id = moved.Group
	}
}

// childWait is how long a request waits for the local replica of a child before it asks other
// nodes.
const childWait = 50 * time.Millisecond

// Follow returns once requests can go to the child of a split. A node with a replica of the parent
// is about to open one of the child. Once the split is in the shared map, the child may have moved
// to other nodes.
func (s *Set) Follow(ctx context.Context, parent, child uint32) error {
	ctx, cancel := context.WithTimeout(ctx, ElectionTimeout)
	defer cancel()
	for waiting := true; waiting && s.Get(parent) != nil && !s.o.Slots.HasSplit(parent, child); {
		replaced := s.open.Load().replaced
		if s.Get(child) != nil {
			break
		}
		select {
		case <-replaced:
		case <-time.After(childWait):
			waiting = !s.Clustered()
		case <-ctx.Done():
			return Unavailable(group.ErrNoLeader)
		}
	}
	s.o.Slots.Redirect(parent, child)
	return nil
}

// List is Group.List for the group with a number.
func (s *Set) List(ctx context.Context, id uint32, q forward.List) (forward.Listed, error) {
	return Find(ctx, s, id, func(g *Group) (forward.Listed, error) { return g.List(ctx, q) })
}

// MetadataGroup has the metadata entries of the cluster. Not every node has a replica of it.
const MetadataGroup = 0

// Entry returns a metadata entry of a group, linearizably. Its version is 0 if it does not exist.
func (s *Set) Entry(ctx context.Context, id uint32, home, key string) (forward.Entry, error) {
	return Find(ctx, s, id, func(g *Group) (e forward.Entry, err error) {
		e.Key = key
		if g.Remote != nil {
			listed, err := g.List(ctx, forward.List{Metadata: true, Home: home, Prefix: key, Keys: []string{key}})
			if i := slices.IndexFunc(listed.Metadata, func(e forward.Entry) bool { return e.Key == key }); i >= 0 {
				return listed.Metadata[i], nil
			}
			return e, err
		}
		if err := g.Confirm(ctx); err != nil {
			return e, Unavailable(err)
		}
		g.View(func(m *stream.Machine) {
			err = m.CheckHome(home)
			e.Value, e.Version = m.Metadata(key)
		})
		return e, err
	})
}

// GroupsAtOnce limits the groups that one request asks concurrently.
const GroupsAtOnce = 64

// Walk visits the initial groups, and after each one the children that its visit returns, until a
// visit fails. All other visits are concurrent.
func (s *Set) Walk(ctx context.Context, visit func(ctx context.Context, id uint32) (children []uint32, err error)) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(GroupsAtOnce)
	var walk func(id uint32) error
	walk = func(id uint32) error {
		children, err := visit(ctx, id)
		for _, child := range children {
			if err != nil {
				break
			}
			descend := func() error {
				if err := s.Follow(ctx, id, child); err != nil {
					return err
				}
				return walk(child)
			}
			if !all.TryGo(descend) { // waiting for a free goroutine could deadlock
				err = descend()
			}
		}
		return err
	}
	for id := range uint32(s.Map().Initial()) {
		all.Go(func() error { return walk(id) })
	}
	return all.Wait()
}

// NoName is the prefix of no stream and of no metadata entry.
const NoName = "\xff"

// ForAll calls do for all groups, concurrently. If a group splits meanwhile, either do is called
// for the child too, or the split comes after the call for the parent.
func (s *Set) ForAll(ctx context.Context, do func(ctx context.Context, id uint32) error) error {
	return s.Walk(ctx, func(ctx context.Context, id uint32) ([]uint32, error) {
		if err := do(ctx, id); err != nil {
			return nil, err
		}
		listed, err := s.List(ctx, id, forward.List{Prefix: NoName, First: NoName})
		return listed.Children, err
	})
}
