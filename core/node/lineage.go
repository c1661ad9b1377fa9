package node

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"

	"ursula/core/cold/manifest"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/stream"
)

const lineageKey = group.LineageKey

// LineageOf returns the lineage of a group's state, which has applied the commands up to a log
// index. See manifest.Compare.
func LineageOf(m *stream.Machine, applied uint64) (manifest.Lineage, error) {
	value, _ := m.Metadata(lineageKey)
	return decodeLineage(value, applied)
}

// decodeLineage reads the metadata entry. Its newest span is open, and ends at applied.
func decodeLineage(value []byte, applied uint64) (manifest.Lineage, error) {
	var l manifest.Lineage
	if value != nil {
		if err := json.Unmarshal(value, &l); err != nil {
			return nil, fmt.Errorf("metadata entry %s: %w", lineageKey, err)
		}
	}
	// A replica publishes its applied index a moment after it has applied the command.
	return l.At(max(applied, l.Head().First)), nil
}

// lineage returns the lineage of this node's replica. The index is read first: a later one could
// belong to a span that the entry does not have yet.
func (g *nodeGroup) lineage() (l manifest.Lineage, err error) {
	applied := coldGroup{g}.Applied()
	g.engine.Replica().View(func(m *stream.Machine) { l, err = LineageOf(m, applied) })
	return l, err
}

// recordSpan is raftgroup.Options.FirstCommand: every leadership records its span before it
// serves. Nodes without an object store do so too, since they may get one later.
func (g *nodeGroup) recordSpan(m *stream.Machine, start raftgroup.Start) *stream.Command {
	g.lastTerm.Store(start.Term)
	l, err := LineageOf(m, start.Applied)
	if err != nil {
		g.node.options.Logger.Error("the lineage of a group is unreadable and starts anew", "group", g.id, "err", err)
		l = manifest.Lineage{}.At(start.Applied)
	}
	id := rand.Text()[:spanIDLength]
	return setLineage(m, l.Extend(manifest.Span{Term: start.Term, ID: id, First: start.Index}))
}

// spanIDLength gives a span's ID 80 random bits.
const spanIDLength = 16

// setLineage returns the command that replaces the entry which m has. It leaves the group's time as it is.
func setLineage(m *stream.Machine, l manifest.Lineage) *stream.Command {
	value, err := json.Marshal(l)
	if err != nil {
		panic("node: a lineage has strings and numbers only: " + err.Error())
	}
	_, version := m.Metadata(lineageKey)
	return &stream.Command{Op: stream.OpMetadata, Now: m.Time(), Metadata: &stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: lineageKey, Version: version}},
		Sets:   []stream.MetadataSet{{Key: lineageKey, Value: value}},
	}}
}

// Lineage implements cold.Publishable. An unreadable lineage is empty, and includes no root.
func (g coldGroup) Lineage() manifest.Lineage {
	l, _ := g.lineage()
	return l
}

// Claimed implements cold.Publishable. It pins the span that the root now names. A failure is
// harmless unless 64 more leaderships pass without reaching the store.
func (g coldGroup) Claimed(ctx context.Context, term uint64, replaced string) {
	g.node.guard.RootClaimed(g.id, term)
	var pin *stream.Command
	g.engine.Replica().View(func(m *stream.Machine) {
		if l, err := LineageOf(m, 0); err == nil {
			if pinned := l.Pin(term, replaced); !slices.Equal(pinned, l) {
				pin = setLineage(m, pinned)
			}
		}
	})
	if pin != nil {
		_, _ = g.local.Propose(ctx, pin)
	}
}
