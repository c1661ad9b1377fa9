package cold_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/backup"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair/leader"
	"ursula/core/replication/forward"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

const (
	monthsGroups  = 2
	monthsMembers = 3

	// A unit of work is about a microsecond of CPU time.
	requestWork = 20 // a request to the store
	queryWork   = 5  // a read of metadata entries, without their bytes
	roundWork   = 2  // a flusher's look at a group
)

var errLeaderless = errors.New("the group has no leader")

// monthsCluster has members with the real flusher, scheduler, auditor and repair, but without Raft,
// whose ticks would make a day cost minutes. All replicas of a group share one state machine.
type monthsCluster struct {
	t        *testing.T
	identity manifest.StoreIdentity
	store    *faultyStore
	groups   [monthsGroups]*machineGroup
	leaders  [monthsGroups]atomic.Pointer[monthsMember]
	members  [monthsMembers]*monthsMember // the latest process of each
	oracle   *monthsOracle

	reporting sync.Mutex // protects members from the schedulers
	// noting is held from the commit of a backup's note until the oracle knows of it, because a
	// flusher may act on the note at once.
	noting sync.Mutex

	// All members crash once work exceeds limit, which ends ctx.
	work, limit atomic.Int64
	ctx         context.Context
	crash       context.CancelFunc
}

func newMonthsCluster(t *testing.T) *monthsCluster {
	c := &monthsCluster{
		t: t,
		identity: manifest.StoreIdentity{
			Store: "months", Epoch: 1, Groups: monthsGroups, Slots: int(slot.Count(monthsGroups)),
		},
		store: &faultyStore{objects: make(map[string]*storedObject)},
	}
	if err := manifest.Claim(t.Context(), storeView{store: c.store}, c.identity); err != nil {
		t.Fatal(err)
	}
	for id := range uint32(monthsGroups) {
		g := newMachineGroup(c.newBudget())
		g.flushRanges = 2
		g.id, g.machine = id, stream.NewMachine(id)
		g.machine.Own(slot.First(monthsGroups, id))
		c.groups[id] = g
	}
	return c
}

func (c *monthsCluster) newBudget() *cold.Budget {
	budget, err := cold.NewBudget(testWatermarks)
	if err != nil {
		c.t.Fatal(err)
	}
	return budget
}

// allow grants more work. No member may be running.
func (c *monthsCluster) allow(work int64) {
	c.limit.Store(c.work.Load() + work)
	c.ctx, c.crash = context.WithCancel(c.t.Context())
}

// elect begins a term of a group. The leader may be nil.
func (c *monthsCluster) elect(group uint32, m *monthsMember) {
	c.leaders[group].Store(nil)
	c.groups[group].succeed(m != nil)
	c.leaders[group].Store(m)
	c.oracle.elected(group)
	c.kick()
}

func (c *monthsCluster) kick() {
	for group := range c.leaders {
		if m := c.leaders[group].Load(); m != nil {
			m.flusher.Kick()
		}
	}
}

// reports implements backup.Scheduler.Members.
func (c *monthsCluster) reports() (all []backup.Member) {
	c.reporting.Lock()
	defer c.reporting.Unlock()
	for index, m := range c.members {
		report := backup.Member{ID: fmt.Sprint(index)}
		if m != nil && m.up() {
			report.Reported, report.Schedule = true, m.schedule
		}
		all = append(all, report)
	}
	return all
}

func (c *monthsCluster) listedDamage() (notes []cold.DamageNote) {
	for _, g := range c.groups {
		notes = append(notes, g.Damage()...)
	}
	return notes
}

// monthsMember is a process of a member.
type monthsMember struct {
	cluster *monthsCluster
	index   int
	memberSettings
	started time.Time

	ctx     context.Context
	cancel  context.CancelFunc
	crash   context.CancelFunc // of the whole cluster
	running sync.WaitGroup

	store     storeView
	reader    *cold.Reader
	flusher   *cold.Flusher
	auditor   audit.Auditor
	backups   *backup.Manager
	scheduler *backup.Scheduler // nil without a schedule
	repairs   *leader.Node
}

