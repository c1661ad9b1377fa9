package repair

import "sync"

// Kind is the kind of an Event.
type Kind int

// The kinds, with the fields that they set. In a dry run, they say what would happen.
const (
	PutBack     Kind = iota // a whole object: Key, Source
	Salvaged                // the readable bytes of a damaged object have moved: Key, Bytes
	Rebuilt                 // bytes of a stream: Span, Bytes, Source, Joined
	Renewed                 // a document that the cluster writes anew: Key
	Rejected                // a copy that was not taken: Key, Source, Err
	Waiting                 // the run waits for a cluster that is failing for now: Err
	LostBytes               // Span, Bytes, Key
	LostObject              // an object or document that more than streams need: Key, Backups
	Unpredicted             // a dry run cannot see the objects that this one names: Key, Backups
	Archived                // a needed object that must be restored from an archive: Key
	Unchecked               // see UncheckedObject: Key, Backups, Err
	Searched                // Source, and Err if some of it could not be read
	NotSearched             // Source, Err
	NotNeeded               // a suspect that no group needs: Key
	Empty                   // replaces Searched for a source that the cluster never used: Source
	Unproven                // a source has bytes at the lost positions, but no proof: Source
	Acceptable              // a copy that Options.Accept may name: Key, Source, Copy, Rivals
)

// Event is something that a run reports.
type Event struct {
	Kind    Kind
	Key     string
	Source  string
	Span    Span
	Bytes   int64
	Backups []string
	Err     error
	Copy    string // see Options.Accept
	Rivals  bool   // other copies under the key differ from this one
	Joined  bool   // the Rebuilt bytes have lost the boundaries between their appends
	// Unreachable qualifies LostBytes and LostObject: see Object.
	Unreachable bool
}

// Span is a part of a stream, between two offsets as clients know them. For LostBytes, To is
// the first offset after them from which a client can read, or "" if that is unknown.
type Span struct{ Name, From, To string }

// Summary adds up the events of a run.
type Summary struct {
	Objects     int   // put back
	Bytes       int64 // stream bytes moved to new objects
	LostBytes   int64
	LostObjects int
	Archived    int
	Unchecked   int
	Unread      int // sources that could not be read, or not completely
	Unpredicted int
}

func (s *Summary) lacks() bool {
	return s.LostBytes > 0 || s.LostObjects > 0 || s.Archived > 0 || s.Unchecked > 0
}

// reporter passes events on, and adds them up.
type reporter struct {
	mu      sync.Mutex
	emit    func(Event)
	summary Summary
}

func (r *reporter) report(e Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch s := &r.summary; e.Kind {
	case PutBack:
		s.Objects++
	case Salvaged, Rebuilt:
		s.Bytes += e.Bytes
	case LostBytes:
		s.LostBytes += e.Bytes
	case LostObject:
		s.LostObjects++
	case Archived:
		s.Archived++
	case Unchecked:
		s.Unchecked++
	case Unpredicted:
		s.Unpredicted++
	case Searched, NotSearched:
		if e.Err != nil {
			s.Unread++
		}
	}
	if r.emit != nil {
		r.emit(e)
	}
}
