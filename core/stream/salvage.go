package stream

import (
	"errors"
	"maps"
	"slices"
)

// Salvage replays a log on top of a Raft snapshot whose stream index may be damaged. It is used
// during a recovery, and has two problems to solve.
//
// The first problem is lost stream entries. A stream is "in doubt" if its newest entry may have
// been in a damaged part of the index. Salvage then uses the stream's entry from an older table or
// from the Fallback, if there is one. That entry may be outdated, but shows a state that the stream
// really had.
//
// While a stream is in doubt, Salvage skips its commands and reports them as lost. It cannot know
// whether they were accepted, or at which offsets. There are two exceptions (see mayTry):
//   - An OpCreate for a name without any entry is assumed to have created a new stream.
//   - An OpDelete without a condition or an identity is applied.
//
// The second problem is incarnations (stream IDs). They come from a counter, so the replay must
// advance that counter as the original commands did. But it is unknown whether a skipped command,
// or an OpCreate as above, originally allocated an incarnation. Salvage guesses that it did. A
// wrong guess can only make the counter too high. So a replayed stream never gets a lower
// incarnation than it had, nor the incarnation of an earlier stream of the same name.
//
// Later commands can confirm the guesses, because some commands contain the original incarnation of
// their stream. If the replay gave the stream that same incarnation, all guesses up to the stream's
// creation were right. If a stream was created after a guess, and its incarnation is never
// confirmed, the recovery gives it new offsets. That proof needs both runs to have allocated the
// incarnation in the same command, which renumber ensures.
//
// This file has the replay. salvageincarnations.go has the guesses, and salvagereport.go reports
// the losses.
type Salvage struct {
	m *Machine
	// repaired lists the damaged files of the index; reported as repaired only if nothing is lost.
	repaired []string
	index    *damagedIndex // nil if no stream entry is lost

	// from and to are log indexes that say how recent the stream entries from the Fallback are.
	// Those entries include the effect of all commands up to "from", and of no command after "to".
	// They may or may not include the commands in between.
	//
	// Both fields are 0 if the replay cannot rely on the Fallback: there is none, or its entries
	// may be older than the entries that the index has lost.
	from, to uint64

	// frozen is true for a stream whose commands are skipped because one was lost, and false for a
	// stream that the replay created. For a reference row, it says whether its state is unknown.
	frozen map[Name]bool
	// assumed holds the incarnation of each stream whose OpCreate is only guessed to have created
	// it.
	assumed map[Name]uint64
	// created holds the incarnation of each stream that was created while a guess was unconfirmed.
	created map[Name]uint64
	// refused holds the streams in created that refused a command naming a lower incarnation than
	// their own.
	refused map[Name]bool
	// overcount holds, by incarnation, how far a source's count of references may be too high
	// (salvagerefs.go).
	overcount map[uint64]int
	// starts holds the earlier trim points of such a source, at which its stored bytes may begin in
	// the original. The values are the numbers of records before them.
	starts map[storedFrom]uint64
	// compacted holds, by new object, what compactions of unknown outcome have replaced
	// (salvagecompaction.go).
	compacted map[uint64][]compacted
	// fenced means that a bucket was closed to new streams: it looked empty, but may have had lost
	// ones.
	fenced bool

	confirmed uint64 // incarnations up to this one are known to match the original ones
	doubted   uint64 // the value of the incarnation counter after the latest guess
}

// NewSalvage prepares to replay a log on m. It verifies all index tables of m, and rebuilds the
// index if one is damaged. For that, Index.Tables must implement Salvager. f supplies the lost
// entries, and may be nil.
//
// m must be one of these:
//   - A machine that was just read from a Raft snapshot. Pass nil as child.
//   - The initial state of a split's child group. Pass that Child as child. If a Salvage of the
//     parent has replayed the split, the new Salvage starts with that Salvage's record of lost
//     entries, and f is not used.
func NewSalvage(m *Machine, child *Child, f *Fallback) (*Salvage, error) {
	if child != nil && child.salvage != nil {
		return child.salvage.clone(m), nil
	}
	v := &Salvage{
		m:         m,
		frozen:    map[Name]bool{},
		assumed:   map[Name]uint64{},
		created:   map[Name]uint64{},
		refused:   map[Name]bool{},
		overcount: map[uint64]int{},
		starts:    map[storedFrom]uint64{},
		compacted: map[uint64][]compacted{},
	}
	if f != nil && f.Share != m.share {
		// f is for other slots, so it may lack streams of m: use its entries, but not From and To.
		f = &Fallback{each: f.each}
	}
	// If there is damage, original is not released, because the Salvage reads the intact tables
	// until it ends.
	original := m.streams.frozen()
	d, err := readDamaged(original, true)
	if d == nil {
		original.refs.release()
		return v, err
	}
	// whole rebuilds the index, and reports whether all stream entries were recovered. That is so
	// if the rebuilt entries have the count and the checksum that the Raft snapshot recorded.
	// readDamaged may have repaired a block by flipping a bit, and a match proves that it flipped
	// the right one. A match also proves that each substitute for a lost entry equals that entry.
	whole := func(f *Fallback) bool {
		err = d.rebuild(m, f)
		return err == nil && m.streams.sum == original.sum && m.streams.count == original.count
	}
	ok := whole(nil)
	if !ok && d.corrected() && (err == nil || errors.Is(err, ErrCodec)) {
		if d, err = readDamaged(original, false); err == nil && f == nil {
			ok = whole(nil)
		}
	}
	if !ok && err == nil && f != nil {
		ok = whole(f)
	}
	if err != nil {
		return nil, err
	}
	for _, r := range d.remains {
		if r != nil {
			v.repaired = append(v.repaired, r.File)
		}
	}
	if !ok {
		v.index = d
	}
	if f != nil && f.From != 0 && f.From >= d.newest {
		v.from, v.to = f.From, f.To
	}
	return v, nil
}

