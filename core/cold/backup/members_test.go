package backup_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/backup"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// member starts a node with its own schedule, whose view of the cluster is c.members.
func (c *cluster) member(node int64, schedule backup.Schedule) (stop func()) {
	s := c.scheduler(node)
	s.Schedule, s.Self = schedule, fmt.Sprint(node)
	s.Members = func() []backup.Member {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.members
	}
	return c.run(s)
}

func (c *cluster) setMembers(members ...backup.Member) { c.change(func() { c.members = members }) }

func TestRotationFollowsTheMostGenerousMember(t *testing.T) {
	stingy, generous := backup.Schedule{Interval: interval, Keep: 1}, backup.Schedule{Interval: interval, Keep: 3}
	self := backup.Member{ID: "0"}
	for name, test := range map[string]struct {
		later []backup.Member
		kept  []int
	}{
		"up":               {[]backup.Member{self, {ID: "1", Reported: true, Schedule: generous}}, []int{2, 3, 4}},
		"down":             {[]backup.Member{self, {ID: "1"}}, []int{2, 3, 4}},
		"without schedule": {[]backup.Member{self, {ID: "1", Reported: true}}, []int{4}},
		"lowered":          {[]backup.Member{self, {ID: "1", Reported: true, Schedule: stingy}}, []int{4}},
		"removed":          {[]backup.Member{self, {ID: "never seen"}}, []int{4}},
		"no member list":   {nil, []int{0, 1, 2, 3, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(c *cluster) {
				// Member 1 only reports its schedule, like one of release 0.9.
				c.setMembers(self, backup.Member{ID: "1", Reported: true, Schedule: generous})
				stop := c.member(0, stingy)
				time.Sleep(2*interval + interval/2)
				c.want(3, 0, 1, 2)
				stop()
				c.setMembers(test.later...)
				c.member(0, stingy)
				time.Sleep(2 * interval)
				c.want(5, test.kept...)
			})
		})
	}
}

func TestAScheduleIsRememberedUnderALeaderWithoutOne(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.setMembers(backup.Member{ID: "0"}, backup.Member{ID: "1"}, backup.Member{ID: "2"})
		stop := c.member(1, backup.Schedule{Interval: interval, Keep: 2})
		time.Sleep(time.Second)
		stop()
		c.leader.Store(2)
		c.member(2, backup.Schedule{Interval: interval, Keep: 1})
		time.Sleep(3*interval + interval/2)
		c.want(4, 2, 3)
	})
}

func TestAShortIntervalDoesNotPushOutTheHistory(t *testing.T) {
	testtier.Large(t)
	inCluster(t, func(c *cluster) {
		const long = 4 * interval
		c.setMembers(backup.Member{ID: "0"}, backup.Member{ID: "1"})
		stop := c.member(0, backup.Schedule{Interval: long, Keep: 3})
		time.Sleep(2*long + interval/2)
		stop()
		c.leader.Store(1)
		c.member(1, backup.Schedule{Interval: interval, Keep: 1})
		time.Sleep(3 * interval)
		c.want(6, 0, 1, 2, 3, 4, 5)
		time.Sleep(8 * interval)
		c.want(14, 2, 6, 10, 11, 12, 13)
	})
}

// backups returns the ids of the backups, oldest first.
func (c *cluster) backups() (ids []manifest.BackupID) {
	ids, err := manifest.Backups(c.t.Context(), c.store, 1)
	if err != nil {
		c.t.Fatal(err)
	}
	return ids
}

func TestOverdueFollowsTheStore(t *testing.T) {
	testtier.Large(t)
	for name, spoil := range map[string]func(*cluster, manifest.BackupID) error{
		"deleted": func(c *cluster, id manifest.BackupID) error { return c.manager().DeleteBackup(c.t.Context(), id.Name) },
		"part lost": func(c *cluster, id manifest.BackupID) error {
			return c.store.Delete(c.t.Context(), manifest.BackupKey(id, 1))
		},
		"part damaged": func(c *cluster, id manifest.BackupID) error {
			return c.store.Put(c.t.Context(), manifest.BackupKey(id, 1), []byte("torn"))
		},
		"other store": func(c *cluster, _ manifest.BackupID) error {
			return c.store.Delete(c.t.Context(), manifest.IdentityKey)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(c *cluster) {
				follower, _ := c.start(1)
				leader, _ := c.filled()
				if err := spoil(c, c.backups()[2]); err != nil {
					t.Fatal(err)
				}
				time.Sleep(interval / 8)
				c.wantOverdue(leader, true)
				c.wantOverdue(follower, true)
			})
		})
	}
}

