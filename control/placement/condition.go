package placement

import (
	"cmp"
	"fmt"
)

// Condition is the part of Health that concerns the node itself. The zero value is healthy.
type Condition struct {
	// DiskStall is for how many seconds a disk operation has been, or has just been, unfinished. It
	// is 0 for short stalls.
	DiskStall int64 `json:"disk_stall_seconds,omitempty"`
	// Suspended means that the disk has stalled while that of another member works, or that there
	// is no other member. The node is not ready, and does not count towards quorums.
	Suspended    bool `json:"suspended,omitempty"`
	DiskPressure bool `json:"disk_pressure,omitempty"`
	// Slow says how the member is slower than most others; "" if it is not.
	Slow string `json:"slow,omitempty"`
	// Probation means that the member was suspended or slow until recently, keeps restarting, or is
	// Unreliable.
	Probation bool `json:"probation,omitempty"`
	// Unreliable says how it has failed to take or keep leaderships, while it is on probation for
	// that.
	Unreliable string `json:"unreliable,omitempty"`
}

// Flag is a part of Health that has a name in metrics and logs.
type Flag struct {
	Name  string
	Holds bool
}

// Flags lists the named parts, always in the same order.
func (h Health) Flags() []Flag {
	return []Flag{
		{"disk_stalled", h.DiskStall > 0}, {"suspended", h.Suspended}, {"disk_pressure", h.DiskPressure},
		{"slow", h.Slow != ""}, {"probation", h.Probation}, {"store_failing", h.Store == StoreFailing},
	}
}

// Problem describes the most severe condition that needs an operator, or returns "".
func (h Health) Problem() string {
	switch {
	case h.DiskStall > 0:
		return fmt.Sprintf("its disk has stalled for %d s", h.DiskStall)
	case h.Warns():
		return "it is under disk pressure, but stores entries"
	case h.DiskPressure:
		return "it is under disk pressure"
	case h.Slow != "":
		return "it is slow: " + h.Slow
	}
	return ""
}

// Notes describes what keeps the member from leading its share of the groups.
func (h Health) Notes() (notes []string) {
	if note := cmp.Or(h.Unfit, h.Problem()); note != "" {
		notes = append(notes, note)
	} else if h.Unreliable != "" {
		notes = append(notes, "on probation: "+h.Unreliable)
	} else if h.Probation {
		notes = append(notes, "it has just recovered, and gets no leaderships yet")
	}
	if h.Store == StoreFailing || h.Store == StoreRecovering {
		notes = append(notes, "object store "+string(h.Store))
	}
	if h.AutomaticBackups > 0 {
		// This is only a note, because scripts wait for a healthy status after a restore.
		notes = append(notes, "an automatic backup keeps old objects: see ursula ctl backup list")
	}
	return notes
}

// Impaired reports whether edges should prefer another member.
func (h Health) Impaired() bool { return h.Suspended || h.Slow != "" || h.CutOff }

// handicap orders members by how badly they would lead. A member's handicap is the sum of those
// that apply, so each outweighs all earlier ones together.
type handicap int

const (
	// recovering members keep their leaderships, but get more only if no other member can take
	// them.
	recovering handicap = 1 << iota
	// unreliable members have failed to take or keep leaderships. That is in the past, so it weighs
	// less than what follows.
	unreliable
	// slow members delay every append of their groups.
	slow
	// storeFailing members cannot flush, so the replicas of their groups run out of memory.
	storeFailing
	// doubtful is added for unreliable members if the current leader must step down, because a
	// successful transfer then matters most.
	doubtful
	// nearlyFull members may soon refuse entries. They lead only if the others are no better, as
	// when equal disks fill together. A leader that is drained or stops then still has a successor.
	nearlyFull
	// barred members must not lead at all (see Member.mustNotLead).
	barred
)

func (m Member) handicap() (h handicap) {
	if m.Health.Probation || Avoided(m.Cold, m.Health) {
		h |= recovering
	}
	if m.Health.Unreliable != "" {
		h |= unreliable
	}
	if m.Health.Slow != "" {
		h |= slow
	}
	if Avoided(m.Cold, m.Health) && m.Health.Store == StoreFailing {
		h |= storeFailing
	}
	if m.Health.Warns() {
		h |= nearlyFull
	}
	if m.mustNotLead() {
		h |= barred
	}
	return h
}
