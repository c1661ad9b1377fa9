package page

import (
	"strings"

	"ursula/core/stream"
)

// ancestors remembers where the sources of a fork have inherited their own bytes from, so that a
// piece plans only the streams that store it. Otherwise a replay of a chain of forks would plan
// every stream of the chain for each piece.
//
// An ancestor may since have replaced its source by a copy. The old source has the same bytes as
// long as it has any, and a failed read forgets all ancestors.
type ancestors map[incarnation]link

type incarnation struct {
	name stream.Name
	id   uint64
}

// link says that a stream inherits the bytes before a position from source.
type link struct {
	source incarnation
	at     uint64
}

// learn records the fork that a plan of an ancestor names.
func (a *ancestors) learn(of *Range, f *stream.Fork) {
	if *a == nil {
		*a = make(ancestors)
	}
	// A name may point into the answer of another node, and would keep all of that in memory.
	own := func(name stream.Name, id uint64) incarnation {
		return incarnation{stream.Name(strings.Clone(string(name))), id}
	}
	(*a)[own(of.Name, of.ID)] = link{own(f.Source, f.SourceID), f.At}
}

// resolve returns the first part of [from, to), which is inherited through f, as a range of the
// most distant ancestor that is known to have it. limit is the lowest position at which a fork on
// the way there diverges.
func (a ancestors) resolve(f *stream.Fork, from, to uint64) (part Range, limit uint64) {
	source, limit := incarnation{f.Source, f.SourceID}, f.At
	for next := a[source]; from < next.at; next = a[source] {
		source, limit, to = next.source, min(limit, next.at), min(to, next.at)
	}
	return Range{Name: source.name, ID: source.id, From: from, To: to, inherited: true}, limit
}
