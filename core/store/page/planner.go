package page

import (
	"context"
	"iter"

	"ursula/core/cold"
	"ursula/core/stream"
)

// Range is a part of one incarnation of a stream. Its bytes never change.
type Range struct {
	Name stream.Name
	ID   uint64 // incarnation
	From uint64
	To   uint64

	Ends    bool // the plan is to say where records in memory end, and needs no spans of them
	Records bool // the same, with the spans
	Ahead   bool // nothing is read yet: the plan may leave out what it has to ask for
	Again   bool // what the last plan named is not there
}

// Planner says where ranges lie. Plan may be called concurrently.
type Planner interface {
	// Plan returns a plan of the whole range, or an error. The caller releases the
	// plan's objects after it has read them.
	Plan(ctx context.Context, r Range) (Plan, error)
}

// Plan says where a range lies.
type Plan struct {
	Spans   []stream.Span
	Ends    []uint64 // of records in memory, ascending, if the range asked for them
	Objects Objects  // that the cold spans name; nil if there are none
}

// Objects reads cold objects that a plan names. *cold.Pin implements it.
type Objects interface {
	// ReadSpan returns length verified bytes. An error that wraps objstore.ErrNotFound
	// says that the plan is outdated.
	ReadSpan(ctx context.Context, at stream.Cold, length int) (*cold.Bytes, error)
	// RecordEnds returns the offsets within (from, to] at which records of a stream end.
	RecordEnds(ctx context.Context, at stream.Cold, name stream.Name, from, to uint64) (iter.Seq[uint64], error)
	// Ahead says that length bytes from a place on will be read soon. It does not wait.
	Ahead(ctx context.Context, at stream.Cold, length uint64)
	// Release ends the use of the objects: nothing keeps them from being deleted then.
	Release()
}

func (p *Plan) release() {
	if p.Objects != nil {
		p.Objects.Release()
	}
}
