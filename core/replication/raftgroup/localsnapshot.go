package raftgroup

import (
	"bufio"
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"ursula/core/base/feature"
	"ursula/core/base/iolock"
	"ursula/core/base/pacer"
	"ursula/core/replication/raftnode"
	"ursula/core/stream"
)

// A replica with a stream index uses two snapshot forms. On disk it stores local snapshots, which
// refer to its index tables. To other nodes it sends portable snapshots, which are self-contained.

// snapshotTables keeps index tables from being deleted while a stored snapshot needs them. It does
// so by retaining each such table, which raises the table's reference count. Closing the engine
// does not release the tables, because the snapshots stay on disk.
type snapshotTables struct {
	// committing serializes Commit, so that tables[id] matches the snapshot file even if id is
	// reused.
	committing iolock.Mutex

	mu     sync.Mutex
	tables map[string][]stream.Table // by snapshot id; "" is the snapshot loaded at startup
	newest []stream.Table            // tables of the most recently stored snapshot
}

// add retains the index tables that a snapshot refers to. Call it before committing the snapshot
// file. The file may exist even if the commit fails, and then needs its tables.
func (n *snapshotTables) add(id string, tables []stream.Table) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.tables == nil {
		n.tables = make(map[string][]stream.Table)
	}
	for _, t := range tables {
		t.Retain()
	}
	n.tables[id] = append(n.tables[id], tables...)
}

// stored records that the snapshot with the given id is durable. It retains that snapshot's index
// tables, and then releases all references that were taken earlier for:
//   - Older snapshots, which the new one replaces. These have smaller ids, because ids sort from
//     oldest to newest.
//   - The same id. Those references come from the method add, or from an earlier snapshot that had
//     this id.
func (n *snapshotTables) stored(id string, tables []stream.Table) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, t := range tables {
		t.Retain()
	}
	for other, replaced := range n.tables {
		if other <= id {
			for _, t := range replaced {
				t.Release()
			}
			delete(n.tables, other)
		}
	}
	if n.tables == nil {
		n.tables = make(map[string][]stream.Table)
	}
	n.tables[id], n.newest = slices.Clip(tables), tables
}

// localSnapshot is a raftnode.Snapshot.
type localSnapshot struct {
	stateSnapshot
	retained *snapshotTables
}

// Commit stores a snapshot by closing its sink. It takes a reference to each index table that the
// snapshot refers to, so that the tables are not deleted.
func (f localSnapshot) Commit(sink raft.SnapshotSink) error {
	n, tables := f.retained, f.state.Tables()
	n.committing.Lock()
	defer n.committing.Unlock()
	n.add(sink.ID(), tables)
	err := sink.Close()
	if err == nil {
		n.stored(sink.ID(), tables)
	}
	return err
}

// Unsaved helps the caller decide when to call Save. It estimates how many stream entries are in
// index tables that the newest snapshot on disk does not refer to. A restart cannot use those
// tables, and would have to rebuild their entries from the log. The estimate is 0 until the group's
// feature version (m.FeatureVersion) allows local snapshots, because a new snapshot could then not
// refer to the tables either.
//
// Provided that the current state is intact, Unsaved returns math.MaxInt in three cases, to force a
// snapshot:
//   - The index was repaired since the last Save.
//   - A split has begun or ended since the last Save (see saveSplit).
//   - The snapshot on disk refers to a damaged table that the current state no longer uses.
func (e *Engine) Unsaved() (rows int) {
	e.snapshotTables.mu.Lock()
	saved := e.snapshotTables.newest
	e.snapshotTables.mu.Unlock()
	e.replica.View(func(m *stream.Machine) {
		m.EachTable(func(t stream.Table, n int) {
			if m.FeatureVersion() >= feature.Index && !slices.Contains(saved, t) {
				rows += n
			}
		})
		if m.Err() == nil && (e.mustSave.Load() || slices.ContainsFunc(saved, func(t stream.Table) bool { return t.Err() != nil })) {
			rows = math.MaxInt
		}
	})
	return rows
}

// Replaced returns how many bytes of disk space a call of Save would free in the stream index. That
// is the size of the index tables that the newest snapshot on disk refers to, but that the current
// state no longer uses.
func (e *Engine) Replaced() (bytes int64) {
	e.snapshotTables.mu.Lock()
	replaced := slices.Clone(e.snapshotTables.newest)
	e.snapshotTables.mu.Unlock()
	e.replica.View(func(m *stream.Machine) {
		// Save would free nothing in two cases. During an unfinished split, the child's initial
		// state keeps the tables. With a damaged index, the snapshot would fail.
		if m.Child() != nil || m.Err() != nil {
			replaced = nil
		}
		m.EachTable(func(used stream.Table, _ int) {
			replaced = slices.DeleteFunc(replaced, func(t stream.Table) bool { return t == used })
		})
	})
	for _, t := range replaced {
		bytes += t.Size()
	}
	return bytes
}

