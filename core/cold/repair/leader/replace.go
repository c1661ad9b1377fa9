package leader

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/cold/repair"
	"ursula/core/stream"
)

const (
	// maxMoves limits the objects that one call writes. It needs another if a trim changes a range
	// during an upload.
	maxMoves = 3
	// maxPieces limits the ranges of one object, and so the size of its command.
	maxPieces = 4096
)

// Replace implements repair.Cluster.
func (n *Node) Replace(ctx context.Context, group uint32, with []repair.Replacement) ([]repair.Outcome, error) {
	if err := checkReplacements(with); err != nil {
		return nil, err
	}
	g, err := n.lead(ctx, group)
	if err != nil {
		return nil, err
	}
	return n.newMover(g).replace(ctx, with)
}

func endOf(r *repair.Replacement) uint64 { return r.From + uint64(len(r.Data)) }

// inOrder returns the indexes of replacements, by stream and position.
func inOrder(with []repair.Replacement) []int {
	order := make([]int, len(with))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(i, j int) int {
		a, b := &with[i], &with[j]
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID), cmp.Compare(a.From, b.From))
	})
	return order
}

func checkReplacements(with []repair.Replacement) error {
	size, last := 0, new(repair.Replacement)
	for _, i := range inOrder(with) {
		r := &with[i]
		switch size += r.Size(); {
		case size > repair.MaxReplace:
			return refuse("the replacements exceed %d bytes", repair.MaxReplace)
		case r.Name == "" || len(r.Data) == 0 || r.From > stream.MaxOffset:
			return refuse("a replacement needs a name, a position and bytes")
		case r.Name == last.Name && r.ID == last.ID && r.From < endOf(last):
			return refuse("two replacements of %q overlap", r.Name)
		}
		at := r.From
		for _, end := range r.Ends {
			if end <= at || end > endOf(r) {
				return refuse("the record ends of %q do not ascend within its bytes", r.Name)
			}
			at = end
		}
		last = r
	}
	return nil
}

// mover moves stream bytes of one group out of lost objects.
type mover struct {
	*Node
	group      cold.Group
	conditions map[uint64]condition         // conditions of the objects examined so far
	indexes    map[uint64]*coldobject.Index // indexes of damaged objects; nil if unreadable
	salvaging  bool                         // the bytes come from the objects themselves
}

func (n *Node) newMover(g cold.Group) *mover {
	return &mover{Node: n, group: g, conditions: make(map[uint64]condition), indexes: make(map[uint64]*coldobject.Index)}
}

func (m *mover) key(object uint64) string { return coldobject.Of(m.group.ID(), object).Key() }

// conditionOf trusts the last survey if an object is as present as it says. Otherwise each call of
// Replace would read the whole object again.
func (m *mover) conditionOf(ctx context.Context, object uint64) (c condition, err error) {
	c, known := m.conditions[object]
	if known {
		return c, nil
	}
	key := m.key(object)
	if s := m.last(m.group); s != nil && s.lacking[key].Damaged {
		if c, err = m.probe(ctx, key); c == intact {
			c = damaged
		}
	} else {
		c, err = m.check(ctx, key)
	}
	m.conditions[object] = c
	return c, err
}

// indexOf returns the index of a damaged object, or nil if that is lost too.
func (m *mover) indexOf(ctx context.Context, object uint64) (*coldobject.Index, error) {
	index, known := m.indexes[object]
	if known || m.conditions[object] != damaged {
		return index, nil
	}
	index, err := objcheck.Index(ctx, m.options.Objects, m.key(object))
	if err != nil && !manifest.IsLost(err) {
		return nil, err
	}
	m.indexes[object] = index
	return index, nil
}

// replace moves replacements until the state has none of their bytes in a lost object.
func (m *mover) replace(ctx context.Context, with []repair.Replacement) ([]repair.Outcome, error) {
	moved := make([]bool, len(with))
	for moves := 0; ; {
		p, err := m.plan(ctx, with)
		if err != nil {
			return nil, err
		}
		if len(p.move.Ranges) == 0 {
			for i := range with {
				if p.outcomes[i] == repair.Unneeded && moved[i] && p.exists[i] {
					p.outcomes[i] = repair.Stored
				}
			}
			return p.outcomes, nil
		}
		if !p.full {
			moves++
		}
		if moves > maxMoves || p.repeats(moved) && p.full {
			return nil, errors.New("the streams keep changing while their bytes are stored")
		}
		if err := m.options.Flusher.Move(ctx, m.group.ID(), p.move); err != nil {
			return nil, err
		}
		m.options.Log.Info("a repair has moved ranges to a new object", "group", m.group.ID(), "ranges", len(p.move.Ranges))
		for i, outcome := range p.outcomes {
			moved[i] = moved[i] || outcome == repair.Stored
		}
	}
}

// plan is the next object of a call of replace.
type plan struct {
	move     cold.Move
	full     bool             // some replacements are left for the next object
	outcomes []repair.Outcome // Stored for the replacements that move has
	exists   []bool           // whether the group has a replacement's stream

	records map[point]uint64 // the record counts at the divisions
	sources map[uint64]bool
}

type point struct {
	name     stream.Name
	position uint64
}

// repeats reports whether the plan has only replacements that were moved before.
func (p *plan) repeats(moved []bool) bool {
	for i, outcome := range p.outcomes {
		if outcome == repair.Stored && !moved[i] {
			return false
		}
	}
	return true
}

