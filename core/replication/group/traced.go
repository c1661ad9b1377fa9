package group

import (
	"context"
	"time"

	"ursula/core/base/trace"
)

// Stage is a step in the processing of a log entry.
type Stage uint8

// These are the stages, in the order in which an entry reaches them. An engine skips the stages
// that do not apply to it, for example Storing and Stored if it has no log.
const (
	Storing   Stage = iota // the log began to store the entry on this node
	Stored                 // the log finished storing the entry on this node
	Committed              // a majority has the entry, so it will be applied
	Applied                // the commands took effect
	Published              // readers at the tail were notified
	stages
)

// Timings holds the times at which an entry reached its stages. It exists only for an entry with a
// traced command, and is nil otherwise. The methods Reached and Index may be called on a nil
// Timings, and then do nothing.
//
// Timings needs no lock, because its uses never overlap: the stages are recorded one after the
// other, and the proposer reads them only after its proposal has succeeded. After a failed proposal
// they are not read.
type Timings struct {
	entry    []byte
	commands int
	index    uint64
	at       [stages]time.Time
}

// Reached records that the entry has reached a stage.
func (t *Timings) Reached(stage Stage) {
	if t != nil {
		t.at[stage] = time.Now()
	}
}

// Index records the entry's index in the log.
func (t *Timings) Index(i uint64) {
	if t != nil {
		t.index = i
	}
}

// report adds the timings of a log entry to the span of one of the entry's commands. It adds three
// child spans: the journal write, the wait for a quorum, and the notification of readers.
//
// Two steps need no child span, because a trace shows them as gaps. The wait in the queue is the
// gap before the journal write. Applying the command is the gap before the notification.
func (t *Timings) report(span trace.Span) {
	span.Note(
		trace.Attribute{Key: "ursula.entry.commands", Number: int64(t.commands)},
		trace.Attribute{Key: "ursula.entry.bytes", Number: int64(len(t.entry))},
		trace.Attribute{Key: "ursula.entry.index", Number: int64(t.index)},
	)
	for _, step := range [...]struct {
		name         string
		began, ended time.Time
	}{
		{"journal", t.at[Storing], t.at[Stored]},
		{"quorum", t.at[Stored], t.at[Committed]},
		{"notify", t.at[Applied], t.at[Published]},
	} {
		if !step.began.IsZero() && !step.ended.IsZero() {
			span.Step(step.name, step.began, step.ended)
		}
	}
}

// Trace turns on tracing of commands. The given attributes are added to the span of each command.
// Call Trace before the first Propose.
func (b *Batcher) Trace(t trace.Tracer, attributes ...trace.Attribute) {
	b.tracer, b.attributes = t, attributes
}

// Timings returns the timings of the given log entry. It returns nil unless both of these hold:
//   - The batcher is submitting this entry right now.
//   - At least one of the entry's commands is traced.
func (b *Batcher) Timings(entry []byte) *Timings {
	t := b.submitting.Load()
	if t == nil || len(entry) == 0 || &entry[0] != &t.entry[0] {
		return nil
	}
	return t
}

// traced holds the span of a proposal. Its methods do nothing on nil, which stands for an untraced
// proposal.
type traced struct {
	span    trace.Span
	timings *Timings // set before the proposal is answered, unless the answer is an error
}

// trace begins the span of a proposal if its request is traced.
func (b *Batcher) trace(ctx context.Context) *traced {
	if b.tracer == nil {
		return nil
	}
	request := b.tracer.Span(ctx)
	if request == nil {
		return nil
	}
	t := &traced{span: request.Child("propose", trace.Internal, time.Now())}
	t.span.Note(b.attributes...)
	return t
}

// timingsOf returns new Timings for the log entry of a batch, or nil if no command in the batch is
// traced. It also links the span of each traced command to the span of the first traced command.
// The links show in a trace that these commands share one log entry.
func (b *Batcher) timingsOf(batch []*Proposal) *Timings {
	if b.tracer == nil {
		return nil
	}
	var first *traced
	for _, p := range batch {
		switch {
		case p.traced == nil:
		case first == nil:
			first = p.traced
		default:
			p.traced.span.Link(first.span.Context())
		}
	}
	if first == nil {
		return nil
	}
	return &Timings{commands: len(batch)}
}

func (t *traced) attach(timings *Timings) {
	if t != nil {
		t.timings = timings
	}
}

// abandon ends the span of a proposal that got no result. It does not report the timings, because
// the entry may still be in flight, and other goroutines may be writing them.
func (t *traced) abandon(err error) {
	if t != nil {
		t.span.End(time.Now(), err)
	}
}

// end ends the span of an answered proposal, with a child span for each step of its entry.
func (t *traced) end(err error) {
	if t == nil {
		return
	}
	if t.timings != nil {
		t.timings.report(t.span)
	}
	t.span.End(time.Now(), err)
}
