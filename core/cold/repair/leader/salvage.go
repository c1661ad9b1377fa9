package leader

import (
	"context"
	"errors"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/repair"
	"ursula/core/stream"
)

// Salvage implements repair.Cluster. It holds the object's readable bytes in memory.
//
// Without the object's index, the ends of appends are unknown. Only the bytes of JSON streams move
// then, whose messages show their own ends. The others stay readable where they are.
func (n *Node) Salvage(ctx context.Context, group uint32, key string) (moved int64, err error) {
	id, ok := coldobject.ParseKey(key)
	if !ok {
		return 0, refuse("%q is not the key of a cold object", key)
	}
	g, err := n.lead(ctx, group)
	if err != nil || !g.Refers(id.In(group)) {
		return 0, err
	}
	m, object := n.newMover(g), id.In(group)
	m.salvaging = true
	if m.conditions[object], err = n.check(ctx, key); m.conditions[object] != damaged {
		return 0, err
	}
	readable, err := m.readable(ctx, object)
	if err != nil {
		return 0, err
	}
	outcomes, err := m.replace(ctx, readable)
	for i, outcome := range outcomes {
		if outcome == repair.Stored {
			moved += int64(len(readable[i].Data))
		}
	}
	return moved, err
}

// run is adjacent bytes of an object's payload that pass their checksums.
type run struct {
	offset uint64
	data   []byte
}

func (r run) end() uint64 { return r.offset + uint64(len(r.data)) }

// readable returns the live bytes of a damaged object that can be read.
func (m *mover) readable(ctx context.Context, object uint64) (found []repair.Replacement, err error) {
	index, err := m.indexOf(ctx, object)
	if err != nil {
		return nil, err
	}
	streams, err := m.streamsIn(ctx, object, index)
	if err != nil {
		return nil, err
	}
	var size uint64
	for _, st := range streams {
		st.Ranges = slices.DeleteFunc(st.Ranges, func(r stream.StoredRange) bool { return r.Object != object })
		for _, r := range st.Ranges {
			size = max(size, r.Offset+r.To.Position-r.From.Position)
		}
	}
	var runs []run
	err = m.open(m.key(object)).eachReadable(ctx, 0, size, func(at uint64, data []byte) {
		if len(runs) == 0 || runs[len(runs)-1].end() != at {
			runs = append(runs, run{offset: at})
		}
		runs[len(runs)-1].data = append(runs[len(runs)-1].data, data...)
	})
	for _, st := range streams {
		for _, r := range st.Ranges {
			found = appendReadable(found, index, st, r, runs)
		}
	}
	return found, err
}

// streamsIn returns at least the streams with ranges in an object. index may be nil.
func (m *mover) streamsIn(ctx context.Context, object uint64, index *coldobject.Index) (streams []*stream.Stored, err error) {
	state := m.group.Freeze()
	defer state.Release()
	if index != nil {
		return streamsOf(state, index), state.Err()
	}
	state.EachStoredIn(map[uint64]bool{object: true}, "", func() bool { return ctx.Err() == nil }, func(st *stream.Stored) bool {
		streams = append(streams, st)
		return true
	})
	return streams, errors.Join(ctx.Err(), state.Err())
}

// appendReadable appends the parts of a flushed range that runs have. index may be nil.
func appendReadable(found []repair.Replacement, index *coldobject.Index, st *stream.Stored, r stream.StoredRange, runs []run) []repair.Replacement {
	var entry coldobject.Entry
	indexed := false
	if index != nil {
		entry, indexed = entryOf(index, st, r)
	}
	for _, each := range runs {
		from, to := max(r.Offset, each.offset), min(r.Offset+r.To.Position-r.From.Position, each.end())
		if from >= to || !indexed && !st.Info.JSON {
			continue
		}
		next := repair.Replacement{
			Name: string(st.Info.Name), ID: st.Info.ID, From: r.From.Position + from - r.Offset, Data: each.data[from-each.offset : to-each.offset],
		}
		if !st.Info.JSON {
			next.Ends = slices.Collect(entry.Ends(next.From, endOf(&next)))
		}
		found = append(found, next)
	}
	return found
}