// start starts a member, which must not be running.
func (c *monthsCluster) start(index int, settings memberSettings) {
	m := &monthsMember{cluster: c, index: index, memberSettings: settings, started: time.Now(), crash: c.crash}
	m.ctx, m.cancel = context.WithCancel(c.ctx)
	m.store = storeView{
		store: c.store, spend: m.spend, notFound: m.auditor.NotFound,
		wrote: c.oracle.wrote, deleted: m.deleted,
	}
	m.reader = cold.NewReader(m.store, 0)
	m.flusher = cold.NewFlusher(cold.Options{
		Store: m.store, Reader: m.reader, Budget: c.newBudget(), EraseWithin: m.eraseWithin, Logger: m.log(),
		Groups:       func() int { return monthsGroups },
		RecordDamage: (&audit.Options{Groups: m, Commit: monthsRouter{member: m}.Commit}).RecordAll,
		Manifest: &cold.Manifest{
			Interval: m.interval, Grace: m.grace, Outdated: func(err error) { c.oracle.failf("a member is outdated: %v", err) },
		},
	})
	m.flusher.Claimed(m.store, c.identity)
	for _, g := range c.groups {
		m.flusher.Add(monthsReplica{g, m})
	}
	m.backups = &backup.Manager{Groups: monthsRouter{member: m}, Store: m.store, Kick: c.kick, Record: m.auditor.Record}
	m.repairs = leader.New(leader.Options{
		Flusher: m.flusher, Objects: m.store, Documents: m.store, Damage: c.listedDamage, Record: m.auditor.Record,
		Groups:   func() int { return monthsGroups },
		Identity: func(context.Context) (manifest.StoreIdentity, error) { return c.identity, nil },
	})
	c.reporting.Lock()
	c.members[index] = m
	c.reporting.Unlock()
	m.startAuditor()()
	m.running.Go(func() { m.flusher.Run(m.ctx) })
	if m.schedule.Interval != 0 {
		m.scheduler = &backup.Scheduler{
			Schedule: m.schedule,
			Manager:  &backup.Manager{Groups: monthsRouter{member: m, scheduled: true}, Store: m.store, Kick: c.kick},
			Leads:    func() bool { return m.leads(0) },
			Now:      time.Now,
			Log:      m.log(),
			Self:     fmt.Sprint(index),
			Members:  c.reports,
			// Suspected stays nil, because the auditor does not run throughout.
			Report: m.auditor.Report,
			Record: m.auditor.Record,
		}
		m.running.Go(func() { m.scheduler.Run(m.ctx) })
	}
	c.oracle.started(m)
}

// log returns a logger that prints only with -months.log.
func (m *monthsMember) log() *slog.Logger {
	if !*monthsLog {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(m.cluster.t.Output(), nil)).With("member", m.index)
}

// deleted tells the oracle of a deletion, after any note that has caused it.
func (m *monthsMember) deleted(key string) {
	m.cluster.noting.Lock()
	defer m.cluster.noting.Unlock()
	m.cluster.oracle.deleted(m, key)
}

func (m *monthsMember) stop() {
	m.cancel()
	m.running.Wait()
}

func (m *monthsMember) up() bool { return m.ctx.Err() == nil }

func (m *monthsMember) leads(group uint32) bool { return m.cluster.leaders[group].Load() == m }

func (m *monthsMember) spend(work int) {
	if m.cluster.work.Add(int64(work)) > m.cluster.limit.Load() {
		m.crash()
	}
}

