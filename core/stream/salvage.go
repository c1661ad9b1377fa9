package stream

import (
	"errors"
	"fmt"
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

func (v *Salvage) unconfirmed() bool { return v.doubted > v.confirmed }

func (v *Salvage) isAssumed(name Name) bool { return v.unconfirmed() && v.assumed[name] > v.confirmed }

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

// useIncarnations advances the incarnation counter for a command c whose original outcome is
// unknown. lastBefore is the counter's value before c.
//
// A counter that is too low could hand out an incarnation twice. So useIncarnations assumes that c
// allocated the most incarnations that it could have. It records that the counter's new value is
// only a guess, which a later command may confirm (see Salvage).
func (v *Salvage) useIncarnations(c *Command, lastBefore uint64) {
	n := uint64(1)
	switch {
	case c.Op == OpCreate && c.Snapshot != nil && c.Fold != nil:
		n = 3
	case c.Op == OpCreate && (c.Snapshot != nil || c.Fold != nil):
		n = 2
	case c.Confirm, !c.Op.allocatesIncarnation():
		return
	}
	if !v.unconfirmed() {
		v.confirmed = lastBefore
	}
	v.m.lastStream = max(v.m.lastStream, lastBefore+n*MaxGroups)
	if c.Op == OpCreate {
		v.renumber(c.Name)
	}
	v.doubted = v.m.lastStream
}

// renumber is for a name under which the original may have just created a stream. If the replay's
// counter was too high, that stream may have got the unconfirmed incarnation that the replay gave
// to an earlier stream of the name. Its commands would then confirm the earlier stream's offsets,
// trim it, and replace its bytes with flushed ones. So the earlier stream gets an incarnation that
// the original cannot have reached.
func (v *Salvage) renumber(name Name) {
	m, id := v.m, v.created[name]
	if id <= v.confirmed {
		return
	}
	delete(v.created, name)
	if s, ok := m.incarnation(name, id); ok {
		m.lastStream += MaxGroups
		m.mutable(s).id, v.created[name] = m.lastStream, m.lastStream
	}
}

// applied is called after the replay has applied c, with the result r. If stream entries are lost,
// r may differ from the result that c originally had. For example, an OpCreate may create a stream
// although it originally found an existing one. In such cases, applied records which streams and
// incarnations are now uncertain.
//   - doubtful is true if the state of one of the command's streams was unknown ("in doubt", see
//     Salvage).
//   - before is the value of the incarnation counter before c was applied.
func (v *Salvage) applied(c *Command, r Result, doubtful bool, before uint64) {
	created := c.Op == OpCreate && r.Created
	switch {
	case c.Op == OpBucket:
		v.fenced = v.fenced || c.Fence == FenceClosed && r.Err == nil && (v.to == 0 || c.Index <= v.to)
		return
	case c.Op == OpCreate && v.fenced && errors.Is(r.Err, ErrNoBucket):
		v.frozen[c.Name] = true
		v.useIncarnations(c, before)
	case created && doubtful:
		v.useIncarnations(c, before)
		v.frozen[c.Name], v.assumed[c.Name] = false, before+MaxGroups
	case v.isAssumed(c.Name):
		v.useIncarnations(c, before)
		if created {
			v.assumed[c.Name] = before + MaxGroups
		}
	case c.ID != 0 && r.Err != nil && v.unconfirmed() && v.created[c.Name] > c.ID && c.ID > v.confirmed:
		v.refused[c.Name] = true
		v.useIncarnations(c, before)
	case c.Op == OpCreate && v.refused[c.Name] && v.unconfirmed():
		// A refused OpRetain changes the moment at which the name becomes free.
		v.useIncarnations(c, before)
	}
	if created && v.unconfirmed() {
		v.created[c.Name] = before + MaxGroups
	}
}

// confirm checks whether the command c proves that the replay has guessed correctly how many
// incarnations were allocated (see Salvage). c may name a stream together with the incarnation that
// the stream originally had. If the replay gave the stream that same incarnation, the counter was
// right up to the stream's creation. confirm then raises v.confirmed to that incarnation.
//
// If c is an OpFlush, confirm also edits c so that no range is flushed twice. A stream entry that
// came from the Fallback may be recent enough to include this flush already. confirm removes the
// ranges of such streams from c. It also removes those for which mayBeOtherContent holds.
func (v *Salvage) confirm(c *Command) {
	see := func(name Name, id uint64) {
		if id != 0 && v.created[name] == id {
			v.confirmed = max(v.confirmed, id)
		}
	}
	see(c.Name, c.ID)
	if c.Flush == nil {
		return
	}
	c.Flush.Ranges = slices.DeleteFunc(c.Flush.Ranges, func(r FlushedRange) bool {
		see(r.Name, r.ID)
		return c.Index <= v.from && v.index.mayLack(r.Name) || v.mayBeOtherContent(r)
	})
}

// mayBeOtherContent reports whether r names an internal stream by an unconfirmed incarnation. The
// original may have given it to a later snapshot or fold, which the replay left out. The stream's
// bytes then stay in memory.
func (v *Salvage) mayBeOtherContent(r FlushedRange) bool {
	if !v.unconfirmed() || r.ID <= v.confirmed || !r.Name.isInternal() {
		return false
	}
	s, ok := v.m.incarnation(r.Name, r.ID)
	return ok && len(s.cold) == 0
}

// Salvaged reports the outcome of a Salvage.
type Salvaged struct {
	Repaired []string // damaged files whose entries are all recovered
	Losses   []error
	// LacksEntries means that entries of the index are lost without a substitute. If they are only
	// reference rows, Losses is empty, but the machine still cannot serve as a Fallback.
	LacksEntries bool
	// Unconfirmed lists the streams whose incarnation may differ from the original; pass them to
	// Renew with AllOffsets.
	Unconfirmed []Name
}

// Finish ends the replay, and reports what was lost. It also removes each stream snapshot whose
// description or content was lost (see dropUnpaired). Call Finish after the last command of the log
// is replayed, and then call Machine.Settle.
func (v *Salvage) Finish() (*Salvaged, error) {
	out := new(Salvaged)
	if v.index == nil {
		out.Repaired = v.repaired
		return out, nil
	}
	lose := func(format string, args ...any) { out.Losses = append(out.Losses, fmt.Errorf(format, args...)) }
	if v.to == 0 {
		out.LacksEntries = true
		v.listGaps(lose)
	}
	for _, name := range slices.Sorted(maps.Keys(v.frozen)) {
		if _, exists := v.m.streams.Get(name); !v.frozen[name] || name.isInternal() || v.m.CheckName(name) != nil {
			continue
		} else if exists {
			lose("stream %q: its last changes: the journal has some, but not the state that they continue", name)
		} else {
			lose("stream %q, if it existed: the journal has changes of it, but not the state that they continue", name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(v.created)) {
		if _, exists := v.m.incarnation(name, v.created[name]); exists && v.refused[name] {
			lose("stream %q: a trim or a snapshot of it", name)
		}
		if _, exists := v.m.incarnation(name, v.created[name]); !exists || !v.unconfirmed() || v.created[name] <= v.confirmed {
			continue
		}
		out.Unconfirmed = append(out.Unconfirmed, name)
		if v.isAssumed(name) {
			lose("stream %q: its offsets, and its beginning if it existed before the journal's request to create it", name)
		} else {
			lose("stream %q: its offsets, but none of its bytes", name)
		}
	}
	out.Losses = append(out.Losses, v.m.dropAllUnpaired()...)
	if len(out.Losses) == 0 {
		out.Repaired = v.repaired
	}
	return out, errors.Join(v.index.err, v.m.Err())
}

// listGaps reports each range of stream names in which the damaged index may have lost the newest
// entry of a stream. It calls lose with one message per range, or with one general message if no
// gap explains why the entries do not match their checksum.
func (v *Salvage) listGaps(lose func(format string, args ...any)) {
	explained := false
	for _, r := range v.index.remains {
		for i := 0; r != nil && i < len(r.Gaps); i++ {
			after, before, ok := r.Gaps[i].names()
			switch {
			case !ok:
				continue
			case after == "" || after.Stem() != before.Stem():
				names := "streams"
				if after != "" {
					names += fmt.Sprintf(" after %q", after.Stem())
				}
				lose("%s may be missing, outdated, or back after a deletion: %s is damaged",
					names+DescribeEnd(before), r.File)
			case v.mayLackContent(after, before):
				lose("stream %q: its snapshot, fold or inherited bytes may be missing or outdated: %s is damaged",
					before.owner(), r.File)
			}
			explained = true
		}
	}
	if !explained {
		lose("streams may be missing, outdated, or back after a deletion: the index does not match its checksum")
	}
}

// mayLackContent reports whether an internal stream with bytes may be lost between two names of the
// same stem. All other entries between them are reference rows, which Reconcile rebuilds.
func (v *Salvage) mayLackContent(after, before Name) bool {
	stem := after.Stem()
	for _, name := range []Name{stem.Fold(), stem.Snapshot(), stem[:len(stem)-1].forkCopy()} {
		if after < name && name < before && v.index.mayLack(name) {
			return true
		}
	}
	return false
}

// DescribeEnd describes the end of a range of entries that sort before a name, for a report to
// users. It never shows the name of an internal stream. The result begins with a space, or is empty
// if the name is.
func DescribeEnd(before Name) string {
	switch {
	case before == "":
		return ""
	case before == before.Stem():
		return fmt.Sprintf(" before %q", before)
	}
	// A stream's entry precedes those of its internal streams.
	return fmt.Sprintf(" up to and including %q", before.Stem())
}

// PairContents is for a settled machine that has lost some entries, or has outdated ones. It
// removes the parts of stream snapshots and folds that no longer fit together, and returns what is
// lost with them.
func (m *Machine) PairContents() []error {
	defer m.Settle(m.share, m.movedSlots)
	return m.dropAllUnpaired()
}

func (m *Machine) dropAllUnpaired() (losses []error) {
	m.dropUnpaired(func(name Name) { losses = append(losses, fmt.Errorf("stream %q: its snapshot", name)) })
	m.dropUnpairedFolds(func(name Name) {
		losses = append(losses, fmt.Errorf("stream %q: the rows that only its fold had", name))
	})
	return losses
}

// dropUnpaired removes incomplete stream snapshots. A snapshot has two parts: a description in the
// stream's entry, and an internal stream with the content. If one part is lost, dropUnpaired
// removes the other. Whenever it removes a description, it calls lost with the stream's name.
func (m *Machine) dropUnpaired(lost func(Name)) {
	m.update(func(s *state) bool {
		if s.name.IsSnapshot() {
			owner, ok := m.streams.Get(s.name[:len(s.name)-len(snapshotSuffix)])
			return !ok || owner.readExtra().snapshot == nil || owner.readExtra().snapshot.ID != s.id
		}
		if p := s.readExtra().snapshot; p != nil {
			_, ok := m.incarnation(s.name.Snapshot(), p.ID)
			return !ok
		}
		return false
	}, func(s *state) {
		if s.name.IsSnapshot() {
			m.streams.remove(s, m.generation, m.logIndex)
			return
		}
		s.editExtra().snapshot = nil
		lost(s.name)
	})
}

// SizeObjects calls size for each cold object whose size is unknown, and stores the result. Call it
// after Settle.
//
// Sizes can be unknown after the repair of a damaged index (see Salvage). A recovered stream entry
// may refer to an object that the machine did not know. Settle adds that object to the state, but
// without a size.
func (m *Machine) SizeObjects(size func(object uint64) int64) {
	for _, id := range tree(&m.objects).Keys() {
		if o, _ := tree(&m.objects).Get(id); o.size == 0 {
			o.size = size(id)
			tree(&m.objects).Set(id, o)
		}
	}
}
