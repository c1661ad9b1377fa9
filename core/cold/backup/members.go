package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"ursula/core/base/formats"
)

const (
	// membersKey is the metadata entry of firstGroup with the members' last known schedules.
	membersKey    = "cluster/backup-members"
	membersFormat = 1

	// firstReportsWithin is how long a node waits for members of which no schedule is stored, after
	// its first start with a schedule. Release 0.9 has stored none.
	firstReportsWithin = 5 * time.Minute
)

var errMembersUnknown = errors.New("the members of the cluster are not known yet")

// Member is what a node knows of a member of its cluster.
type Member struct {
	ID string
	// Reported is false if the member's present schedule is unknown, as when the member is down.
	Reported bool
	Schedule Schedule // has no Interval if the member has no schedule
}

// memberSchedules is the value of the entry membersKey.
type memberSchedules struct {
	Format  int                       `json:"format"`
	Members map[string]storedSchedule `json:"members"` // by id; only members with a schedule
}

// storedSchedule is a Schedule, with the precision with which members report theirs.
type storedSchedule struct {
	Seconds int64 `json:"interval_seconds"`
	Keep    int   `json:"keep"`
}

func (s storedSchedule) schedule() Schedule {
	return Schedule{Interval: time.Duration(s.Seconds) * time.Second, Keep: s.Keep}
}

// Absent returns the members that do not report, and count with a last known schedule that differs
// from this node's. It does not block, and may be a minute behind.
func (s *Scheduler) Absent() []Member {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.absent
}

func (s *Scheduler) noteAbsent(members []Member, known map[string]storedSchedule) {
	var absent []Member
	for _, m := range members {
		if last, stored := known[m.ID]; stored && !m.Reported && last != known[s.Self] {
			absent = append(absent, Member{ID: m.ID, Schedule: last.schedule()})
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.absent = absent
}

// shareSchedules stores the schedules that this node knows of, and returns those of all members.
// Followers call it too, because the leader may have no schedule.
//
// After an error, the result may lack schedules, so it must not decide a deletion.
func (s *Scheduler) shareSchedules(ctx context.Context) (retention, error) {
	all := retention{s.Schedule}
	if s.Members == nil {
		return all, nil
	}
	stored, version, err := s.readSchedules(ctx)
	if err != nil {
		return all, err
	}
	if _, listed := stored[s.Self]; !listed {
		s.awaitsReports = time.Now().Add(firstReportsWithin)
	}
	members := s.Members()
	known := withReports(stored, append(slices.Clip(members), Member{ID: s.Self, Reported: true, Schedule: s.Schedule}))
	if len(members) > 0 && s.Leads() { // a follower's list may lack a new member
		maps.DeleteFunc(known, func(id string, _ storedSchedule) bool {
			return id != s.Self && !slices.ContainsFunc(members, func(m Member) bool { return m.ID == id })
		})
	}
	for _, stored := range known {
		all = all.with(stored.schedule())
	}
	s.noteAbsent(members, known)
	if !maps.Equal(known, stored) {
		err = s.writeEntry(ctx, membersKey, version, memberSchedules{Format: membersFormat, Members: known})
	}
	waits := time.Now().Before(s.awaitsReports) && hasUnknown(members, known)
	if err == nil && (len(members) == 0 || waits) {
		err = errMembersUnknown
	}
	return all, err
}

// hasUnknown reports whether a member neither reports its schedule nor has a stored one.
func hasUnknown(members []Member, known map[string]storedSchedule) bool {
	return slices.ContainsFunc(members, func(m Member) bool {
		_, stored := known[m.ID]
		return !m.Reported && !stored
	})
}

// withReports returns a copy of the stored schedules, in which those that members report replace
// the earlier ones.
func withReports(stored map[string]storedSchedule, members []Member) map[string]storedSchedule {
	known := make(map[string]storedSchedule)
	maps.Copy(known, stored)
	for _, m := range members {
		switch {
		case !m.Reported:
		case m.Schedule.Interval == 0:
			delete(known, m.ID)
		default:
			known[m.ID] = storedSchedule{Seconds: int64(m.Schedule.Interval / time.Second), Keep: m.Schedule.Keep}
		}
	}
	return known
}

func (s *Scheduler) readSchedules(ctx context.Context) (_ map[string]storedSchedule, version uint64, _ error) {
	entry, err := s.readEntry(ctx, membersKey)
	if err != nil || entry.Version == 0 {
		return nil, 0, err
	}
	var stored memberSchedules
	if err := json.Unmarshal(entry.Value, &stored); err != nil {
		return nil, 0, fmt.Errorf("metadata entry %s: %w", membersKey, err)
	}
	if stored.Format > membersFormat {
		return nil, 0, fmt.Errorf("metadata entry %s: %w", membersKey, formats.ErrNewer)
	}
	return stored.Members, entry.Version, nil
}
