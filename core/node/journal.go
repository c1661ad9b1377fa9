package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"ursula/core/base/dirty"
	"ursula/core/base/pacer"
	"ursula/core/node/datadir"
	"ursula/core/node/replica"
	"ursula/core/replication/group"
	"ursula/core/replication/raftnode"
	"ursula/core/storage/journal"
	"ursula/core/storage/journal/shard"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// journals owns the Raft logs of all groups: it reserves space in them, compacts them, and monitors
// the disk.
type journals struct {
	groups     *replica.Set
	self       string // the node's ID
	files      vfs.FS
	dir        string
	watermarks Room
	pacer      *pacer.Pacer

	changed func()        // called after each attempt to create a segment; must not block
	grown   chan struct{} // signalled after each frame

	limit, segment int64        // Options.JournalBytes and SegmentBytes
	maxEntries     int64        // total entries in all logs beyond which there is no grace
	maxStalled     atomic.Int64 // the limit of stalledBytes: the journal's, or less on a small disk
	free           atomic.Int64 // bytes of the disk, when they were last known

	logs       *raftlog.Set       // nil unless the engine is RaftWAL
	compactors []*shard.Compactor // by shard
	loads      []atomic.Int64     // bytes in flight to each shard

	mu            sync.Mutex
	underPressure bool // disk pressure as of the last check
	// resumePacing undoes pacer.Hurry, which lets background work free space at full speed. It is
	// nil unless underPressure is set.
	resumePacing func()
}

// open reads the journal.
func (j *journals) open(o *Options, memory ceiling, phase float64, beforeCut func(journal.Tail) error) (err error) {
	j.grown = make(chan struct{}, 1)
	j.limit, j.segment = o.JournalBytes, o.SegmentBytes
	j.maxEntries = o.Budgets.Logs / raftlog.EntryMemory
	j.maxStalled.Store(j.limit)
	if free, err := j.files.Free(j.dir); err == nil {
		j.free.Store(free)
	}
	for range o.Shards {
		c := shard.NewCompactor(o.JournalBytes, o.Logger)
		c.Pacer, c.Phase = o.Pacer, phase
		j.compactors = append(j.compactors, c)
	}
	j.logs, err = raftlog.Open(journal.Options{
		FS:           o.FS,
		Dir:          datadir.JournalPath(o.Dir),
		Shards:       o.Shards,
		Pacer:        o.Pacer,
		Phase:        phase,
		SegmentBytes: o.SegmentBytes,
		KeepFree:     j.largestSnapshot,
		Headroom:     func() int64 { return largestIndex(j.groups) },
		Fits:         func(segment, records int64) error { return memory.fits(segment + records*raftlog.EntryMemory) },
		OnFatal:      o.OnFatal,
		BeforeCut:    beforeCut,
		OnSync: func(bytes int, took time.Duration) {
			dirty.Wake(j.grown)
			if o.OnSync != nil {
				o.OnSync(bytes, took)
			}
		},
		OnSegment: func() {
			j.compact()
			j.changed()
		},
	})
	return err
}

// entryOverhead is about what a command takes in the journal besides its data.
const entryOverhead = 512

// shard returns the shard of a group. It may be another one after a restart.
func (j *journals) shard(group uint32) int { return int(group) % len(j.loads) }

func (j *journals) load(group uint32) *atomic.Int64 { return &j.loads[j.shard(group)] }

// reserve reserves space for all commands in flight to the group's shard, because they are admitted
// one by one but may arrive together.
func (j *journals) reserve(g *replica.Group) error {
	if j.stalledBytes(g.ID) > j.maxStalled.Load() {
		return fmt.Errorf("%w: %w", group.ErrNoSpace, errStalled)
	}
	err := g.Log.Reserve(int(j.load(g.ID).Load()))
	if errors.Is(err, journal.ErrNoSpace) {
		return fmt.Errorf("%w: %w", group.ErrNoSpace, err)
	}
	return err
}

var errStalled = errors.New("the log cannot be shortened, because Raft snapshots fail")