// startAuditor runs the member's auditor until it is stopped. It cannot run throughout, because it
// wakes each second.
func (m *monthsMember) startAuditor() (stop func()) {
	ctx, cancel := context.WithCancel(m.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		m.auditor.Run(ctx, audit.Options{
			Groups: m, Objects: m.store, Roots: m.store, Every: 3 * time.Second, Log: m.log(),
			Commit:  monthsRouter{member: m}.Commit,
			CatchUp: func(context.Context, string) error { return nil },
		})
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// Led implements audit.Groups.
func (m *monthsMember) Led() (groups []uint32) {
	for group := range uint32(monthsGroups) {
		if m.leads(group) {
			groups = append(groups, group)
		}
	}
	return groups
}

// Checkpointed implements audit.Groups. No history loses a root.
func (m *monthsMember) Checkpointed(uint32) bool { return false }

// Objects implements audit.Groups.
func (m *monthsMember) Objects(group uint32) (ids []coldobject.ID) {
	m.cluster.groups[group].view(func(state *stream.Machine) {
		for _, object := range state.Objects() {
			ids = append(ids, coldobject.Of(group, object))
		}
	})
	return ids
}

// Replicas implements audit.Groups.
func (m *monthsMember) Replicas() (all []audit.Replica) {
	for _, g := range m.cluster.groups {
		all = append(all, monthsReplica{g, m})
	}
	return all
}

// TakeDamage implements audit.Groups.
func (m *monthsMember) TakeDamage() []cold.Damage { return m.reader.TakeDamage() }

// monthsReplica is a member's replica of a group.
type monthsReplica struct {
	*machineGroup
	member *monthsMember
}

func (r monthsReplica) Leads() bool { return r.member.leads(r.id) }

func (r monthsReplica) Term() uint64 {
	r.member.spend(roundWork)
	if !r.Leads() {
		return 0
	}
	return r.machineGroup.Term()
}

func (r monthsReplica) Confirm(context.Context) error {
	if !r.Leads() {
		return cold.ErrNotLeader
	}
	return nil
}

func (r monthsReplica) Commit(ctx context.Context, f stream.Flush) error {
	if !r.Leads() {
		return cold.ErrNotLeader
	}
	return r.machineGroup.Commit(ctx, f)
}

func (r monthsReplica) Sweep(ctx context.Context, objects []uint64) error {
	if !r.Leads() {
		return cold.ErrNotLeader
	}
	return r.machineGroup.Sweep(ctx, objects)
}

func (r monthsReplica) NoteBackup(ctx context.Context, n cold.BackupNote) error {
	if !r.Leads() {
		return cold.ErrNotLeader
	}
	return r.machineGroup.NoteBackup(ctx, n)
}

func (r monthsReplica) Abandoned(object uint64) bool {
	return r.Leads() && r.machineGroup.Abandoned(object)
}

func (r monthsReplica) Unrecorded() *cold.Unrecorded { return &r.unrecorded }

// monthsRouter implements backup.Groups for a member.
type monthsRouter struct {
	member    *monthsMember
	scheduled bool // its caller is the scheduler
}

func (r monthsRouter) Each(ctx context.Context, do func(context.Context, uint32) error) (err error) {
	for group := range uint32(monthsGroups) {
		err = errors.Join(err, do(ctx, group))
	}
	return err
}

func (r monthsRouter) reach(ctx context.Context, group uint32) (*machineGroup, error) {
	r.member.spend(queryWork)
	if r.member.cluster.leaders[group].Load() == nil {
		return nil, fmt.Errorf("group %d: %w", group, errLeaderless)
	}
	return r.member.cluster.groups[group], ctx.Err()
}

func (r monthsRouter) Metadata(ctx context.Context, group uint32, prefix string) (found []forward.Entry, _ error) {
	g, err := r.reach(ctx, group)
	if err != nil {
		return nil, err
	}
	size := 0
	g.view(func(m *stream.Machine) {
		m.EachMetadata(prefix, func(key string, value []byte, version uint64) bool {
			found = append(found, forward.Entry{Key: key, Value: value, Version: version})
			size += len(value)
			return true
		})
	})
	r.member.spend(size / 64)
	return found, nil
}

func (r monthsRouter) Commit(ctx context.Context, group uint32, command *stream.Command) error {
	g, err := r.reach(ctx, group)
	if err != nil {
		return err
	}
	c := r.member.cluster
	c.noting.Lock()
	defer c.noting.Unlock()
	if err := g.propose(*command); err != nil {
		return err
	}
	for _, set := range command.Metadata.Sets {
		if !strings.HasPrefix(set.Key, cold.BackupNotes) {
			continue
		}
		if note, err := cold.ReadBackupNote(set.Value, 0); err == nil && note.Gone {
			c.oracle.condemned(note.BackupID, r.scheduled)
		}
	}
	c.kick()
	return nil
}