func TestAnUnreadableBackupHoldsUpNoOther(t *testing.T) {
	inCluster(t, func(c *cluster) {
		store := &refusingStore{Conditional: c.store}
		c.store = store
		s, _ := c.filled()
		store.refuse("scheduled-20000101T03")
		time.Sleep(interval + 10*time.Minute)
		c.wantOverdue(s, true)
		time.Sleep(2 * interval)
		c.want(6, 2, 3, 4, 5)
		c.wantOverdue(s, false)
		time.Sleep(interval)
		c.want(7, 4, 5, 6)
	})
}

// The fixture has a complete backup and an abandoned attempt.
func TestTheDeletionOfAnAttemptThatRelease09AbandonedIsFinished(t *testing.T) {
	fixture, err := os.ReadFile("testdata/record-0.9-abandoned.json")
	if err != nil {
		t.Fatal(err)
	}
	ids := []manifest.BackupID{
		{Name: "scheduled-19991231T160000Z", Request: "19991231T160000Z-000000000a1b2c3d4"},
		{Name: "scheduled-19991231T170000Z", Request: "19991231T170000Z-000000000e5f6a7b8"},
	}
	for _, completed := range []bool{false, true} {
		inCluster(t, func(c *cluster) {
			for i, id := range ids {
				c.inject(faults{stuck: i == 1 && !completed})
				if err := c.manager().CreateBackup(t.Context(), id.Name, id.Request); err != nil {
					t.Fatal(err)
				}
			}
			c.set(0, stream.MetadataSet{Key: "cluster/backup-schedule", Value: fixture})
			c.start(0)
			time.Sleep(time.Minute)
			c.want(3, 0, 2)
			if _, noted := c.entries[1][cold.BackupNotes+ids[1].Name]; noted || slices.Contains(c.backups(), ids[1]) {
				t.Error("a part or a note of the abandoned attempt is left")
			}
		})
	}
}

// refusingStore refuses to read the keys that contain a text.
type refusingStore struct {
	objstore.Conditional
	text atomic.Pointer[string]
}

func (s *refusingStore) refuse(text string) { s.text.Store(&text) }

func (s *refusingStore) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	if text := s.text.Load(); text != nil && strings.Contains(key, *text) {
		return nil, "", objstore.ErrRefused
	}
	return s.Conditional.Read(ctx, key, limit)
}

// Release 0.9 has stored no schedules, and after a stop of all nodes, one may start later.
func TestTheFirstRotationWaitsForAMemberThatStartsLate(t *testing.T) {
	generous := backup.Member{ID: "1", Reported: true, Schedule: backup.Schedule{Interval: interval, Keep: keep}}
	for name, test := range map[string]struct {
		later backup.Member
		kept  []int
	}{
		"late": {generous, []int{0, 1, 2}},
		"down": {backup.Member{ID: "1"}, []int{2}},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(c *cluster) {
				_, stop := c.filled()
				stop()
				c.setMembers(backup.Member{ID: "0"}, backup.Member{ID: "1"})
				c.member(0, backup.Schedule{Interval: interval, Keep: 1})
				time.Sleep(2 * time.Minute)
				c.setMembers(backup.Member{ID: "0"}, test.later)
				time.Sleep(interval / 4)
				c.want(3, test.kept...)
			})
		})
	}
}

func TestAMemberThatIsDownIsAbsentWithItsLastSchedule(t *testing.T) {
	inCluster(t, func(c *cluster) {
		s := c.scheduler(0)
		generous := backup.Schedule{Interval: interval, Keep: 30}
		var down atomic.Bool
		s.Self, s.Members = "0", func() []backup.Member {
			if down.Load() {
				return []backup.Member{{ID: "0"}, {ID: "generous"}, {ID: "alike"}, {ID: "never seen"}}
			}
			return []backup.Member{
				{ID: "0"}, {ID: "generous", Reported: true, Schedule: generous}, {ID: "alike", Reported: true, Schedule: s.Schedule},
			}
		}
		c.run(s)
		for _, want := range [][]backup.Member{nil, {{ID: "generous", Schedule: generous}}, nil} {
			down.Store(want != nil)
			time.Sleep(2 * time.Minute)
			if got := s.Absent(); !slices.Equal(got, want) {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
	})
}
