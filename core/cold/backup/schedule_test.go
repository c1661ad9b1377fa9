package backup_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/backup"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/replication/forward"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

const _ = testtier.RaceSkipsSlow

const (
	interval = time.Hour
	keep     = 3
	year     = 365 * 24 * time.Hour
)

// cluster has the metadata entries of two groups, whose leaders act on a backup's note as soon as
// it is committed.
type cluster struct {
	t      *testing.T
	store  objstore.Conditional
	leader atomic.Int64
	offset atomic.Int64 // how far the wall clock is ahead

	mu      sync.Mutex
	version uint64
	entries [2]map[string]forward.Entry
	created []string // names, in the order of their first notes
	members []backup.Member
	tables  []manifest.Table // of the next parts of group 0
	faults
}

type faults struct {
	random  *rand.Rand // if set, a third of the commits fail, half of them after they took effect
	down    bool       // group 1 cannot be reached
	stuck   bool       // group 1 writes no parts
	lacking bool       // the parts of group 1 lack an object
}

func inCluster(t *testing.T, test func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		store, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "cold"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { store.Close() })
		if err := manifest.Claim(t.Context(), store, manifest.StoreIdentity{Store: "s", Epoch: 1, Groups: 2}); err != nil {
			t.Fatal(err)
		}
		test(&cluster{t: t, store: store, entries: [2]map[string]forward.Entry{{}, {}}})
	})
}

func (c *cluster) Each(ctx context.Context, do func(context.Context, uint32) error) error {
	return errors.Join(do(ctx, 0), do(ctx, 1))
}

func (c *cluster) Metadata(ctx context.Context, group uint32, prefix string) (found []forward.Entry, _ error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.down && group == 1 {
		return nil, errors.New("no leader")
	}
	for key, e := range c.entries[group] {
		if strings.HasPrefix(key, prefix) {
			found = append(found, e)
		}
	}
	return found, nil
}

func (c *cluster) Commit(_ context.Context, group uint32, command *stream.Command) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	draw := -1
	if c.random != nil {
		draw = c.random.IntN(6)
	}
	if draw == 0 {
		return errors.New("the request was lost")
	}
	for _, check := range command.Metadata.Checks {
		if c.entries[group][check.Key].Version != check.Version {
			return stream.ErrMetadataConflict
		}
	}
	for _, set := range command.Metadata.Sets {
		name, isNote := strings.CutPrefix(set.Key, cold.BackupNotes)
		if _, exists := c.entries[group][set.Key]; isNote && !exists && group == 0 {
			c.created = append(c.created, name)
		}
		c.set(group, set)
	}
	c.flush()
	if draw == 1 {
		return errors.New("the response was lost")
	}
	return nil
}

func (c *cluster) set(group uint32, set stream.MetadataSet) {
	c.version++
	c.entries[group][set.Key] = forward.Entry{Key: set.Key, Value: set.Value, Version: c.version}
}

func (c *cluster) flush() {
	for group := range uint32(len(c.entries)) {
		for key, e := range c.entries[group] {
			if !strings.HasPrefix(key, cold.BackupNotes) {
				continue
			}
			note, err := cold.ReadBackupNote(e.Value, e.Version)
			if note.Gone {
				delete(c.entries[group], key)
				err = c.store.Delete(context.Background(), manifest.BackupKey(note.BackupID, group))
			} else if note.To == 0 && !(c.stuck && group == 1) {
				if note.To = 1; c.lacking && group == 1 {
					note.BackupDamage = manifest.BackupDamage{Missing: 1, FirstMissing: "object"}
				}
				part := manifest.BackupPart{To: 1, Root: manifest.Root{Group: group}, BackupDamage: note.BackupDamage}
				if group == 0 {
					part.Root.Tables = c.tables
				}
				err = manifest.WriteBackup(context.Background(), c.store, note.BackupID, &part)
				c.set(group, note.Entry())
			}
			if err != nil {
				c.t.Error(err)
			}
		}
	}
}

// change runs do while no scheduler is in a call.
func (c *cluster) change(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
	c.flush()
}

func (c *cluster) inject(f faults) { c.change(func() { c.faults = f }) }

// listDamage sets an entry of the list of damage, or removes it if value is empty.
func (c *cluster) listDamage(value string) {
	c.change(func() {
		const key = cold.DamageNotes + "object "
		if delete(c.entries[1], key); value != "" {
			c.set(1, stream.MetadataSet{Key: key, Value: []byte(value)})
		}
	})
}

