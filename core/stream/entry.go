package stream

import (
	"errors"
	"fmt"

	"ursula/core/base/formats"
)

// Entry is a stream entry that was read from a checkpoint. The stream's data is all in cold
// objects, not in memory. Its methods may be called concurrently.
type Entry struct{ state *state }

// DecodeEntry decodes the output of Changed.Entry. The error wraps ErrCodec or formats.ErrNewer.
func DecodeEntry(entry []byte) (Entry, error) {
	d := Decoder{buf: entry}
	s := d.state(nil)
	if err := d.end(); err != nil {
		return Entry{}, entryError(entry, err)
	}
	return Entry{s}, nil
}

// entryError returns err, the error of decoding a checkpoint's entry, unless the entry has a flag
// of a later release. Such a flag alone does not make the entry unreadable, so that edges can serve
// a cluster that is upgraded before them.
func entryError(entry []byte, err error) error {
	d := Decoder{buf: entry}
	_, _, _ = d.Bytes(), d.Uvarint(), d.Bytes() // name, incarnation and content type
	if unknown := d.Uvarint() &^ knownFlags; unknown != 0 && errors.Is(err, ErrCodec) {
		return fmt.Errorf("the entry has the unknown flags %#x; %w", unknown, formats.ErrNewer)
	}
	return err
}

// Stat describes the stream as clients see it at the time now. It returns ErrGone if the stream is
// soft-deleted, or has expired but still has forks. For any other expired stream, and for a fork
// that is still being created, the error matches ErrNotFound.
func (e Entry) Stat(now int64) (Info, error) {
	if err := e.state.readable(now); err != nil {
		return Info{}, err
	}
	return e.state.info(), nil
}

// ReadPlan plans a read of up to limit bytes, like Machine.ReadPlan. group is the one whose
// checkpoint has the entry.
func (e Entry) ReadPlan(group uint32, from uint64, limit int) (Plan, error) {
	return e.state.clientPlan(group, from, limit)
}

// InheritedPlan plans a read of the range [from, to), like Machine.InheritedPlan. It returns
// ErrNotFound unless id is the stream's incarnation. group is as in ReadPlan.
func (e Entry) InheritedPlan(group uint32, id, from, to uint64) (Plan, error) {
	if e.state.id != id {
		return Plan{}, ErrNotFound
	}
	return e.state.plan(group, from, min(to, e.state.tail), int(to-from))
}

// Objects returns the numbers of the cold objects that hold the stream's own bytes. A number may
// repeat.
func (e Entry) Objects() []uint64 {
	objects := make([]uint64, len(e.state.cold))
	for i, r := range e.state.cold {
		objects[i] = r.object
	}
	return objects
}

// Retention is the reason why a group still stores bytes of a stream that clients can no longer
// read.
type Retention int

// The values of Retention.
const (
	ForForks Retention = iota + 1 // the stream was deleted or trimmed, and has forks
	ForGrace                      // the stream has expired, and is in its grace period
)

// EachRetained calls visit for each stream that still stores deleted, trimmed or expired bytes.
// It passes the stream's name, and the reason why the bytes are kept.
func (s *Snapshot) EachRetained(visit func(Name, Retention)) {
	s.streams.eachRetained(func(st *state) bool {
		switch extra := st.readExtra(); {
		case st.name.isForkCopy():
		case st.deleted, st.refCount() > 0 && extra.start != extra.first:
			visit(st.name, ForForks)
		case st.expiredAt != 0:
			visit(st.name, ForGrace)
		}
		return true
	})
}

// EachFork calls visit for each fork that is not deleted.
func (s *Snapshot) EachFork(visit func(fork, source Name)) {
	s.streams.eachRetained(func(st *state) bool {
		if st.fork != nil && !st.deleted {
			visit(st.name, st.fork.Source)
		}
		return true
	})
}

// SharedObjects counts this group's cold objects that groups split off from it still reference. An
// object counts once for each such group.
func (s *Snapshot) SharedObjects() (n int) {
	for _, l := range s.shared {
		if l.group != s.group() {
			n += len(l.objects)
		}
	}
	return n
}

// Info describes the stream, even if clients cannot see it.
func (e Entry) Info() Info { return e.state.info() }

// Flushed returns the flushed part of the stream.
func (e Entry) Flushed() *Flushed { return new(Flushed).describe(e.state) }

// Info describes a stream, even if clients cannot see it. Check Err if there is none.
func (s *Snapshot) Info(name Name) (Info, bool) {
	st, ok := s.streams.Get(name)
	if !ok {
		return Info{}, false
	}
	return st.info(), true
}
