package stream

import (
	"fmt"

	"ursula/core/base/feature"
	"ursula/core/base/invariants"
)

// A group whose log may have lost acknowledged entries must not issue their offsets again. Like
// Machine.Renew in a restore, it gives its streams new incarnations, but only when they grow:
//
//  1. OpRenew sets the group's floor, above all incarnations that the lost entries can have used.
//  2. The first write moves the incarnation counter past the floor and its span.
//  3. An append to a stream whose current incarnation is below the floor renews the stream at its
//     tail, with an incarnation from the span.
//
// That incarnation follows from the stream's ID, and not from the counter. So the counter does not
// depend on which streams an append finds, which Salvage may not know.
//
// docs/internals/decisions/0045-a-suspect-start-is-a-restore.md has the reasons for these sizes,
// which count incarnations of one group.
const (
	renewalGap     = 1 << 21 // left to the streams that the lost entries have created
	renewalChoices = 1 << 22 // floors that two starts from one copy can draw
	renewalSpan    = 1 << 21 // for the streams that exist at the renewal
)

// RenewalCommands returns the commands that a leader commits before it serves, if the group's log
// may have lost acknowledged entries. All members must support feature.Renewal.
func (m *Machine) RenewalCommands(random uint64) []*Command {
	floor := (m.lastStream/MaxGroups + 1 + renewalGap + random%renewalChoices) * MaxGroups
	return []*Command{
		{Op: OpUpgrade, Now: m.time, FeatureVersion: feature.Renewal},
		{Op: OpRenew, Now: m.time, ID: floor},
	}
}

func (c *Command) validRenew() bool { return c.ID%MaxGroups == 0 }

// setFloor applies OpRenew. It replaces a floor that no write has used.
func (m *Machine) setFloor(floor uint64) Result {
	if floor <= m.lastStream || m.featureVersion < feature.Renewal {
		return Result{Err: errIncomplete}
	}
	m.floor = floor
	return Result{}
}

func (m *Machine) wasRenewed() bool { return m.floor != 0 }

// passesFloor reports whether c is the first write since an OpRenew. That does not depend on the
// command's streams, or on its result.
func (m *Machine) passesFloor(c *Command) bool {
	return m.lastStream < m.floor && (c.Op == OpAppend || c.Op == OpTransaction || c.Op.allocatesIncarnation())
}

// passFloor moves the incarnation counter past the floor and its span.
func (m *Machine) passFloor() error {
	if m.floor > MaxIncarnation-(renewalSpan+1)*MaxGroups {
		return fmt.Errorf("%w: too many restores, and starts that may have lost data; copy the streams to a new cluster", ErrIncarnations)
	}
	m.lastStream = m.floor + renewalSpan*MaxGroups + uint64(m.Group())
	return nil
}

// renewIfDue gives the positions after the tail of s a new incarnation, at the stream's first
// append since an OpRenew. A close counts, so that readers of checkpoints refuse lost offsets too.
func (m *Machine) renewIfDue(s *state) {
	if s.currentIncarnation() < m.floor {
		invariants.Mark("stream: an append renews its stream after a suspect start")
		s.renew(s.tail, m.floor+s.id%(renewalSpan*MaxGroups)-s.id%MaxGroups+uint64(m.Group()))
	}
}

// Reach returns the highest incarnation that a stream of the cut can get before the next OpRenew.
func (c *Cut) Reach() uint64 {
	if c.snapshot.floor == 0 {
		return c.Newest()
	}
	return max(c.Newest(), c.snapshot.floor+renewalSpan*MaxGroups)
}

// CheckNotLost returns ErrForeignOffset for an offset beyond the tail of a stream that has not
// grown since an OpRenew. Info.Check accepts such an offset until the stream's next append.
func (m *Machine) CheckNotLost(info *Info, o Offset) error {
	if info.CurrentIncarnation() < m.floor && info.Resolve(o).Position > info.Tail {
		return ErrForeignOffset
	}
	return nil
}
