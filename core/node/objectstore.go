package node

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/trace"
	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/backup"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/fence"
	"ursula/core/cold/heartbeat"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair/leader"
	"ursula/core/cold/search"
	"ursula/core/node/replica"
	"ursula/core/objstore"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// Cold holds the parts of a node that maintain its object store.
type Cold struct {
	Identity  *fence.IdentityLoader
	Heartbeat *heartbeat.Reporter
	Admission *fence.Admission // nil without a manifest, which admits everything
	Backups   *backup.Manager  // nil without a manifest
	Groups    fence.Groups
	Audit     audit.Options   // the caller adds Every, Log, Self and Own
	AllGroups audit.Cluster   // argument for audit.List
	Obstacles func() []string // see fence.Guard.Obstacles; nil without a manifest

	AutomaticBackups func() int64  // see cold.FlushStats
	OverdueCause     func() string // see cold.Flusher

	Repair leader.Options // the caller adds Record, and Documents if Backups is set
}

// Damage returns the list of damage of the whole cluster.
func (c Cold) Damage(ctx context.Context) ([]cold.DamageNote, error) {
	return audit.List(ctx, c.AllGroups)
}

// objectStore connects the node's groups to the packages below core/cold.
type objectStore struct {
	Cold
	groups   *replica.Set
	proposer *proposer
	tracer   trace.Tracer
	log      *slog.Logger

	objects Objects
	roots   objstore.Conditional // where the manifest goes; nil without one
	guard   *fence.Guard         // nil without a manifest
	budget  *cold.Budget
	reader  *cold.Reader
	flusher *cold.Flusher

	cache        *group.Cache           // nil without an index
	checkpointed func()                 // called after each checkpoint; does not block
	movable      func(group uint32) int // see cold.Options
	objectBytes  func(group uint32) int // see cold.Options.CompactedBytes
	flushRanges  int                    // see Options.FlushRanges

	replicas [stream.MaxGroups]atomic.Pointer[coldGroup] // by group
}

// open opens the object store, and builds everything that reads or writes it. fenced has the node's
// part of the guard's options: Refuse and Stop.
func (s *objectStore) open(o *Options, identity fence.Record, fenced fence.Options) (err error) {
	s.flushRanges = o.FlushRanges
	s.budget, err = cold.NewBudget(o.Watermarks)
	if err != nil {
		return err
	}
	objects, err := o.Objects()
	if err != nil {
		return fmt.Errorf("open cold store: %w", err)
	}
	s.objects, s.reader = objects, cold.NewReader(objects, int(o.Budgets.Indexes))
	s.Identity = &fence.IdentityLoader{Record: identity, Groups: s.groups.Map().Initial()}
	s.Heartbeat = &heartbeat.Reporter{
		Led: s.leaders, Term: func() uint64 { return s.groups.Term(replica.MetadataGroup) }, Every: o.HeartbeatEvery, Log: o.Logger,
		FeatureVersion: func() (uint64, error) { return s.groups.KnownFeatureVersion(replica.MetadataGroup) },
	}
	flushing := cold.Options{
		Store:          objects,
		Reader:         s.reader,
		Budget:         s.budget,
		Logger:         o.Logger,
		Pacer:          o.Pacer,
		Compress:       s.compression(o),
		Compact:        &cold.Compaction{Interval: o.CheckpointEvery, Shared: o.Cluster != nil},
		Trace:          s.traceFlush,
		EraseWithin:    o.EraseWithin,
		ScrubDigests:   s.scrubDigests,
		Movable:        func(group uint32) int { return s.movable(group) },
		CompactedBytes: func(group uint32) int { return s.objectBytes(group) },
		Violations:     o.Violations,
		Now:            o.Now,
		AskChild:       s.askChild,
		RecordDamage:   (&audit.Options{Groups: s, Commit: s.Commit}).RecordAll,
	}
	if roots, ok := objects.(objstore.Conditional); ok && o.CheckpointEvery != 0 {
		s.useManifest(o, roots, fenced)
		flushing.Manifest = &cold.Manifest{Interval: o.CheckpointEvery, Grace: o.CheckpointGrace, Outdated: s.guard.Stop}
		flushing.Groups = s.Count
	}
	s.flusher = cold.NewFlusher(flushing)
	s.AutomaticBackups = func() int64 { return int64(s.flusher.Stats().AutomaticBackups) }
	s.OverdueCause = s.flusher.OverdueCause
	s.Groups = s
	s.Audit = audit.Options{Groups: s, Objects: objects, Roots: s.roots, CatchUp: Catalog{s.groups}.CatchUp, Commit: s.Commit}
	if o.Cluster != nil {
		s.Audit.Peers = o.Cluster.Peers
	}
	s.AllGroups = s
	s.Repair = leader.Options{
		Flusher:    s.flusher,
		Objects:    objects,
		Groups:     s.Count,
		Identity:   s.Identity.Read,
		Origin:     s.origin,
		Heartbeats: true,
		Log:        o.Logger,
		Damage:     s.damage,
	}
	return nil
}

