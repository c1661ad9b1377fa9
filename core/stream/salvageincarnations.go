package stream

import "errors"

// This file guesses which incarnations the original run of the log allocated, and confirms those
// guesses. The comment of Salvage explains why.

// useIncarnations advances the incarnation counter for a command c whose original outcome is
// unknown. lastBefore is the counter's value before c.
//
// A counter that is too low could hand out an incarnation twice. So useIncarnations assumes that c
// allocated the most incarnations that it could have. It records that the counter's new value is
// only a guess, which a later command may confirm (see Salvage).
func (v *Salvage) useIncarnations(c *Command, lastBefore uint64) {
	n := uint64(1) // a creation takes one more for a snapshot, and one more for a fold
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

// passFloor moves the counter as the first write after an OpRenew did, even if the replay skips c.
// That makes the counter right whatever was guessed before, so later streams would confirm wrong
// guesses. passFloor keeps the counter too high instead.
func (v *Salvage) passFloor(c *Command) {
	m := v.m
	if m.passesFloor(c) && c.validate() == nil && m.moved(c) == nil && m.passFloor() == nil && v.unconfirmed() {
		m.lastStream += MaxGroups
		v.doubted = m.lastStream
	}
}

// renumber is called when the original run may have just created a stream under name. If an earlier
// stream of that name has an unconfirmed incarnation, renumber gives it one that the original run
// cannot have reached.
//
// For example, counting in steps of MaxGroups: the original run created a stream as 5, deleted it,
// and created it again as 6. After one wrong guess, the replay has created the first stream as 6.
// If that stream kept the number, the commands of the second stream would confirm the first one's
// offsets, trim it, and replace its bytes with flushed ones.
func (v *Salvage) renumber(name Name) {
	m := v.m
	id := v.created[name]
	if id <= v.confirmed {
		return
	}
	delete(v.created, name)
	if s, ok := m.incarnation(name, id); ok {
		m.lastStream += MaxGroups
		m.mutable(s).id = m.lastStream
		v.created[name] = m.lastStream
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
	newID := before + MaxGroups // the incarnation of the stream, if c has created one
	switch {
	case c.Op == OpBucket:
		closed := c.Fence == FenceClosed && r.Err == nil
		mayHaveLostStreams := v.to == 0 || c.Index <= v.to
		if closed && mayHaveLostStreams {
			v.fenced = true
		}
		return
	case c.Op == OpCreate && v.fenced && errors.Is(r.Err, ErrNoBucket):
		// The bucket may have looked empty only in the replay, so c may originally have succeeded.
		v.frozen[c.Name] = true
		v.useIncarnations(c, before)
	case created && doubtful:
		// The original run may have found a stream whose entry is lost.
		v.useIncarnations(c, before)
		v.frozen[c.Name] = false
		v.assumed[c.Name] = newID
	case v.isAssumed(c.Name):
		// The stream's creation is a guess, so the outcome of c is a guess too.
		v.useIncarnations(c, before)
		if created {
			v.assumed[c.Name] = newID
		}
	case r.Err != nil && v.mayNameOriginalIncarnation(c):
		v.refused[c.Name] = true
		v.useIncarnations(c, before)
	case c.Op == OpCreate && v.refused[c.Name] && v.unconfirmed():
		// A refused OpRetain changes the moment at which the name becomes free.
		v.useIncarnations(c, before)
	}
	if created && v.unconfirmed() {
		v.created[c.Name] = newID
	}
}

// mayNameOriginalIncarnation reports whether c names a lower incarnation than the replay gave to
// its stream, while both are unconfirmed. The original run may then have accepted c.
func (v *Salvage) mayNameOriginalIncarnation(c *Command) bool {
	return c.ID != 0 && v.unconfirmed() && v.confirmed < c.ID && c.ID < v.created[c.Name]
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
	v.confirmIncarnation(c.Name, c.ID)
	if c.Flush == nil {
		return
	}
	kept := c.Flush.Ranges[:0]
	for _, r := range c.Flush.Ranges {
		v.confirmIncarnation(r.Name, r.ID)
		alreadyFlushed := c.Index <= v.from && v.index.mayLack(r.Name)
		if !alreadyFlushed && !v.mayBeOtherContent(r) {
			kept = append(kept, r)
		}
	}
	c.Flush.Ranges = kept
}

// confirmIncarnation raises v.confirmed to id if the replay has created the stream with that
// incarnation. id is the stream's incarnation in the original run, or 0 if that is unknown.
func (v *Salvage) confirmIncarnation(name Name, id uint64) {
	if id != 0 && v.created[name] == id {
		v.confirmed = max(v.confirmed, id)
	}
}

// mayBeOtherContent reports whether r names an internal stream by an unconfirmed incarnation. The
// original run may have given that incarnation to a later snapshot or fold, which the replay left
// out. The flush then must not apply, and the internal stream's bytes stay in memory.
func (v *Salvage) mayBeOtherContent(r FlushedRange) bool {
	if !v.unconfirmed() || r.ID <= v.confirmed || !r.Name.isInternal() {
		return false
	}
	s, ok := v.m.incarnation(r.Name, r.ID)
	return ok && len(s.cold) == 0
}

func (v *Salvage) unconfirmed() bool { return v.doubted > v.confirmed }

func (v *Salvage) isAssumed(name Name) bool { return v.unconfirmed() && v.assumed[name] > v.confirmed }
