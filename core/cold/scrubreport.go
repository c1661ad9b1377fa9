package cold

import (
	"maps"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/stream"
)

// ScrubReport describes the progress of a group's scrub. A scrub cannot always remove all deleted
// bytes. Forked, Expired, Digests, Damaged, Backups and Shared each describe the bytes that remain
// for one reason.
type ScrubReport struct {
	Group   uint32
	Done    bool
	Waiting string // the reason for waiting, while not Done

	Forked  Sample // deleted or trimmed streams whose bytes are kept for their forks
	Expired Sample // expired streams whose bytes are kept until their grace period ends
	// Digests lists the streams whose SHA-256 state still keeps trimmed bytes.
	Digests Sample
	// Damaged lists the keys of objects that cannot be read, and so cannot be rewritten without the
	// deleted bytes.
	Damaged Sample
	Backups []string // names of the backups that keep objects with deleted bytes
	// Shared counts the references to this group's objects by groups split from it; they block
	// deletion.
	Shared int
	// Held means that the group keeps objects, because others are missing or damaged; Damaged is
	// not empty then.
	Held bool

	ticket uint64
}

// Sample summarizes a list of names: it has their total number, and the first maxSample of them.
type Sample struct {
	Count int
	Names []string
}

// maxSample is the maximum number of names that a Sample keeps.
const maxSample = 100

func (s *Sample) add(name string) {
	s.Count++
	if len(s.Names) < maxSample {
		s.Names = append(s.Names, name)
	}
}

// describeStreams fills in Forked and Expired.
func (r *ScrubReport) describeStreams(state *stream.Snapshot) error {
	r.Forked, r.Expired = Sample{}, Sample{}
	state.EachRetained(func(name stream.Name, why stream.Retention) {
		if why == stream.ForForks {
			r.Forked.add(string(name))
		} else {
			r.Expired.add(string(name))
		}
	})
	return state.Err()
}

// describeObjects fills in Damaged and Shared.
func (r *ScrubReport) describeObjects(state *stream.Snapshot, unreadable map[uint64]bool) {
	r.Damaged, r.Shared = Sample{}, state.SharedObjects()
	for _, object := range slices.Sorted(maps.Keys(unreadable)) {
		if state.ObjectSize(object) != 0 {
			r.Damaged.add(coldobject.Of(r.Group, object).Key())
		}
	}
}

// describeHold records a hold, and names its cause in Damaged if that is empty.
func (r *ScrubReport) describeHold(missing []string) {
	r.Held = true
	if r.Damaged.Count == 0 {
		for _, key := range missing {
			r.Damaged.add(key)
		}
	}
}

// addBackups adds to the report each backup that may need one of the objects with the given keys.
func (r *ScrubReport) addBackups(pins *backupPins, keys []string) {
	for _, name := range pins.namesFor(keys) {
		if !slices.Contains(r.Backups, name) {
			r.Backups = append(slices.Clip(r.Backups), name)
		}
	}
}