func (m *mover) plan(ctx context.Context, with []repair.Replacement) (*plan, error) {
	state := m.group.Freeze()
	defer state.Release()
	p := &plan{
		outcomes: make([]repair.Outcome, len(with)), exists: make([]bool, len(with)),
		records: make(map[point]uint64), sources: make(map[uint64]bool),
	}
	// A replacement can get its record numbers from the one before it, or else from the one after
	// it.
	order := inOrder(with)
	backward := slices.Clone(order)
	slices.Reverse(backward)
	for _, i := range slices.Concat(order, backward) {
		if p.outcomes[i] != "" && p.outcomes[i] != repair.Unplaced {
			continue
		}
		if p.full = len(p.move.Ranges) >= maxPieces; p.full {
			break
		}
		st := state.Stored(stream.Name(with[i].Name))
		if p.exists[i] = st != nil && st.Info.ID == with[i].ID; !p.exists[i] {
			p.outcomes[i] = repair.Unneeded
			continue
		}
		var err error
		if p.outcomes[i], err = m.add(ctx, p, st, &with[i]); err != nil {
			return nil, err
		}
	}
	p.move.Sources = slices.Sorted(maps.Keys(p.sources))
	return p, state.Err()
}

// piece is the part of a replacement that is in one flushed range.
type piece struct {
	in       stream.StoredRange
	from, to stream.Mark
	data     []byte
}

// add adds all pieces of a replacement that are in lost objects to a plan, or none.
func (m *mover) add(ctx context.Context, p *plan, st *stream.Stored, r *repair.Replacement) (repair.Outcome, error) {
	ends := r.Ends
	if st.Info.JSON {
		ends = stream.AppendMessageEnds(nil, r.From, r.Data)
	}
	if endOf(r) > st.Info.Tail || len(r.Ends) > 0 && !slices.Equal(ends, r.Ends) {
		return repair.Mismatch, nil
	}
	var pieces []piece
	for _, in := range st.Ranges {
		from, to := max(r.From, in.From.Position), min(endOf(r), in.To.Position)
		if from >= to {
			continue
		}
		if c, err := m.conditionOf(ctx, in.Object); err != nil {
			return "", err
		} else if c == intact {
			continue
		}
		next := piece{in, stream.Mark{Position: from}, stream.Mark{Position: to}, r.Data[from-r.From : to-r.From]}
		if outcome, err := m.place(ctx, p, st, &next); outcome != repair.Stored {
			return outcome, err
		}
		pieces = append(pieces, next)
	}
	if len(pieces) == 0 {
		return repair.Unneeded, nil
	}
	for _, each := range pieces {
		p.add(&st.Info, each, ends)
	}
	return repair.Stored, nil
}

func (p *plan) add(info *stream.Info, each piece, ends []uint64) {
	first, _ := slices.BinarySearch(ends, each.from.Position+1)
	last, _ := slices.BinarySearch(ends, each.to.Position+1)
	p.sources[each.in.Object] = true
	p.move.Ranges = append(p.move.Ranges, coldobject.Range{
		Name: info.Name, ID: info.ID, From: each.from.Position, To: each.to.Position, Parts: [][]byte{each.data}, Ends: ends[first:last],
	})
	for _, at := range []stream.Mark{each.from, each.to} {
		key := point{info.Name, at.Position}
		if _, divided := p.records[key]; !divided && at.Position != each.in.From.Position && at.Position != each.in.To.Position {
			p.records[key] = at.Records
			p.move.Divisions = append(p.move.Divisions, stream.Division{Name: info.Name, ID: info.ID, At: at})
		}
	}
}

// place checks a piece against all that is known of its bytes, and sets its record counts.
func (m *mover) place(ctx context.Context, p *plan, st *stream.Stored, each *piece) (repair.Outcome, error) {
	if same, err := m.agrees(ctx, each); !same {
		return repair.Mismatch, err
	}
	if !st.Info.Counted {
		return repair.Stored, nil
	}
	from, fromKnown, err := m.recordsAt(ctx, p, st, each.in, each.from.Position)
	if err != nil {
		return "", err
	}
	to, toKnown, err := m.recordsAt(ctx, p, st, each.in, each.to.Position)
	count := stream.CountRecords(each.data)
	switch {
	case err != nil:
		return "", err
	case !fromKnown && !toKnown:
		return repair.Unplaced, nil
	case !fromKnown:
		from = to - min(count, to)
	case !toKnown:
		to = from + count
	}
	if from+count != to || from < each.in.From.Records || to > each.in.To.Records {
		return repair.Mismatch, nil
	}
	each.from.Records, each.to.Records = from, to
	return repair.Stored, nil
}

// agrees reports whether a piece equals the bytes that are still readable in its place.
func (m *mover) agrees(ctx context.Context, each *piece) (bool, error) {
	if m.salvaging || m.conditions[each.in.Object] != damaged {
		return true, nil
	}
	same, offset := true, each.in.Offset+each.from.Position-each.in.From.Position
	err := m.open(m.key(each.in.Object)).eachReadable(ctx, offset, offset+uint64(len(each.data)), func(at uint64, data []byte) {
		same = same && bytes.HasPrefix(each.data[at-offset:], data)
	})
	return same && err == nil, err
}

// recordsAt returns the number of records before a position in a flushed range, if the state, the
// plan or the index of the range's object has it.
func (m *mover) recordsAt(ctx context.Context, p *plan, st *stream.Stored, in stream.StoredRange, position uint64) (_ uint64, known bool, _ error) {
	records, known := p.records[point{st.Info.Name, position}]
	switch {
	case position == in.From.Position:
		return in.From.Records, true, nil
	case position == in.To.Position:
		return in.To.Records, true, nil
	case known:
		return records, true, nil
	}
	index, err := m.indexOf(ctx, in.Object)
	if index == nil {
		return 0, false, err
	}
	e, ok := entryOf(index, st, in)
	return recordsAt(e, in, position), ok, nil
}
