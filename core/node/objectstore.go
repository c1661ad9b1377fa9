package node

import (
	"context"
	"fmt"
	"math"

	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/backup"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/fence"
	"ursula/core/cold/heartbeat"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/replication/forward"
	"ursula/core/stream"
)

// Cold holds the parts of a node that look after its object store.
type Cold struct {
	Identity  *fence.Identity
	Heartbeat *heartbeat.Reporter
	Gate      *fence.Gate     // nil without a manifest, which admits everything
	Backups   *backup.Manager // nil without a manifest
	Audit     audit.Options   // the caller adds Every and Log
}

// Cold returns the parts that look after the node's object store.
func (n *Node) Cold() *Cold { return &n.cold }

// openObjectStore opens the object store, and builds everything that reads or writes it.
func (n *Node) openObjectStore() (err error) {
	o, groups := &n.options, storedGroups{n}
	if n.budget, err = cold.NewBudget(o.Watermarks); err != nil {
		return err
	}
	objects, err := o.Objects()
	if err != nil {
		return fmt.Errorf("open cold store: %w", err)
	}
	n.objects, n.reader = objects, cold.NewReader(objects, 0)
	n.cold.Identity = &fence.Identity{Record: n.ClusterMetadata(fence.IdentityKey), Groups: n.id.Groups}
	n.cold.Heartbeat = &heartbeat.Reporter{
		Led: groups.leaders, Term: func() uint64 { return n.term(metadataGroup) }, Every: o.HeartbeatEvery, Log: o.Logger,
	}
	flushing := cold.Options{
		Store: objects, Reader: n.reader, Budget: n.budget, Logger: o.Logger,
		Compact: &cold.Compaction{Interval: o.CheckpointEvery, Shared: o.Cluster != nil}, Trace: n.traceFlush,
	}
	if roots, ok := objects.(objstore.Conditional); ok && o.CheckpointEvery != 0 {
		n.useManifest(roots)
		flushing.Manifest = &cold.Manifest{Interval: o.CheckpointEvery, Grace: o.CheckpointGrace, Outdated: n.guard.Stop}
	}
	n.flusher = cold.NewFlusher(flushing)
	n.cold.Audit = audit.Options{Groups: groups, Objects: objects, Roots: n.roots}
	return nil
}

// useManifest builds the parts that only a store with a manifest has.
func (n *Node) useManifest(roots objstore.Conditional) {
	o, groups, c := &n.options, storedGroups{n}, &n.cold
	n.roots = roots
	n.guard = fence.NewGuard(fence.Options{
		Store: roots, Identity: c.Identity, Groups: groups, Log: o.Logger, Claimed: o.Claimed,
		Verified: func(id manifest.Identity) { n.flusher.Claimed(roots, id) },
		Refuse:   func(reason error) error { return n.directory.refuse(reason, o.Now()) },
		Stop: func(reason error) {
			n.stop() // the flusher must not go on with other groups
			o.OnFatal(reason)
		},
	})
	c.Gate, c.Heartbeat.Store, c.Heartbeat.Fence = n.guard.Gate(), roots, n.guard
	c.Backups = &backup.Manager{Groups: groups, Kick: func() { n.flusher.Kick() }}
	if o.Cluster != nil {
		c.Heartbeat.Peers, c.Heartbeat.Ask = o.Cluster.Peers, o.Cluster.Statuses
	}
}

// storedGroups presents the node's groups to the packages below core/cold.
type storedGroups struct{ node *Node }

// Count implements fence.Groups.
func (s storedGroups) Count() int { return s.node.Groups() }

// Leads implements fence.Groups.
func (s storedGroups) Leads(group uint32) bool { return s.node.term(group) != 0 }

// Led implements fence.Groups and audit.Groups.
func (s storedGroups) Led() (groups []uint32) {
	for _, g := range s.leaders() {
		groups = append(groups, g.ID())
	}
	return groups
}

func (s storedGroups) leaders() (led []heartbeat.Group) {
	for _, g := range s.node.replicas() {
		if g.leads.Load() {
			led = append(led, ledGroup{coldGroup{g}})
		}
	}
	return led
}

// Lineage implements fence.Groups.
func (s storedGroups) Lineage(ctx context.Context, group uint32) (manifest.Lineage, error) {
	if s.node.options.Cluster == nil && s.node.replica(group) == nil {
		return nil, errNotHere // the child of a split, which is opened after the start
	}
	if g := s.node.at(group); g.remote == nil {
		if err := g.confirm(ctx); err != nil {
			return nil, err
		}
		return g.lineage()
	}
	entry, err := s.node.metadataEntry(ctx, group, "", lineageKey)
	if err != nil {
		return nil, err
	}
	return decodeLineage(entry.Value, math.MaxUint64) // the present leader has all of its own span
}

// Each implements backup.Groups.
func (s storedGroups) Each(ctx context.Context, do func(context.Context, uint32) error) error {
	return s.node.forAllNow(ctx, func(ctx context.Context, group uint32) error { return unavailable(do(ctx, group)) })
}

// Metadata implements backup.Groups.
func (s storedGroups) Metadata(ctx context.Context, group uint32, prefix string) ([]forward.Entry, error) {
	return s.node.listMetadata(ctx, group, "", prefix)
}

// Commit implements backup.Groups.
func (s storedGroups) Commit(ctx context.Context, group uint32, c *stream.Command) error {
	return s.node.at(group).carryOut(ctx, c)
}

// Checkpointed implements audit.Groups.
func (s storedGroups) Checkpointed(group uint32) bool {
	g := s.node.replica(group)
	return g != nil && g.engine.Replica().Backlog().HasCheckpointed()
}

// Objects implements audit.Groups.
func (s storedGroups) Objects(group uint32) (ids []coldobject.ID) {
	var objects []uint64
	if g := s.node.replica(group); g != nil {
		g.engine.Replica().View(func(m *stream.Machine) { objects = m.Objects() })
	}
	for _, object := range objects {
		ids = append(ids, coldobject.Of(group, object))
	}
	return ids
}

// Refers implements audit.Groups. After a split, other groups than its owner may need an object.
func (s storedGroups) Refers(id coldobject.ID) (refers bool) {
	for _, g := range s.node.replicas() {
		if !refers && g.id >= id.Group {
			refers = coldGroup{g}.Refers(id.In(g.id))
		}
	}
	return refers
}

// TakeDamage implements audit.Groups.
func (s storedGroups) TakeDamage() []cold.Damage { return s.node.reader.TakeDamage() }

// ledGroup presents a replica to the heartbeat.
type ledGroup struct{ coldGroup }

// Term implements heartbeat.Group. Unlike the flusher's Term, it does not affect object numbers.
func (g ledGroup) Term() uint64 { return g.engine.Term() }

// View implements heartbeat.Group.
func (g ledGroup) View(read func(*stream.Machine, int64)) {
	g.engine.Replica().View(func(m *stream.Machine) { read(m, g.now()) })
}

// Endings implements heartbeat.Group.
func (g ledGroup) Endings() *heartbeat.Endings { return &g.ended }

// RequestCheckpoint implements heartbeat.Group.
func (g ledGroup) RequestCheckpoint() {
	g.urgent.Store(true)
	g.node.flusher.Kick()
}