const (
	// Stalled logs may take 1/stalledShare of the space available to the journal. Moving them takes
	// as much again.
	stalledShare = 4
	// A stall is reported after stalledReport, or after refusingReport if the node refuses writes
	// because of it. A snapshot that fails once moves no leaderships.
	stalledReport  = 10 * time.Minute
	refusingReport = 10 * time.Second
)

// stall reports whether a group's last two snapshots failed. That of a healthy group can fail once,
// as during a change of its members. A lack of space does not count: deletions must go on then, and
// the journal refuses other work itself.
func (j *journals) stall(id uint32) (shard.Stall, bool) {
	stall, stalled := j.compactors[j.shard(id)].Stalled(id)
	return stall, stalled && stall.Repeated && !errors.Is(stall.Cause, syscall.ENOSPC)
}

// stalledBytes returns 0 if a group takes snapshots, and otherwise the bytes in the logs of all
// groups that do not.
func (j *journals) stalledBytes(id uint32) (total int64) {
	if _, stalled := j.stall(id); !stalled {
		return 0
	}
	for _, g := range j.groups.All() {
		if stall, stalled := j.stall(g.ID); stalled {
			total += stall.Bytes
		}
	}
	return total
}

// roomLeft begins the description of disk pressure under which the node still stores entries. Other
// members rely on that to tell a warning from a refusal (docs/internals/formats/control.md).
const roomLeft = "disk pressure: the disk has "

// worstPressure combines pressure and lastingStall, so that a warning hides no refusal.
func (j *journals) worstPressure() string {
	space, stall := j.pressure(), j.lastingStall()
	if strings.HasPrefix(space, roomLeft) {
		return cmp.Or(stall, space)
	}
	return cmp.Or(space, stall)
}

// lastingStall describes a stall that needs an operator, or returns "".
func (j *journals) lastingStall() string {
	if j.logs == nil {
		return ""
	}
	for _, g := range j.groups.All() {
		stall, stalled := j.stall(g.ID)
		if !stalled {
			continue
		}
		switch age := time.Since(stall.Since); {
		case age >= refusingReport && j.stalledBytes(g.ID) > j.maxStalled.Load():
			return fmt.Sprintf("disk pressure: the log of group %d cannot be shortened: %v", g.ID, stall.Cause)
		case age >= stalledReport:
			return fmt.Sprintf(roomLeft+"room, but the log of group %d cannot be shortened: %v", g.ID, stall.Cause)
		}
	}
	return ""
}

// followerAdmission does for a follower what reserve does for a leader: replicas that cannot take
// snapshots must not fill the disk for the others. The follower falls behind, as on a full disk,
// until its snapshots work again or it installs the leader's.
//
// It lets the logs grow by half the limit more than a leader does. If all replicas are stalled, the
// leader thus refuses appends first, and the group can still delete streams and elect leaders.
func (j *journals) followerAdmission(g *replica.Group) func() error {
	var most int64 // 0 while the logs are within their limit
	return func() error {
		bytes, limit := j.stalledBytes(g.ID), j.maxStalled.Load()
		if bytes <= limit {
			most = 0
			return nil
		}
		most = cmp.Or(most, bytes+limit/2)
		leader, _ := g.Raft.Leader() // g.Leads is false until a term's first command is committed
		if bytes <= most || leader == j.self || g.Raft.NeedsEntries() {
			return nil
		}
		return fmt.Errorf("%w: %w", journal.ErrNoSpace, errStalled)
	}
}

// overdraft lets a log store entries although the journal's reserve is used up, as by records that
// were moved forward. Refusing them would leave the group without a leader, and so without
// deletions. A segment's worth of the disk stays free.
//
// A leader stores all entries, since reserve has admitted those that add data. A follower takes
// only one of those in a term: a new leader must commit the entry that was in progress, but one
// with a larger disk must not take the space for the follower's snapshots.
func (j *journals) overdraft(g *replica.Group) raftlog.Overdraft {
	var used uint64 // the last term in which the follower took such an entry
	return func(bytes int64, commands [][]byte) bool {
		if free, err := j.files.Free(j.dir); err != nil || free < bytes+j.segment {
			return false
		}
		if leader, _ := g.Raft.Leader(); leader == j.self {
			return true
		}
		adding := len(slices.DeleteFunc(commands, addsNoData))
		if term := g.Raft.CurrentTerm(); adding == 1 && used < term {
			used = term
			return true
		}
		return adding == 0
	}
}

