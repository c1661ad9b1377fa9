package stream

import (
	"errors"
	"slices"
)

// This file guesses which incarnations the original run of the log allocated, and confirms those
// guesses. The comment of Salvage explains why.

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

func (v *Salvage) unconfirmed() bool { return v.doubted > v.confirmed }

func (v *Salvage) isAssumed(name Name) bool { return v.unconfirmed() && v.assumed[name] > v.confirmed }
