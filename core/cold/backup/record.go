package backup

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"ursula/core/base/formats"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

const (
	// scheduleKey is the metadata entry of firstGroup with the record of scheduled backups. Every
	// release drops the entries below "cluster/" in a restore, so a restored cluster does not own
	// the backups from before.
	scheduleKey  = "cluster/backup-schedule"
	recordFormat = 1
)

// record is the replicated state of a Scheduler.
type record struct {
	Format int `json:"format"`
	// Began is when the last attempt was due, and Succeeded when the last backup was found
	// complete, in Unix seconds. They are 0 if there has been none.
	Began     int64 `json:"began"`
	Succeeded int64 `json:"succeeded,omitempty"`
	Retry     bool  `json:"retry,omitempty"` // the last attempt has failed
	// Uptime adds up time that leaders have measured with their monotonic clocks. Between two
	// readings, at least their difference has passed, whatever the wall clocks say.
	Uptime time.Duration `json:"uptime_ns"`
	// Backups is in the order of creation, which the names need not be. Only the last one can be
	// unfinished.
	Backups []attempt `json:"backups"`

	version uint64 // version of the metadata entry; 0 for a new one
}

// attempt is a backup that a Scheduler has begun.
type attempt struct {
	manifest.BackupID
	State  attemptState  `json:"state"`
	Uptime time.Duration `json:"uptime_ns"` // record.Uptime at its start
	// Extra means that it may have followed the last regular backup too soon to count as one.
	Extra bool `json:"extra,omitempty"`
}

type attemptState string

const (
	stateRequested attemptState = "requested" // some groups may lack its note
	stateWriting   attemptState = "writing"   // its notes must not be written again
	stateAbandoned attemptState = "abandoned" // its deletion may be under way, so it never counts
	stateComplete  attemptState = "complete"
	stateDamaged   attemptState = "damaged"
)

func (a attempt) finished() bool { return a.State == stateComplete || a.State == stateDamaged }

func decodeRecord(value []byte, version uint64) (*record, error) {
	r := &record{version: version}
	if err := json.Unmarshal(value, r); err != nil {
		return nil, fmt.Errorf("metadata entry %s: %w", scheduleKey, err)
	}
	if r.Format > recordFormat {
		return nil, fmt.Errorf("metadata entry %s: %w", scheduleKey, formats.ErrNewer)
	}
	return r, nil
}

// command stores the record, unless the entry has changed since it was read.
func (r *record) command() (*stream.Command, error) {
	r.Format = recordFormat
	value, err := json.Marshal(r)
	return &stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: scheduleKey, Version: r.version}},
		Sets:   []stream.MetadataSet{{Key: scheduleKey, Value: value}},
	}}, err
}

// pending returns the unfinished attempt, or nil.
func (r *record) pending() *attempt {
	if n := len(r.Backups); n > 0 && !r.Backups[n-1].finished() {
		return &r.Backups[n-1]
	}
	return nil
}

// tooSoon reports whether the last regular backup is not proven to be a quarter of an interval old.
func (r *record) tooSoon(interval time.Duration) bool {
	for _, a := range slices.Backward(r.Backups) {
		if a.State == stateComplete && !a.Extra {
			return r.Uptime-a.Uptime < interval/4
		}
	}
	return false
}

// surplus returns the finished backups that newer ones have replaced. A backup replaces another
// only if restorable accepts it. Extra backups replace no regular ones, so that jumps of a clock
// cannot displace those.
//
// The exception is a full record, in which the second newest damaged backup makes room for a retry.
func surplus(backups []attempt, keep int, restorable func(attempt) bool) (replaced []attempt) {
	var regular, kept, damaged int
	var extras []attempt
	for _, a := range slices.Backward(backups) {
		switch {
		case !a.finished():
		case regular >= keep, a.State == stateDamaged && kept > 0:
			replaced = append(replaced, a)
		case a.State == stateDamaged:
			if damaged++; damaged == 2 && len(backups) >= keep+maxHeld {
				replaced = append(replaced, a)
			}
		case a.Extra && kept > 0:
			extras = append(extras, a)
		case restorable(a):
			if kept++; !a.Extra {
				regular++
			}
		}
	}
	room := min(max(keep-kept, 0), len(extras))
	return append(replaced, extras[room:]...)
}