// useManifest builds the parts that only a store with a manifest has.
func (s *objectStore) useManifest(o *Options, roots objstore.Conditional, fenced fence.Options) {
	fenced.Store, fenced.Identity, fenced.Groups, fenced.Log, fenced.Claimed = roots, s.Identity, s, o.Logger, o.Claimed
	fenced.Verified = func(id manifest.StoreIdentity) { s.flusher.Claimed(roots, id) }
	s.roots, s.guard = roots, fence.NewGuard(fenced)
	s.Admission, s.Heartbeat.Store, s.Heartbeat.Fence = s.guard.Admission(), roots, s.guard
	s.Obstacles = s.guard.Obstacles
	s.Backups = &backup.Manager{Groups: s, Store: roots, Kick: func() { s.flusher.Kick() }, Origin: s.origin, Unrecorded: s.unrecorded}
	if o.Cluster != nil {
		s.Heartbeat.Peers, s.Heartbeat.Ask = o.Cluster.Peers, o.Cluster.Statuses
	}
}

// get returns the replica of a group, or nil.
func (s *objectStore) get(group uint32) *coldGroup {
	if group >= stream.MaxGroups {
		return nil
	}
	return s.replicas[group].Load()
}

func (s *objectStore) all() (all []*coldGroup) {
	for _, g := range s.groups.All() {
		if c := s.get(g.ID); c != nil {
			all = append(all, c)
		}
	}
	return all
}

// origin implements leader.Options.Origin. Only a replica knows its group's parent, so the result
// ends with the first ancestor that has no replica here.
func (s *objectStore) origin(ctx context.Context, id manifest.StoreIdentity, group uint32) (*search.Origin, error) {
	l, err := s.Lineage(ctx, group)
	if err != nil {
		return nil, err
	}
	restored, err := s.groups.Entry(ctx, group, "", search.AncestorsKey)
	if err != nil {
		return nil, err
	}
	origin, parent := search.NewOrigin(id, group, l, restored.Value), group
	if g := s.groups.Get(group); g != nil {
		g.View(func(m *stream.Machine) { _, parent = m.ForeignObjects(nil) })
	}
	if parent < group {
		inherited, err := s.origin(ctx, id, parent)
		if err != nil {
			return nil, err
		}
		origin.Inherit(inherited)
	}
	return origin, nil
}

// published reports whether the object store describes a group, if it describes any.
func (s *objectStore) published(ctx context.Context, group uint32) bool {
	if s.roots == nil {
		return true
	}
	h, _, err := manifest.ReadHeartbeat(ctx, s.roots)
	return err == nil && h.Lists(group)
}

const checkpointPoll = 20 * time.Millisecond

// awaitCheckpoint implements fork.Options.AwaitCheckpoint.
func (s *objectStore) awaitCheckpoint(ctx context.Context, g *replica.Group) bool {
	c := s.get(g.ID)
	if s.roots == nil || c == nil {
		return s.roots == nil
	}
	for index := c.Applied(); ; {
		// The child of a split has an empty backlog before its first checkpoint.
		if stored := g.Engine.Replica().Stored(); stored.Index > 0 && stored.Oldest == 0 || stored.Index >= index {
			return true
		}
		if !c.urgent.Swap(true) {
			s.flusher.Kick()
		}
		if !g.Engine.Leads() || backoff.Sleep(ctx, checkpointPoll) != nil {
			return false
		}
	}
}

// checkpoints reports whether the node writes checkpoints, and still may.
func (s *objectStore) checkpoints() bool { return s.guard != nil && !s.guard.Stopped() }

// finish writes a final checkpoint of each group that this node was the last to lead.
func (s *objectStore) finish(ctx context.Context) error {
	if !s.checkpoints() {
		return nil
	}
	terms := make(map[uint32]uint64)
	for _, c := range s.all() {
		term := c.lastTerm.Load()
		if l, err := lineage(c.g); err == nil && term != 0 && l.Head().Term <= term {
			c.objects.led(term)
			terms[c.ID()] = term
		}
	}
	if err := s.flusher.Finish(ctx, terms); err != nil {
		s.log.Error(ErrNoFinalCheckpoint.Error(), "err", err)
		return fmt.Errorf("%w: %w", ErrNoFinalCheckpoint, err)
	}
	if len(terms) > 0 {
		s.log.Info("final checkpoint written", "groups", len(terms))
	}
	return nil
}

// maxTracedWrites limits the writes that the trace of a flush links to.
const maxTracedWrites = 32

// traceWrite remembers a traced write for the next flush, if this node is the one that flushes the
// group.
func (s *objectStore) traceWrite(ctx context.Context, g *replica.Group) {
	if s.tracer == nil || g.Remote != nil {
		return
	}
	if span, c := s.tracer.Span(ctx), s.get(g.ID); span != nil && c != nil && g.Engine.Leads() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if len(c.traced) < maxTracedWrites {
			c.traced = append(c.traced, span.Context())
		}
	}
}

