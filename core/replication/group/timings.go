package group

import (
	"time"

	"ursula/core/base/trace"
)

// Stage is a point that an entry reaches on its way.
type Stage uint8

// The stages in their order. An engine without a log or without other nodes skips some.
const (
	Storing   Stage = iota // the log began to store the entry on this node
	Stored                 // the entry is as durable on this node as the log makes it
	Committed              // a majority has the entry, so it will be applied
	Applied                // the commands took effect
	Published              // readers at the tail were notified
	stages
)

// Timings holds the times at which an entry reached its stages. It exists only for an entry
// with a traced command: all methods do nothing on nil.
//
// The goroutines that take an entry through its stages do so one after the other, and all
// before the entry's outcome is known, unless that is an error. So there is no lock.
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

// report adds the steps of the entry to the span of one of its commands. What lies between them
// needs no step of its own: the wait in the queue before the first, and applying the command
// before the last.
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