func (c *cluster) manager() *backup.Manager {
	return &backup.Manager{Groups: c, Store: c.store, Kick: func() {}}
}

// everyNode, as the leader, makes all nodes believe that they lead.
const everyNode = -1

func (c *cluster) start(node int64) (s *backup.Scheduler, stop func()) {
	s = c.scheduler(node)
	return s, c.run(s)
}

func (c *cluster) scheduler(node int64) *backup.Scheduler {
	return &backup.Scheduler{
		Interval: interval, Keep: keep,
		Manager: c.manager(),
		Leads:   func() bool { return c.leader.Load() == node || c.leader.Load() == everyNode },
		Now:     func() time.Time { return time.Now().Round(0).Add(time.Duration(c.offset.Load())) },
		Log:     slog.New(slog.DiscardHandler),
	}
}

func (c *cluster) run(s *backup.Scheduler) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	stop = func() { cancel(); running.Wait() }
	c.t.Cleanup(stop)
	return stop
}

// want checks how many backups were ever created, and which of them exist, by their positions.
func (c *cluster) want(created int, existing ...int) {
	c.t.Helper()
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	var got []int
	for i, name := range c.created {
		if c.entries[0][cold.BackupNotes+name].Version+c.entries[1][cold.BackupNotes+name].Version != 0 {
			got = append(got, i)
		}
	}
	if len(c.created) != created || !slices.Equal(got, existing) {
		c.t.Fatalf("of %v, %v exist; want %v of %d", c.created, got, existing, created)
	}
}

func (c *cluster) wantOverdue(s *backup.Scheduler, want bool) {
	c.t.Helper()
	if got, last := s.Overdue(); got != want {
		c.t.Fatalf("overdue is %v, and the last backup is of %v", got, last)
	}
}

// filled returns a node that has created the backups 0 to 2, half an interval after the last.
func (c *cluster) filled() (s *backup.Scheduler, stop func()) {
	c.t.Helper()
	s, stop = c.start(0)
	time.Sleep(2*interval + interval/2)
	c.want(3, 0, 1, 2)
	c.wantOverdue(s, false)
	return s, stop
}

func TestAScheduleKeepsItsNewestBackupsAndThoseOfOthers(t *testing.T) {
	inCluster(t, func(c *cluster) {
		if err := c.manager().CreateBackup(t.Context(), "scheduled-19990101T000000Z", "19990101T000000Z-a"); err != nil {
			t.Fatal(err)
		}
		c.start(0)
		time.Sleep(19*interval + 2*time.Minute) // the delays of polls do not add up
		c.want(21, 0, 18, 19, 20)
	})
}

func TestRestartsAndLeaderChangesNeitherSkipNorDoubleABackup(t *testing.T) {
	testtier.Slow(t)
	for seed := range uint64(4) {
		inCluster(t, func(c *cluster) {
			random := rand.New(rand.NewPCG(seed, 0))
			c.inject(faults{random: rand.New(rand.NewPCG(seed, 1))})
			_, first := c.start(0)
			_, second := c.start(1)
			stops := []func(){first, second}
			for end := time.Now().Add(5*interval + interval/2); time.Now().Before(end); {
				pause := 2 * time.Minute
				if time.Now().Minute() < 3 || time.Now().Minute() > 57 {
					pause = 2 * time.Second // in mid-creation
				}
				time.Sleep(time.Duration(random.Int64N(int64(pause))))
				if node := random.Int64N(8); node < 2 {
					stops[node]()
					_, stops[node] = c.start(node)
				} else if node < 5 {
					c.leader.Store(node - 3)
				}
			}
			c.change(func() {
				if len(c.created) != 6 {
					t.Errorf("seed %d: created %v", seed, c.created)
				}
			})
			c.inject(faults{})
			c.leader.Store(0)
			time.Sleep(4 * interval)
			c.want(10, 7, 8, 9)
		})
	}
}

