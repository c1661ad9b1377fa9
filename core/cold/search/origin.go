package search

import (
	"encoding/json"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// Origin identifies the history of a group's state.
type Origin struct {
	Store  string `json:"store,omitempty"`  // see manifest.StoreIdentity; "" if unknown
	Parent string `json:"parent,omitempty"` // see manifest.StoreIdentity; "" if unknown
	// Logs has the group's own lineage, and those of the logs that its state continues: its
	// parents' in splits, and those from before restores. One that is left out only proves less.
	Logs []Log `json:"logs,omitempty"`
}

// Log is the lineage of a group, in one epoch of one cluster.
type Log struct {
	Group   uint32           `json:"group"`
	Lineage manifest.Lineage `json:"lineage"`
	// Partial says that the state may have commands of this log beyond the lineage. A witness that
	// continues the lineage may have others in their place.
	Partial bool `json:"partial,omitempty"`
}

// AncestorsKey is the metadata entry in which a restore records the logs that a group continues:
// see Origin.Ancestors.
const AncestorsKey = "cluster/ancestors"

// maxAncestors bounds that entry, in bytes.
const maxAncestors = 32 << 10

// NewOrigin returns the origin of a group's state. The lineage may be read after the state, but not
// before. ancestors is the value of the entry AncestorsKey, or nil.
func NewOrigin(id manifest.StoreIdentity, group uint32, lineage manifest.Lineage, ancestors []byte) *Origin {
	var earlier []Log
	if json.Unmarshal(ancestors, &earlier) != nil {
		earlier = nil
	}
	return &Origin{Store: id.Store, Parent: id.Parent, Logs: append([]Log{{Group: group, Lineage: lineage}}, earlier...)}
}

// Inherit adds the origin of the group that this one was split from, because a child begins a
// lineage of its own. Without it, checkpoints from before the split prove only what their digests
// do.
func (o *Origin) Inherit(parent *Origin) {
	restored := len(o.Logs) > 1
	for i, l := range parent.Logs {
		// A restore may take the parent from before the split. Only the logs that had ended by the
		// time of the split are known to be whole.
		l.Partial = l.Partial || i == 0 || restored
		if !slices.ContainsFunc(o.Logs, func(have Log) bool { return have.Lineage.Head() == l.Lineage.Head() }) {
			o.Logs = append(o.Logs, l)
		}
	}
}

// Ancestors returns the value of AncestorsKey for a state that is restored from this origin, or
// nil. It has the first logs that fit.
func (o *Origin) Ancestors() (value []byte) {
	var logs []Log
	for _, l := range o.Logs {
		if l.Lineage.Head().ID == "" {
			continue
		}
		logs = append(logs, l)
		longer, err := json.Marshal(logs)
		if err != nil || len(longer) > maxAncestors {
			break
		}
		value = longer
	}
	return value
}

// sharesLog reports whether a checkpoint is an earlier or a later state of one of the origin's
// logs.
func (o *Origin) sharesLog(c *checkpoint) bool {
	return o != nil && c.Applied != 0 && slices.ContainsFunc(o.Logs, func(l Log) bool {
		return reaches(l.Lineage, c.Lineage.Head()) ||
			!l.Partial && reaches(c.Lineage, l.Lineage.Head())
	})
}

// reaches reports whether a lineage has all commands of a span. A span without an ID could be of
// any log.
func reaches(l manifest.Lineage, head manifest.Span) bool {
	return head.ID != "" && slices.ContainsFunc(l, func(s manifest.Span) bool { return s.ID == head.ID && s.Last >= head.Last })
}

// leadership is the term of a group in which an object was written.
type leadership struct {
	group uint32
	term  uint64
}

func leadershipOf(id coldobject.ID) leadership {
	return leadership{id.Group, id.Object >> stream.ObjectTermShift}
}

// leader returns the ID of a leadership's span, or "" if the origin does not know it.
func (o *Origin) leader(of leadership) string {
	for i := 0; o != nil && i < len(o.Logs); i++ {
		for _, s := range o.Logs[i].Lineage {
			if o.Logs[i].Group == of.group && s.Term == of.term && s.ID != "" {
				return s.ID
			}
		}
	}
	return ""
}

// SameOffsets returns the position up to which two states of an incarnation give its bytes the
// same offsets.
func SameOffsets(a, b *stream.Info) uint64 {
	same, changes := min(a.Tail, b.Tail), []uint64{0}
	for _, h := range []*stream.OffsetHistory{a.History, b.History} {
		for ; h != nil; h = h.Before {
			changes = append(changes, h.To)
		}
	}
	for _, at := range changes {
		if at < same && a.Written(at+1) != b.Written(at+1) {
			same = at
		}
	}
	return same
}