// addsNoData reports whether a leader accepts all commands of an entry on a full disk, or begins
// its term with them.
func addsNoData(entry []byte) bool {
	adds := false
	err := stream.EachInBatch(entry, func(c *stream.Command) { adds = adds || c.Op.ReservesDisk() && !setsLineage(c) })
	return err == nil && !adds
}

// The entries that all groups keep after their snapshots may take 1/trailingShare of the journal.
const trailingShare = 4

// trailingBytes returns a group's part of that space. It is proportional to the group's live
// records, but at least an equal share.
func (j *journals) trailingBytes(g *replica.Group) int64 {
	_, live := j.logs.Held()
	part := max(float64(g.Log.LiveBefore(math.MaxUint64))/float64(max(live, 1)), 1/float64(max(len(j.groups.All()), 1)))
	return int64(min(part, 1) * float64(j.limit/trailingShare))
}

// A leader keeps its log for a follower while the journal has grown by less than gracePerIndex
// times the group's index, and by less than gracePerLimit times its own limit. A snapshot is
// several times slower than the log for each byte, and fails to help unless the log outlasts its
// transfer.
const (
	gracePerIndex = 4
	gracePerLimit = 3
)

// grace returns by how much the journal may exceed its limit for the sake of a group's followers.
// It leaves most of the free space alone, and keeps the logs within their memory.
func (j *journals) grace(g *replica.Group) int64 {
	bytes := min(gracePerIndex*g.Engine.Replica().IndexBytes(), gracePerLimit*j.limit)
	if bytes == 0 || !g.Raft.FollowerNeedsLog() {
		return 0
	}
	free, err := j.files.Free(j.dir)
	if err != nil {
		return 0
	}
	spare := free - j.watermarks.High - largestIndex(j.groups)
	return max(min(bytes, spare/2, j.indexable()-j.limit), 0)
}

// indexable returns the size of a journal with maxEntries entries like the present ones. Each takes
// the same memory, however small it is on disk.
func (j *journals) indexable() int64 {
	_, live := j.logs.Held()
	return live / max(j.logs.Entries(), 1) * j.maxEntries
}

// currentLimit returns the journal's limit with the largest grace that a group was last given.
func (j *journals) currentLimit() int64 {
	var grace int64
	for _, c := range j.compactors {
		grace = max(grace, c.Grace())
	}
	return j.limit + grace
}

// compact makes the compactors check whether the journal needs shortening.
func (j *journals) compact() {
	for _, c := range j.compactors {
		c.Kick()
	}
}

// largestSnapshot returns how much the disk must keep free so that every snapshot can be replaced.
func (j *journals) largestSnapshot() (size int64) {
	for _, g := range j.groups.All() {
		size = max(size, g.Snapshots.Size())
	}
	return size
}

// largestIndex does the same for the index of every group. Without that space, deleting streams
// would free none.
func largestIndex(groups *replica.Set) (size int64) {
	for _, g := range groups.All() {
		size = max(size, g.Engine.Replica().IndexBytes())
	}
	return size
}

// lowOnSpace reports whether the disk lacks space for the journal, or is under pressure. It does
// not block.
func (j *journals) lowOnSpace() bool { return j.pressure() != "" || j.logs.Short() }

// mayRefuse reports whether a follower may be unable to store entries or snapshots.
func (j *journals) mayRefuse() bool {
	return j.logs != nil && (j.lowOnSpace() || j.lastingStall() != "")
}

// ends returns, by group, where the logs end according to the journal alone. That is complete for
// dropped replicas, and for children that wait for their parent.
func (j *journals) ends() ([]LogEnd, error) {
	known := j.logs.Groups()
	ends := make([]LogEnd, max(j.groups.Map().Initial(), int(slices.Max(append(known, 0)))+1))
	for _, id := range known {
		log := j.logs.Log(id)
		end, err := raftnode.LogEnd(&raftnode.Options{Stable: log, Logs: log})
		if err != nil {
			return nil, fmt.Errorf("group %d: %w", id, err)
		}
		ends[id] = end
	}
	return ends, nil
}