func TestOneBackupFollowsAnOutage(t *testing.T) {
	for _, midCreation := range []bool{false, true} {
		inCluster(t, func(c *cluster) {
			_, stop := c.filled()
			if midCreation {
				c.inject(faults{stuck: true})
				time.Sleep(interval)
			}
			stop()
			time.Sleep(100 * interval)
			c.inject(faults{})
			s, _ := c.start(0)
			time.Sleep(interval - time.Minute)
			if midCreation { // the one that has spanned the outage has an old part
				c.want(5, 2, 3, 4)
			} else {
				c.want(4, 1, 2, 3)
			}
			c.wantOverdue(s, false)
		})
	}
}

func TestOneBackupFollowsAJumpOfTheClock(t *testing.T) {
	for _, jump := range []time.Duration{year, -year} {
		inCluster(t, func(c *cluster) {
			s, _ := c.filled()
			c.offset.Store(int64(jump))
			time.Sleep(interval - time.Minute)
			c.want(4, 1, 2, 3)
			c.wantOverdue(s, false)
			time.Sleep(interval / 2)
			c.want(5, 2, 3, 4)
		})
	}
}

func TestAClockThatKeepsGoingBackSkipsNoBackup(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.filled()
		for range 6 {
			c.offset.Add(-int64(9 * time.Minute))
			time.Sleep(10 * time.Minute)
		}
		c.want(4, 1, 2, 3)
	})
}

func TestJumpsOfTheClockDoNotDisplaceRegularBackups(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		inCluster(t, func(c *cluster) {
			_, stop := c.filled()
			for range 8 {
				if c.offset.Add(int64(year)); restarts {
					stop()
					_, stop = c.start(0)
				}
				time.Sleep(90 * time.Second)
			}
			c.want(11, 1, 2, 3, 10)
			time.Sleep(interval + 5*time.Minute)
			c.want(12, 2, 3, 11)
		})
	}
}

func TestAStalledBackupStaysAndIsFollowedByAFreshOne(t *testing.T) {
	testtier.Large(t)
	inCluster(t, func(c *cluster) {
		s, _ := c.filled()
		c.inject(faults{stuck: true})
		time.Sleep(6 * interval)
		c.want(4, 0, 1, 2, 3)
		c.wantOverdue(s, true)
		time.Sleep(14 * interval)
		c.want(4, 0, 1, 2, 3)
		c.change(func() { c.stuck = false })
		c.inject(faults{stuck: true})
		time.Sleep(2 * time.Minute)
		c.want(5, 1, 2, 3, 4)
		c.wantOverdue(s, true) // the part of group 0 is 17 intervals old
		c.inject(faults{})
		time.Sleep(2 * time.Minute)
		c.want(5, 2, 3, 4)
		c.wantOverdue(s, false)
	})
}

func TestDamagedBackupsAreRetriedAndReplaceNoOther(t *testing.T) {
	inCluster(t, func(c *cluster) {
		s, _ := c.filled()
		c.inject(faults{lacking: true})
		time.Sleep(interval + 10*time.Minute)
		c.want(6, 0, 1, 2, 3, 4, 5)
		c.wantOverdue(s, true)
		c.inject(faults{})
		time.Sleep(15 * time.Minute)
		c.want(7, 1, 2, 6)
		c.wantOverdue(s, false)
	})
}

func TestDamagedBackupsAtTheLimitLeaveRoomForARetry(t *testing.T) {
	testtier.Large(t)
	inCluster(t, func(c *cluster) {
		c.inject(faults{lacking: true})
		s, _ := c.start(0)
		for range 110 {
			time.Sleep(80 * time.Second)
			c.offset.Add(int64(interval))
		}
		c.change(func() {
			for _, name := range c.created[:100] {
				if c.entries[0][cold.BackupNotes+name].Version == 0 {
					c.t.Fatalf("%s is deleted, although no backup is complete", name)
				}
			}
		})
		c.inject(faults{})
		time.Sleep(interval / 2)
		c.wantOverdue(s, false)
		if all, err := c.manager().Backups(t.Context()); err != nil || len(all) != 1 {
			c.t.Errorf("%d backups are left, want 1: %v", len(all), err)
		}
	})
}

func TestNoScheduledBackupIsDeletedWhileDamageIsListed(t *testing.T) {
	for _, entry := range []string{`{"key":"object"}`, "unreadable"} {
		inCluster(t, func(c *cluster) {
			c.filled()
			c.listDamage(entry)
			time.Sleep(2 * interval)
			c.want(5, 0, 1, 2, 3, 4)
			c.listDamage("")
			time.Sleep(10 * time.Minute)
			c.want(5, 2, 3, 4)
		})
	}
}