func (v *Salvage) clone(m *Machine) *Salvage {
	c := *v
	c.m, c.frozen, c.assumed, c.created, c.refused = m, maps.Clone(v.frozen), maps.Clone(v.assumed), maps.Clone(v.created), maps.Clone(v.refused)
	c.overcount, c.starts = maps.Clone(v.overcount), maps.Clone(v.starts)
	c.compacted = map[uint64][]compacted{} // a child numbers the objects differently
	return &c
}

// Apply replays the next command of the log, in place of Machine.Apply. It may skip the command if
// the state of one of the command's streams is unknown (see Salvage).
func (v *Salvage) Apply(c *Command, events []Event) []Event {
	m := v.m
	if v.index == nil {
		_, events = m.Apply(c, events)
		return events
	}
	v.confirm(c)
	v.passFloor(c)
	if c.Op == OpSweep {
		v.undoCompactions(c.Objects)
	}
	names := v.namesOf(c)
	doubtful := slices.ContainsFunc(names, func(name Name) bool { return v.inDoubt(name, c.Index) }) ||
		slices.ContainsFunc(names, v.isAssumed) && slices.ContainsFunc(names, func(name Name) bool { return !v.isAssumed(name) })
	if doubtful && !v.mayTry(c) || v.nameMayBeFree(c) {
		v.skip(c, names)
		return events
	}
	if v.absorbRefChange(c) {
		return events
	}
	v.followDiscards(c.Flush)
	v.noteCompactions(c)
	before, child := m.lastStream, m.child
	// Skip the invariant checks: the counters of cold objects are wrong until Settle.
	r, events := m.applyUnchecked(c, events)
	v.applied(c, r, doubtful, before)
	if m.child != child && m.child != nil {
		m.child.salvage = v.clone(nil)
	}
	return events
}

// namesOf returns the names of the streams on which the result of the command c depends. The replay
// must know the state of these streams to repeat c reliably.
func (v *Salvage) namesOf(c *Command) (names []Name) {
	switch {
	case c.Name == "", c.Op == OpBucket, v.m.CheckName(c.Name) != nil:
	case c.Op == OpTransaction:
		for i := range c.Appends {
			names = append(names, c.Appends[i].Name)
		}
	case (c.Op == OpCopy || c.Op == OpDetach) && v.inDoubt(c.Name.forkCopy(), c.Index):
		names = []Name{c.Name, c.Name.forkCopy()}
	default:
		names = []Name{c.Name}
	}
	return names
}

// inDoubt reports whether the replay does not know the state that the named stream had just before
// the given log index. There are two possible reasons:
//   - The stream's entry may have been lost with the damaged part of the index.
//   - The replay has skipped an earlier command of the stream.
func (v *Salvage) inDoubt(name Name, index uint64) bool {
	if frozen, decided := v.frozen[name]; decided {
		return frozen
	}
	return (v.to == 0 || index <= v.to) && v.index.mayLack(name)
}

// mayTry reports whether the replay should apply c even though the state of the command's stream is
// unknown (see Salvage). Two kinds of command qualify:
//   - An OpCreate for a name that has no stream entry. The replay assumes that the stream was new.
//   - An OpDelete without a condition or an identity. It deletes the stream whatever the stream's
//     state is.
//
// But mayTry always returns false if c is at or before log index v.to. The stream entries that came
// from the Fallback may then already include the effect of c.
func (v *Salvage) mayTry(c *Command) bool {
	if c.Index <= v.to {
		return false
	}
	_, exists := v.m.streams.Get(c.Name)
	return c.Op == OpCreate && !exists || c.Op == OpDelete && c.If == nil && c.Identity == ""
}

// skip records that the replay leaves out the command c. names lists the streams that c affects.
//
// These streams now lack the effect of c, so their later commands must be skipped too. skip
// arranges that by setting v.frozen for each of them. The exception is a stream whose entry came
// from the Fallback, if that entry already includes the effect of c.
//
// If c may have allocated an incarnation when it was first applied, skip also advances the
// incarnation counter.
func (v *Salvage) skip(c *Command, names []Name) {
	for _, name := range names {
		if c.Index > v.from || !v.index.mayLack(name) {
			v.frozen[name] = true
		}
	}
	if c.Op == OpCreate && c.Index <= v.from && c.Snapshot == nil && c.Fold == nil && !v.unconfirmed() {
		switch s, ok := v.m.streams.Get(c.Name); {
		case ok && !v.frozen[c.Name] && s.id <= v.m.lastStream:
			// The create found the existing stream, and allocated nothing.
			return
		case ok && !v.frozen[c.Name] && s.id == v.m.lastStream+MaxGroups:
			v.m.lastStream = s.id
			return
		}
	}
	v.useIncarnations(c, v.m.lastStream)
}
