package streamcopy

import (
	"fmt"
	"slices"
)

// state is where the copy of one stream stands. Only status.enter changes it, and every write
// passes status.permit.
type state string

const (
	// unaligned means that it is not known where the destination continues the source. A run begins
	// here.
	unaligned state = "unaligned"
	copying   state = "copying" // a cursor knows that
	synced    state = "synced"  // the destination was read back, and matched the source
	// replacing means that the source has caused a conflict, which a new copy would resolve.
	replacing state = "replacing"
	blocked   state = "blocked"  // a conflict stays until one of the streams changes
	orphaned  state = "orphaned" // the source is confirmed to be gone
	kept      state = "kept"     // the source is gone, and the destination must stay
	gone      state = "gone"     // source and destination are confirmed to be gone
)

// write is a kind of request that changes the destination. The appends that read its checkpoints
// are none, since it refuses them.
type write string

const (
	creates write = "create"
	// seeds appends a fold or a filler, in place of data that the source has trimmed.
	seeds write = "seed"
	// extends appends the source's data, or copies its snapshot, attributes or closure.
	extends write = "extend"
	trims   write = "trim"   // cursor.trim decides how far
	deletes write = "delete" // allowed unless lineage.checkDeletion objects
)

// rules has the writes that each state allows, and the states that may follow it.
var rules = map[state]struct {
	writes []write
	next   []state
}{
	unaligned: {[]write{creates, seeds}, []state{copying, replacing, blocked, orphaned}},
	copying:   {[]write{creates, extends, trims}, []state{synced, unaligned, orphaned}},
	synced:    {nil, []state{copying, unaligned, orphaned}},
	replacing: {[]write{deletes}, []state{unaligned, blocked}},
	blocked:   {[]write{creates}, []state{unaligned, orphaned}},
	orphaned:  {[]write{deletes}, []state{kept, gone, unaligned}},
	kept:      {nil, []state{orphaned, unaligned}},
	gone:      {nil, []state{orphaned, unaligned}},
}

func (s state) aligned() bool    { return s == copying || s == synced }
func (s state) sourceless() bool { return s == orphaned || s == kept || s == gone }

// status is a state with its data. A step against the rules is a bug, and panics: a run may be
// killed at any time.
type status struct {
	state  state
	cursor *cursor     // set in copying and synced; otherwise nil
	cached cachedError // set in blocked and kept; otherwise zero
}

// cachedError is an error that is returned without a new attempt while the streams stay the same.
type cachedError struct {
	err error
	key string
}

func (s *status) enter(next state) {
	if next != s.state && !slices.Contains(rules[s.state].next, next) {
		panic(fmt.Sprintf("streamcopy: a copy that is %s cannot become %s", s.state, next))
	}
	s.state, s.cached = next, (cachedError{})
	if !next.aligned() {
		s.cursor = nil
	}
}

func (s *status) permit(w write) {
	if !slices.Contains(rules[s.state].writes, w) {
		panic(fmt.Sprintf("streamcopy: a copy that is %s may not %s its destination", s.state, w))
	}
}