func TestHeldBackupsHaveALimit(t *testing.T) {
	testtier.Large(t)
	inCluster(t, func(c *cluster) {
		c.listDamage(`{"key":"object"}`)
		s, _ := c.start(0)
		for range 110 {
			time.Sleep(80 * time.Second)
			c.offset.Add(int64(interval))
		}
		var all []int
		for i := range keep + 100 {
			all = append(all, i)
		}
		c.want(len(all), all...)
		c.wantOverdue(s, true)
		c.listDamage("")
		time.Sleep(3 * interval)
		c.want(106, 103, 104, 105)
	})
}

func TestOnlyBackupsThatCanBeRestoredCount(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.filled()
		all, err := c.manager().Backups(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		slices.SortFunc(all, func(a, b backup.Status) int { return strings.Compare(a.Name, b.Name) })
		lost := manifest.BackupKey(manifest.BackupID{Name: all[1].Name, Request: all[1].Request}, 1)
		if err := errors.Join(c.store.Put(t.Context(), lost, []byte("torn")), c.manager().DeleteBackup(t.Context(), all[2].Name)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * interval)
		c.want(5, 0, 1, 3, 4)
		time.Sleep(interval)
		c.want(6, 3, 4, 5)
	})
}

func TestBackupsFromBeforeARestoreStay(t *testing.T) {
	inCluster(t, func(c *cluster) {
		_, stop := c.filled()
		stop()
		c.change(func() {
			maps.DeleteFunc(c.entries[0], func(key string, _ forward.Entry) bool { return strings.HasPrefix(key, "cluster/") })
		})
		c.start(0)
		time.Sleep(4*interval + interval/2)
		c.want(8, 0, 1, 2, 5, 6, 7)
	})
}

func TestAFollowerReportsThatTheLeaderCreatesNoBackup(t *testing.T) {
	inCluster(t, func(c *cluster) {
		follower, _ := c.start(1)
		time.Sleep(time.Second)
		c.wantOverdue(follower, true)
		_, stop := c.filled()
		c.wantOverdue(follower, false)
		stop()
		c.offset.Store(-int64(year))
		c.wantOverdue(follower, true)
		c.offset.Store(0)
		time.Sleep(interval + 5*time.Minute)
		c.wantOverdue(follower, true)
		c.want(3, 0, 1, 2)
	})
}

func TestABackupWaitsForAGroupWithoutALeader(t *testing.T) {
	inCluster(t, func(c *cluster) {
		s, _ := c.filled()
		c.inject(faults{down: true})
		time.Sleep(3 * interval)
		c.want(3, 0, 1, 2)
		c.wantOverdue(s, true)
		c.inject(faults{})
		time.Sleep(interval / 2)
		c.want(5, 2, 3, 4) // the delayed one counts from its request
	})
}

func TestTheRecordOfTheScheduleIsReadOnlyInAKnownFormat(t *testing.T) {
	const record = `{"format":%d,"began":946684800,"uptime_ns":5,"backups":[{"name":"scheduled-a","request":"20000101T000000Z-r","state":"requested","uptime_ns":5}]}`
	for format, want := range map[int][]string{1: {"scheduled-a"}, 2: nil} {
		inCluster(t, func(c *cluster) {
			c.set(0, stream.MetadataSet{Key: "cluster/backup-schedule", Value: fmt.Appendf(nil, record, format)})
			s, stop := c.start(0)
			time.Sleep(10 * time.Minute)
			stop()
			if c.wantOverdue(s, want == nil); !slices.Equal(c.created, want) {
				t.Errorf("format %d: created %v", format, c.created)
			}
		})
	}
}

func TestTheDeletionOfTheOnlyBackupIsNoticedAtTheNextPoll(t *testing.T) {
	inCluster(t, func(c *cluster) {
		s := c.scheduler(0)
		s.Interval = 24 * time.Hour
		c.run(s)
		time.Sleep(10 * time.Minute)
		c.wantOverdue(s, false)
		var only string
		c.change(func() { only = c.created[0] })
		if err := c.manager().DeleteUnlessLastCopy(c.t.Context(), only); err != nil {
			t.Fatal(err)
		}
		time.Sleep(75 * time.Second) // the longest pause between polls, with its jitter
		c.wantOverdue(s, true)
	})
}
