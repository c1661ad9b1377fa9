package raftgroup

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/invariants"
	"ursula/core/base/quota"
	"ursula/core/stream"
)

// MemoryOptions bound the memory that the replicas of a node need to follow their logs. They decide
// when an entry is applied, and never with what result.
type MemoryOptions struct {
	// Reads limits the bytes of large entries that are read to be applied. It also limits the
	// states that are on their way to each node, with their stream indexes.
	Reads int64
	// Scarce reports whether the states of all replicas together exceed their budget. It must not
	// block.
	Scarce func() bool
	// Fits returns an error if the process cannot hold so many more bytes. The group then stops
	// with that error.
	Fits func(bytes int64) error
}

// Memory is shared by the engines of a node.
//
// Leaders keep the unflushed bytes of all groups within the budget at each moment. But groups that
// replay their logs, after a restart or to catch up, are each at another moment of the past, and
// their peaks may coincide. So while memory is scarce, groups take turns: one grows until it has
// applied a flush, and the others wait.
type Memory struct {
	options   MemoryOptions
	reads     *quota.Queue
	snapshots quota.Queues  // one queue for each receiving node
	turn      chan struct{} // has an element while a group has its turn
}

// NewMemory returns a Memory. All options are required.
func NewMemory(o MemoryOptions) *Memory {
	return &Memory{options: o, reads: quota.NewQueue(o.Reads), snapshots: quota.Queues{Limit: o.Reads}, turn: make(chan struct{}, 1)}
}

const (
	// smallRead is the size up to which an entry or a snapshot is read without waiting for others.
	smallRead = 64 << 10
	// withoutTurn is how many bytes of entries a group may apply between two turns, so that quiet
	// groups do not wait.
	withoutTurn = 128 << 10
	// A turn also ends when the group has applied nothing for turnIdle, and after longestTurn.
	turnIdle    = 100 * time.Millisecond
	longestTurn = 10 * time.Second
)

// turn is a group's use of Memory.turn. Only the goroutine that applies entries uses it.
type turn struct {
	applied int         // bytes since the last turn, while memory was scarce
	began   time.Time   // start of the turn
	memory  int64       // the group's memory use at the start of the turn
	idle    *time.Timer // ends the turn between two entries; nil without a turn
}

// resume reports whether the group still has its turn. If so, it keeps it until the caller ends or
// pauses it.
func (t *turn) resume() bool {
	has := t.idle != nil && t.idle.Stop()
	t.idle = nil
	return has
}

// applyOutline waits for memory, reads an entry, and applies it.
func (m *machine) applyOutline(outline *raft.Log, apply func(*raft.Log)) error {
	e := m.engine
	if shared := e.options.Memory; shared != nil {
		size := e.owner.Size(outline)
		if m.awaitTurn(shared, size) {
			defer m.pauseTurn(shared)
		}
		if size > smallRead {
			// Acquire cannot fail without a deadline.
			_ = shared.reads.Acquire(context.Background(), int64(size))
			defer shared.reads.Release(int64(size))
		}
		// Count both the entry and the state's copy.
		if err := shared.options.Fits(2 * int64(size)); err != nil {
			return err
		}
	}
	entry, err := e.owner.Load(outline)
	if err == nil {
		apply(entry)
	}
	return err
}

// awaitTurn returns once the group may apply an entry of some size, and reports whether it has the
// turn.
func (m *machine) awaitTurn(shared *Memory, size int) bool {
	t := &m.turn
	if t.resume() {
		return true
	}
	if !shared.options.Scarce() {
		t.applied = 0
		return false
	}
	t.applied += size
	if t.applied <= withoutTurn {
		return false
	}
	invariants.Mark("raftgroup: a group waits for its turn to apply entries")
	shared.turn <- struct{}{}
	*t = turn{began: time.Now(), memory: m.memory()}
	return true
}

// pauseTurn is called after each entry of a turn. It ends the turn, or keeps it for turnIdle while
// the group grows.
func (m *machine) pauseTurn(shared *Memory) {
	end := func() { <-shared.turn }
	if t := &m.turn; shared.options.Scarce() && m.memory() > t.memory && time.Since(t.began) < longestTurn {
		t.idle = time.AfterFunc(turnIdle, end)
	} else {
		end()
	}
}

func (m *machine) memory() (bytes int64) {
	m.engine.replica.View(func(state *stream.Machine) { bytes = state.Memory() })
	return bytes
}

// awaitSnapshot returns once a state of some size may be transferred to a node. Large ones go one
// by one. Together they would all end late, and their groups would need the log of all that time.
func (shared *Memory) awaitSnapshot(ctx context.Context, node string, size int64) (release func(), err error) {
	if shared == nil || size <= smallRead {
		return func() {}, nil
	}
	q := shared.snapshots.Of(node)
	return func() { q.Release(size) }, q.Acquire(ctx, size)
}

// recordSaved records the unflushed bytes of the present state as those of the newest snapshot.
func (e *Engine) recordSaved() {
	e.replica.View(func(m *stream.Machine) { e.savedUnflushed.Store(m.Unflushed()) })
}

// SavedUnflushed returns about how many unflushed bytes the newest snapshot has. A restart needs
// memory for them, and so does sending the snapshot, even if they have been flushed since.
func (e *Engine) SavedUnflushed() int64 { return e.savedUnflushed.Load() }
