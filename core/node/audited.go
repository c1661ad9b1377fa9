package node

import (
	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/coldobject"
	"ursula/core/stream"
)

// Audited returns what an auditor of the node's cold objects works on. The caller adds Every and Log.
func (n *Node) Audited() audit.Options {
	return audit.Options{Groups: auditedGroups{n}, Objects: n.objects, Roots: n.roots}
}

// auditedGroups are the node's replicas as an auditor sees them.
type auditedGroups struct{ node *Node }

// Led implements audit.Groups.
func (a auditedGroups) Led() (groups []uint32) {
	for _, g := range a.node.replicas() {
		if g.leads.Load() {
			groups = append(groups, g.id)
		}
	}
	return groups
}

// Checkpointed implements audit.Groups.
func (a auditedGroups) Checkpointed(group uint32) bool {
	g := a.node.replica(group)
	return g != nil && g.engine.Replica().Backlog().HasCheckpointed()
}

// Objects implements audit.Groups.
func (a auditedGroups) Objects(group uint32) (ids []coldobject.ID) {
	var objects []uint64
	if g := a.node.replica(group); g != nil {
		g.engine.Replica().View(func(m *stream.Machine) { objects = m.Objects() })
	}
	for _, object := range objects {
		ids = append(ids, coldobject.Of(group, object))
	}
	return ids
}

// Refers implements audit.Groups. After a split, other groups than its owner may need an object.
func (a auditedGroups) Refers(id coldobject.ID) (refers bool) {
	for _, g := range a.node.replicas() {
		if !refers && g.id >= id.Group {
			g.engine.Replica().View(func(m *stream.Machine) { refers = m.Refers(id.In(g.id)) })
		}
	}
	return refers
}

// TakeDamage implements audit.Groups.
func (a auditedGroups) TakeDamage() []cold.Damage { return a.node.reader.TakeDamage() }