// pressure returns why the node should not lead, or "" if it may. A leader that cannot write stalls
// its group, and a follower does not. It does not block.
func (j *journals) pressure() string {
	if j.logs == nil {
		return ""
	}
	free, err := j.files.Free(j.dir)
	if err != nil {
		free = j.watermarks.High // unknown; the journal reports when there is none
	} else {
		j.free.Store(free)
		held, _ := j.logs.Held()
		j.maxStalled.Store(min(j.limit, free/stalledShare+held/stalledShare))
	}
	for _, g := range j.groups.All() {
		if err := cmp.Or(g.Log.Reserve(1), g.Log.Refusal()); err != nil {
			return j.updatePressure(err, free)
		}
	}
	return j.updatePressure(nil, free)
}

// updatePressure records and returns the result of pressure, given the error of a reservation and
// the free bytes of the disk.
func (j *journals) updatePressure(refused error, free int64) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	need := j.watermarks.Low
	if j.underPressure {
		need = j.watermarks.High
	}
	j.underPressure = refused != nil || free < need
	if j.underPressure && j.resumePacing == nil {
		j.resumePacing = j.pacer.Hurry()
	} else if !j.underPressure && j.resumePacing != nil {
		j.resumePacing()
		j.resumePacing = nil
	}
	switch {
	case refused != nil:
		return fmt.Sprintf("disk pressure: no room to write to: %v", refused)
	case j.underPressure:
		return fmt.Sprintf(roomLeft+"%d MiB free; it leads again at %d MiB", free>>20, j.watermarks.High>>20)
	}
	return ""
}

// track gives a group's log to its shard's compactor. g is nil if the node has no replica: the log
// then has only the term and the vote, which keep an old segment until they are moved forward.
func (j *journals) track(id uint32, g *replica.Group) {
	log := j.logs.Log(id)
	var admit func() error
	var overdraft raftlog.Overdraft
	if g != nil {
		admit, overdraft = j.followerAdmission(g), j.overdraft(g)
	}
	log.SetAdmissionCheck(admit)
	log.SetOverdraft(overdraft)
	j.compactors[j.shard(id)].Add(groupLog{id: id, log: log, replica: g, journal: j})
}

// groupLog implements shard.Group.
type groupLog struct {
	id      uint32
	log     *raftlog.Log
	replica *replica.Group
	journal *journals
}

// ID implements shard.Group.
func (l groupLog) ID() uint32 { return l.id }

// Compact implements shard.Group.
func (l groupLog) Compact(ctx context.Context) error {
	if l.replica == nil {
		return nil
	}
	if err := l.replica.Engine.Compact(ctx); l.replica.IsOpen() {
		return err
	}
	return nil
}

// Grace implements shard.Group.
func (l groupLog) Grace() int64 {
	if l.replica == nil || !l.replica.IsOpen() {
		return 0
	}
	return l.journal.grace(l.replica)
}

// LiveBefore implements shard.Group. It leaves out the segment that the group's own shard is
// writing, which an idle shard keeps while others go far ahead: neither a snapshot nor a move gets
// the last records out of it.
func (l groupLog) LiveBefore(segment uint64) int64 {
	return l.log.LiveBefore(min(segment, l.log.Head()))
}

// MoveForward implements shard.Group.
func (l groupLog) MoveForward(segment uint64) (int64, error) { return l.log.MoveForward(segment) }

// CanMove implements shard.Group.
func (l groupLog) CanMove(bytes int64) bool {
	free, err := l.journal.files.Free(l.journal.dir)
	return err != nil || free >= bytes+l.journal.segment || bytes <= l.journal.segment && l.log.Reserve(int(bytes)) == nil
}

// Shrink implements shard.Group. A member keeps the entries that a leader may send again: without
// them Raft goes back one entry with each attempt, and pauses in between.
func (l groupLog) Shrink(ctx context.Context) error {
	switch {
	case l.replica == nil:
		return nil
	case l.journal.groups.Clustered():
		return l.replica.Raft.ShrinkToTrailing(ctx)
	}
	return l.replica.Raft.Shrink(ctx)
}