// Save takes a snapshot so that a restart has less log to replay. If this node is the group's only
// member, Save shortens the log as Compact does. Otherwise it keeps the whole log, so that a
// lagging follower can still catch up from the log. Sending that follower the whole snapshot would
// cost more than keeping the log.
func (e *Engine) Save(ctx context.Context) error {
	due, trailing := e.mustSave.Swap(false), uint64(math.MaxInt64)
	if e.owner.Alone() {
		trailing = e.options.TrailingLogs
	}
	err := e.snapshot(ctx, trailing)
	if err != nil && due {
		e.mustSave.Store(true)
	}
	return err
}

// snapshot takes a snapshot and shortens the log. keepEntries is the number of recent log entries
// to keep.
func (e *Engine) snapshot(ctx context.Context, keepEntries uint64) error {
	select {
	case e.snapshotting <- struct{}{}:
		defer func() { <-e.snapshotting }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	ctx, cancel := e.repairPause.limit(ctx)
	defer cancel(nil)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return e.owner.Compact(ctx, keepEntries)
}

// isLocal reports whether r begins with a local snapshot. It consumes no input.
func isLocal(r *bufio.Reader) bool {
	header, err := r.Peek(appliedBytes + stream.HeaderBytes)
	return err == nil && stream.IsLocal(header[appliedBytes:])
}

// NamesTables reports whether a replica's newest snapshot may refer to index tables. A starting
// node uses it to decide whether it may delete all index tables from earlier runs. It returns true
// for a local snapshot. It also returns true if the snapshot is missing or cannot be read, so that
// no needed table is deleted.
func NamesTables(logs raft.LogStore, store raft.SnapshotStore) bool {
	if _, err := raftnode.LogBase(logs, store); err != nil {
		return true
	}
	newest, err := store.List()
	if err != nil || len(newest) == 0 {
		return err != nil
	}
	_, content, err := store.Open(newest[0].ID)
	if err != nil {
		return true
	}
	defer content.Close()
	r := bufio.NewReader(content)
	_, err = r.Peek(appliedBytes + stream.HeaderBytes)
	return err != nil || isLocal(r)
}

// OpenTables opens the index tables that a replica's newest snapshot refers to, and releases them
// again. It returns raftnode.ErrGap if that snapshot is missing.
func OpenTables(logs raft.LogStore, store raft.SnapshotStore, tables stream.Tables) error {
	if _, err := raftnode.LogBase(logs, store); err != nil || !NamesTables(logs, store) {
		return err
	}
	r, _, err := replayBase(0, nil, store, &stream.Index{Tables: tables})
	if err == nil {
		r.Machine.Release()
	}
	return err
}

func refuseLocal(r *bufio.Reader) error {
	if isLocal(r) {
		return errors.New("the snapshot names tables of another node")
	}
	return nil
}

// AwaitExport implements raftnode.StateMachine.
func (m *machine) AwaitExport(follower string, size int64) (release func(), err error) {
	e := m.engine
	return e.options.Memory.awaitSnapshot(e.closing, follower, size+e.replica.IndexBytes())
}

// Export implements raftnode.StateMachine.
func (m *machine) Export(data io.Reader, size int64, job *pacer.Job, unreadable *atomic.Bool, send func(io.Reader, int64) error) error {
	content := bufio.NewReaderSize(data, decoderBuffer)
	if !isLocal(content) {
		return send(content, size)
	}
	unreadable.Store(true) // until the whole state has been read once
	applied, state, err := decodeSnapshot(m.engine.options.index(), content)
	if err != nil {
		return err
	}
	defer state.Release()
	frozen := stateSnapshot{applied, state.Freeze()}
	defer frozen.Release()
	return frozen.portable(m.engine.closing, job, send)
}

// portable calls the given function with a reader of the portable snapshot and its size.
func (f stateSnapshot) portable(ctx context.Context, job *pacer.Job, use func(content io.Reader, size int64) error) error {
	write := func(w io.Writer) error {
		_, err := f.WriteTo(w)
		return err
	}
	return pipeTo(ctx, job, write, use)
}

// pipeTo calls use with a reader of what write writes, and its size. It calls write twice, once for
// the size and once for the content, to avoid buffering that in memory.
func pipeTo(ctx context.Context, job *pacer.Job, write func(io.Writer) error, use func(content io.Reader, size int64) error) error {
	counter := &yielder{ctx: ctx, job: job}
	if err := write(counter); err != nil {
		return err
	}
	from, to := io.Pipe()
	var writer sync.WaitGroup
	defer writer.Wait()
	defer from.Close()
	writer.Go(func() {
		buffered := bufio.NewWriterSize(to, decoderBuffer)
		err := write(buffered)
		if err == nil {
			err = buffered.Flush()
		}
		_ = to.CloseWithError(err)
	})
	return use(from, counter.size)
}

// yielder counts and discards what a job computes, until a context ends.
type yielder struct {
	ctx  context.Context
	job  *pacer.Job
	size int64
}

// Write implements io.Writer.
func (y *yielder) Write(p []byte) (int, error) {
	y.size += int64(len(p))
	y.job.Yield()
	return len(p), y.ctx.Err()
}

// DiscardLog takes a snapshot and deletes all log entries before the given index, including those
// that Compact would keep for slow followers. The index must have been applied. The entry at the
// index stays, so the log does not become empty.
func (e *Engine) DiscardLog(ctx context.Context, index uint64) error {
	if err := e.Compact(ctx); err != nil {
		return err
	}
	return e.owner.DiscardLog(index)
}