// traceFlush starts the trace of a flush if the group has had traced writes since the last one.
func (s *objectStore) traceFlush(ctx context.Context, group uint32) (context.Context, func()) {
	var writes []trace.Context
	if c := s.get(group); c != nil {
		c.mu.Lock()
		writes, c.traced = c.traced, nil
		c.mu.Unlock()
	}
	if len(writes) == 0 {
		return ctx, func() {}
	}
	ctx, span := s.tracer.Begin(ctx, "flush", writes)
	if span == nil {
		return ctx, func() {}
	}
	span.Note(trace.Attribute{Key: "ursula.group", Number: int64(group)})
	return ctx, func() { span.End(time.Now(), nil) }
}

// Count implements fence.Groups.
func (s *objectStore) Count() int { return s.groups.Map().Groups() }

// Leads implements fence.Groups.
func (s *objectStore) Leads(group uint32) bool { return s.groups.Term(group) != 0 }

// Led implements fence.Groups and audit.Groups.
func (s *objectStore) Led() (groups []uint32) {
	for _, g := range s.leaders() {
		groups = append(groups, g.ID())
	}
	return groups
}

func (s *objectStore) leaders() (led []heartbeat.Group) {
	for _, c := range s.all() {
		if c.g.Leads() {
			led = append(led, ledGroup{c})
		}
	}
	return led
}

// Lineage implements fence.Groups.
func (s *objectStore) Lineage(ctx context.Context, group uint32) (manifest.Lineage, error) {
	if !s.groups.Clustered() && s.groups.Get(group) == nil {
		return nil, replica.ErrNotHere // the child of a split, which is opened after the start
	}
	return replica.Through(s.groups, group, func(g *replica.Group) (manifest.Lineage, error) {
		if g.Remote == nil {
			if err := g.Confirm(ctx); err != nil {
				return nil, err
			}
			return lineage(g)
		}
		entry, err := s.groups.Entry(ctx, group, "", lineageKey)
		if err != nil {
			return nil, err
		}
		// The present leader has all of its own span.
		return decodeLineage(entry.Value, math.MaxUint64)
	})
}

// Each implements backup.Groups.
func (s *objectStore) Each(ctx context.Context, do func(context.Context, uint32) error) error {
	return s.groups.ForAll(ctx, func(ctx context.Context, group uint32) error { return replica.Unavailable(do(ctx, group)) })
}

// Metadata implements backup.Groups.
func (s *objectStore) Metadata(ctx context.Context, group uint32, prefix string) ([]forward.Entry, error) {
	listed, err := s.groups.List(ctx, group, forward.List{Metadata: true, Prefix: prefix})
	return listed.Metadata, err
}

// Commit implements backup.Groups.
func (s *objectStore) Commit(ctx context.Context, group uint32, c *stream.Command) error {
	return s.proposer.Do(ctx, group, c)
}

// Checkpointed implements audit.Groups.
func (s *objectStore) Checkpointed(group uint32) bool {
	g := s.groups.Get(group)
	return g != nil && g.Engine.Replica().Backlog().HasCheckpointed()
}

// Objects implements audit.Groups.
func (s *objectStore) Objects(group uint32) (ids []coldobject.ID) {
	var objects []uint64
	if g := s.groups.Get(group); g != nil {
		g.View(func(m *stream.Machine) { objects = m.Objects() })
	}
	for _, object := range objects {
		ids = append(ids, coldobject.Of(group, object))
	}
	return ids
}

// Replicas implements audit.Groups.
func (s *objectStore) Replicas() (all []audit.Replica) {
	for _, c := range s.all() {
		all = append(all, c)
	}
	return all
}

// damage implements leader.Options.Damage.
func (s *objectStore) damage() (notes []cold.DamageNote) {
	for _, c := range s.all() {
		notes = append(notes, c.Damage()...)
	}
	return notes
}

// unrecorded implements backup.Manager.Unrecorded.
func (s *objectStore) unrecorded() (notes []cold.DamageNote) {
	for _, c := range s.all() {
		notes = append(notes, c.unrecorded.With(nil)...)
	}
	return notes
}

// askChild implements cold.Options.AskChild. Like replica.Set.ForAll, it reads the children last,
// so that it misses no split.
func (s *objectStore) askChild(ctx context.Context, parent, child uint32) ([]cold.DamageNote, []uint32, error) {
	if err := s.groups.Follow(ctx, parent, child); err != nil {
		return nil, nil, err
	}
	damage, err := audit.ListGroup(ctx, s, child)
	if err != nil {
		return nil, nil, err
	}
	listed, err := s.groups.List(ctx, child, forward.List{Prefix: replica.NoName, First: replica.NoName})
	return damage, listed.Children, err
}

// TakeDamage implements audit.Groups.
func (s *objectStore) TakeDamage() []cold.Damage { return s.reader.TakeDamage() }
