package stream

import (
	"context"
	"slices"
)

// Merge combines index tables that are too large for a Spill to merge quickly. Machine.BeginMerge
// prepares it, Write does the I/O, and Machine.EndMerge installs the result. Meanwhile the machine
// applies commands, and spills on top of the tables.
//
// A merge changes no stream, and touches no cached entry.
type Merge struct {
	tableWriter
	owner   *Machine
	refs    tableRefs // references to the tables of disk
	n       int       // number of tables to merge, from the newest on
	merged  layer
	written bool
}

// BeginMerge prepares a Merge, or returns nil if none is due. With o.Rewrite it merges all tables,
// and otherwise those that spills would have merged but for their size. No spill may be in
// progress. Until EndMerge, spills must have the merge's Newest in SpillOptions.Leave, or it will
// be discarded.
func (m *Machine) BeginMerge(o SpillOptions) *Merge {
	t := &m.streams
	n := len(t.disk.all())
	if !o.Rewrite {
		n = dueForMerge(t.disk.all(), o.MaxMergeBytes)
	}
	if n == 0 {
		return nil
	}
	return &Merge{tableWriter: m.newTableWriter(o), owner: m, refs: t.disk.retain(), n: n}
}

// dueForMerge returns how many of the newest tables must be merged, because one of them has at most
// mergeRatio times the rows of the next newer one. It does not count tables beyond maxBytes, unless
// that is 0.
func dueForMerge(stack []layer, maxBytes int64) (n int) {
	var rows int
	var size int64
	for i, in := range stack {
		if size += in.Size(); maxBytes != 0 && size > maxBytes {
			break
		}
		if i > 0 && (in.rows <= mergeRatio*stack[i-1].rows || n == i && in.rows <= mergeRatio*rows) {
			n = i + 1
		}
		rows += in.rows
	}
	return n
}

// Newest returns the newest of the tables that the merge replaces.
func (p *Merge) Newest() Table { return p.disk.stack[0].Table }

// Write writes the new table, unless ctx ends first.
func (p *Merge) Write(ctx context.Context) (err error) {
	if err := p.disk.err(); err != nil {
		return err
	}
	total := 0
	for _, in := range p.disk.stack[:p.n] {
		total += in.rows
	}
	p.merged, err = p.merge(nil, p.disk.stack[:p.n], total, p.n == len(p.disk.stack), ctx.Err)
	p.written = err == nil
	return err
}

// EndMerge completes a merge, and reports whether it has installed the new table. It does not if
// Merge.Write has failed, or if the state was replaced, split or repaired. A spill that is in
// progress is then discarded instead. Like Apply, EndMerge must not run concurrently with any other
// method.
func (m *Machine) EndMerge(p *Merge) bool {
	defer p.refs.release()
	if !p.written {
		return false
	}
	defer p.merged.Release()
	t, old := &m.streams, p.disk.stack
	newer := len(t.disk.all()) - len(old)
	if m != p.owner || newer < 0 || t.disk.share != p.disk.share || !slices.Equal(t.disk.stack[newer:], old) {
		return false
	}
	stack := slices.Clone(t.disk.stack[:newer])
	if p.merged.rows > 0 {
		stack = append(stack, p.merged)
	}
	var next *layers
	if stack = append(stack, old[p.n:]...); len(stack) > 0 {
		next = &layers{t.disk.group, t.disk.share, stack}
	}
	t.setDisk(next)
	t.stampFloor, m.local.scanned = max(t.stampFloor, p.stampFloor), scanned{}
	return true
}
