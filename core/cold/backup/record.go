package backup

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"ursula/core/base/formats"
	"ursula/core/cold/manifest"
)

const (
	// scheduleKey is the metadata entry of firstGroup with the record of scheduled backups. Every
	// release drops the entries below "cluster/" in a restore, so a restored cluster does not own
	// the backups from before.
	scheduleKey  = "cluster/backup-schedule"
	recordFormat = 1
)

// record is the replicated state of a Scheduler: the backups that the schedule owns, and when the
// next one is due. The type retention decides which of them are deleted, and has an example.
//
// A leader rewrites the record without the fields that it does not know, so new
// state needs an entry of its own, like membersKey.
type record struct {
	Format int `json:"format"`
	// Began is when the last attempt was due, in Unix seconds, or 0 if there has been none.
	Began int64 `json:"began"`
	// Succeeded is when the last backup that was found intact was requested, in Unix seconds, or 0.
	// Release 0.9 stores the time of its completion.
	Succeeded int64 `json:"succeeded,omitempty"`
	// Retry means that the last attempt has failed, so the next one is due early.
	Retry bool `json:"retry,omitempty"`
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
	// Extra means that it may have followed the last regular backup too soon to count as one, as
	// after a jump of the clock. A complete backup that is not extra is called regular.
	Extra bool `json:"extra,omitempty"`
}

// attemptState goes from requested to writing, and then to complete or damaged. The last two say
// how the attempt ended, and not whether the store still has the backup intact.
type attemptState string

const (
	stateRequested attemptState = "requested" // some groups may lack its note
	stateWriting   attemptState = "writing"   // its notes must not be written again
	stateComplete  attemptState = "complete"
	stateDamaged   attemptState = "damaged"

	// stateAbandoned is set only by release 0.9, for a stalled attempt. Its deletion may be under
	// way, so it never counts as complete.
	stateAbandoned attemptState = "abandoned"
)

func (a attempt) finished() bool { return a.State == stateComplete || a.State == stateDamaged }

// inState returns the attempts that are in a state, in order.
func inState(attempts []attempt, state attemptState) []attempt {
	return slices.DeleteFunc(slices.Clone(attempts), func(a attempt) bool { return a.State != state })
}

// regular returns the attempts that are complete and not extra, in order.
func regular(attempts []attempt) []attempt {
	return slices.DeleteFunc(inState(attempts, stateComplete), func(a attempt) bool { return a.Extra })
}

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

// pending returns the unfinished attempt, or nil.
func (r *record) pending() *attempt {
	if n := len(r.Backups); n > 0 && !r.Backups[n-1].finished() {
		return &r.Backups[n-1]
	}
	return nil
}

// forget removes an attempt from the record.
func (r *record) forget(id manifest.BackupID) {
	r.Backups = slices.DeleteFunc(r.Backups, func(a attempt) bool { return a.BackupID == id })
}

// tooSoon reports whether a backup that begins now is extra.
func (r *record) tooSoon(s Schedule) bool {
	earlier := regular(r.Backups)
	return len(earlier) > 0 && r.Uptime-earlier[len(earlier)-1].Uptime < s.minUptime()
}
