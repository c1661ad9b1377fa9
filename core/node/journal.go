package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"ursula/core/base/pacer"
	"ursula/core/node/replica"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/datadir"
	"ursula/core/storage/journal"
	"ursula/core/storage/journal/shard"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/vfs"
)

// journals owns the Raft logs of all groups: it reserves room in them, compacts them, and watches the disk.
type journals struct {
	groups *replica.Set
	files  vfs.FS
	dir    string
	room   Room
	pacer  *pacer.Pacer

	changed func() // is told of a new segment, and of a failure to make one. It must not block

	logs       *raftlog.Set       // nil unless the engine is RaftWAL
	compactors []*shard.Compactor // by shard
	loads      []atomic.Int64     // by shard: the bytes that are on their way to it

	mu      sync.Mutex
	pressed bool   // the disk was under pressure at the last check
	unhurry func() // ends the full speed of background work, which frees space; nil unless pressed
}

// open reads the journal.
func (j *journals) open(o *Options, memory ceiling, phase float64) (err error) {
	for range o.Shards {
		c := shard.NewCompactor(o.JournalBytes, o.Logger)
		c.Pacer, c.Phase = o.Pacer, phase
		j.compactors = append(j.compactors, c)
	}
	j.logs, err = raftlog.Open(journal.Options{
		FS: o.FS, Dir: datadir.JournalPath(o.Dir), Shards: o.Shards, Pacer: o.Pacer, Phase: phase,
		SegmentBytes: o.SegmentBytes, KeepFree: j.largestSnapshot, Headroom: func() int64 { return largestIndex(j.groups) },
		Fits:    func(segment, records int64) error { return memory.fits(segment + records*raftlog.EntryMemory) },
		OnFatal: o.OnFatal, OnSync: o.OnSync, OnSegment: func() {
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

// reserve reserves room for all commands that are on their way to the group's shard: commands that are admitted one by
// one must still fit when they arrive together.
func (j *journals) reserve(g *replica.Group) error {
	err := g.Log.Reserve(int(j.load(g.ID).Load()))
	if errors.Is(err, journal.ErrNoSpace) {
		return fmt.Errorf("%w: %w", group.ErrNoSpace, err)
	}
	return err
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

// largestIndex does the same for the index of every group. Without that space, deleting streams would free none.
func largestIndex(groups *replica.Set) (size int64) {
	for _, g := range groups.All() {
		size = max(size, g.Engine.Replica().IndexBytes())
	}
	return size
}

// short reports whether the disk lacks space for the journal, or is under pressure. It does not block.
func (j *journals) short() bool { return j.pressure() != "" || j.logs.Short() }

// ends returns, by group, where the logs end according to the journal alone. That is complete for dropped replicas, and for
// children that wait for their parent.
func (j *journals) ends() ([]LogEnd, error) {
	known := j.logs.Groups()
	ends := make([]LogEnd, max(j.groups.Map().Initial(), int(slices.Max(append(known, 0)))+1))
	for _, id := range known {
		log := j.logs.Log(id)
		end, err := raftgroup.LogEnd(&raftgroup.Options{Stable: log, Logs: log})
		if err != nil {
			return nil, fmt.Errorf("group %d: %w", id, err)
		}
		ends[id] = end
	}
	return ends, nil
}

// pressure returns why the node should not lead, or "" if it may. A leader that cannot write stalls its group, and a
// follower does not. It does not block.
func (j *journals) pressure() string {
	if j.logs == nil {
		return ""
	}
	free, err := j.files.Free(j.dir)
	if err != nil {
		free = j.room.High // unknown; the journal reports when there is none
	}
	for _, g := range j.groups.All() {
		if err := g.Log.Reserve(1); err != nil {
			return j.judge(err, free)
		}
	}
	return j.judge(nil, free)
}

// judge is pressure, given the journal's answer to a reservation and the free bytes of the disk.
func (j *journals) judge(refused error, free int64) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	need := j.room.Low
	if j.pressed {
		need = j.room.High
	}
	if j.pressed = refused != nil || free < need; j.pressed && j.unhurry == nil {
		j.unhurry = j.pacer.Hurry()
	} else if !j.pressed && j.unhurry != nil {
		j.unhurry()
		j.unhurry = nil
	}
	switch {
	case refused != nil:
		return fmt.Sprintf("disk pressure: no room to write to: %v", refused)
	case j.pressed:
		return fmt.Sprintf("disk pressure: the disk has %d MiB free; it leads again at %d MiB", free>>20, j.room.High>>20)
	}
	return ""
}

// track gives a group's log to its shard's compactor. g is nil if the node has no replica: the log then has only the
// term and the vote, which keep an old segment until they are moved forward.
func (j *journals) track(id uint32, g *replica.Group) {
	j.compactors[j.shard(id)].Add(groupLog{id: id, log: j.logs.Log(id), replica: g, clustered: j.groups.Clustered()})
}

// groupLog implements shard.Group.
type groupLog struct {
	id        uint32
	log       *raftlog.Log
	replica   *replica.Group
	clustered bool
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

// LiveBefore implements shard.Group. It leaves out the segment that the group's own shard is writing, which an idle shard
// keeps while others go far ahead: neither a snapshot nor a move gets the last records out of it.
func (l groupLog) LiveBefore(segment uint64) int64 {
	return l.log.LiveBefore(min(segment, l.log.Head()))
}

// MoveForward implements shard.Group.
func (l groupLog) MoveForward(segment uint64) (int64, error) { return l.log.MoveForward(segment) }

// Shrink implements shard.Group. A member keeps the entries that a leader may send again: without them Raft goes back
// one entry with each attempt, and pauses in between.
func (l groupLog) Shrink(ctx context.Context) error {
	switch {
	case l.replica == nil:
		return nil
	case l.clustered:
		return l.replica.Engine.Compact(ctx)
	}
	return l.replica.Raft.Shrink(ctx)
}
