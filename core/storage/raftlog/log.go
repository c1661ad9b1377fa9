package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"ursula/core/base/iolock"
	"ursula/core/storage/journal"
)

var (
	_ raft.LogStore          = (*Log)(nil)
	_ raft.MonotonicLogStore = (*Log)(nil)
)

// Log is the Raft log and the stable store of one group. It is safe for concurrent use; readers
// never wait for a writer's I/O.
type Log struct {
	set    *Set
	group  uint32
	writer *journal.Writer

	// writeMu is held during each change of this log, including the journal's sync, so that changes
	// happen in the same order in the journal and in memory. Readers never take it.
	writeMu   iolock.Mutex
	admit     func() error // may be nil; guarded by writeMu
	overdraft Overdraft    // may be nil; guarded by writeMu

	refused atomic.Int64 // the bytes for which the last StoreLogs found no space, or 0

	mu     sync.RWMutex // never held while waiting
	index  index
	cache  cache
	stable values
	// partial is the first index of a StoreLogs that has stored only some of its entries, or 0. It
	// is written under writeMu and mu. Readers do not see those entries: Raft would acknowledge
	// them without having processed their configurations. They stay in index, which mirrors the
	// journal, until the next change deletes them.
	partial uint64
}

func (l *Log) hidden(i uint64) bool { return l.partial != 0 && i >= l.partial }

// IsMonotonic implements raft.MonotonicLogStore: a log has no gaps.
func (l *Log) IsMonotonic() bool { return true }

// FirstIndex implements raft.LogStore.
func (l *Log) FirstIndex() (uint64, error) {
	first, _ := l.bounds()
	return first, nil
}

// LastIndex implements raft.LogStore.
func (l *Log) LastIndex() (uint64, error) {
	_, last := l.bounds()
	return last, nil
}

func (l *Log) bounds() (first, last uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	first, last = l.index.bounds()
	switch {
	case l.hidden(first):
		return 0, 0
	case l.hidden(last):
		return first, l.partial - 1
	}
	return first, last
}

// GetLog implements raft.LogStore. It returns raft.ErrLogNotFound for an index
// that the log does not hold. Data and Extensions must not be changed.
func (l *Log) GetLog(i uint64, e *raft.Log) error {
	if l.cached(i, e) {
		return nil
	}
	p, ok := l.position(i)
	for ok {
		r, err := l.set.journal.ReadAt(p, nil)
		if err == nil {
			return decodeEntry(r.Payload, e)
		}
		if !errors.Is(err, journal.ErrReleased) {
			return fmt.Errorf("wal: group %d: entry %d: %w", l.group, i, err)
		}
		before := p
		p, ok = l.position(i) // compacted or moved meanwhile
		if p == before {
			return fmt.Errorf("wal: group %d: entry %d: %w", l.group, i, err)
		}
	}
	return raft.ErrLogNotFound
}

func (l *Log) cached(i uint64, e *raft.Log) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return !l.hidden(i) && l.cache.get(i, e)
}

func (l *Log) resizeCache(limit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cache.resize(limit)
}

func (l *Log) position(i uint64) (journal.Position, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	p, ok := l.index.at(i)
	return p.Position, ok && !l.hidden(i)
}

// Outline returns the term of an entry with commands and, to within a few bytes, the size of its
// data. It does not read the disk. ok is false for other kinds of entries, and for those that the
// log does not hold.
func (l *Log) Outline(i uint64) (term uint64, size int, ok bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	p, _ := l.index.at(i)
	return p.term, int(p.Length), p.term != 0 && !l.hidden(i)
}

// Reserve returns journal.ErrNoSpace if the disk is known to be too full for n bytes. Call it
// before a proposal (journal.Writer.Reserve).
func (l *Log) Reserve(n int) error { return l.writer.Reserve(int64(n)) }

// Refusal returns journal.ErrNoSpace if the last StoreLogs failed for lack of space, and its
// entries still do not fit. Smaller ones may fit, but the log cannot skip any.
func (l *Log) Refusal() error {
	size := l.refused.Load()
	if size == 0 {
		return nil
	}
	return l.writer.ReserveAccepted(size)
}

// AwaitSync waits for the frame that the journal is writing, if there is one. A new entry
// would have to wait for that frame anyway.
func (l *Log) AwaitSync() { l.writer.AwaitSync() }

// SetAdmissionCheck sets an admission check that StoreLogs runs before it stores entries with
// commands. Its error fails StoreLogs. Calls do not overlap. Nil removes the check.
func (l *Log) SetAdmissionCheck(admissionCheck func() error) {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.admit = admissionCheck
}

// Overdraft reports whether a log may take so many bytes from the journal's reserve. A call of
// StoreLogs asks at most once, for all entries that it has yet to store. commands is the data of
// those with commands. Calls for one log do not overlap.
type Overdraft func(bytes int64, commands [][]byte) bool

func (l *Log) mayOverdraw(entries []*raft.Log) bool {
	var bytes int64
	var commands [][]byte
	for _, e := range entries {
		bytes += journal.RecordSize(entrySize(e))
		if e.Type == raft.LogCommand {
			commands = append(commands, e.Data)
		}
	}
	return l.overdraft != nil && l.overdraft(bytes, commands)
}

// SetOverdraft has StoreLogs ask allow before it refuses entries to protect the journal's reserve.
// Nil allows none.
func (l *Log) SetOverdraft(allow Overdraft) {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.overdraft = allow
}

// chunkBytes is how much of a StoreLogs goes into one Append.
const chunkBytes = 1 << 20

// StoreLog implements raft.LogStore.
func (l *Log) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore. The entries must be consecutive and
// follow the last one, or overwrite the end of the log, or begin an empty log.
// Readers see all of them or none, but after an error some of the first may
// appear when the log is opened again, as after a crash. A full disk gives
// journal.ErrNoSpace. The log may keep Data and Extensions, so they must not be
// changed afterwards.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.admit != nil && slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type == raft.LogCommand }) {
		if err := l.admit(); err != nil {
			return fmt.Errorf("wal: group %d: %w", l.group, err)
		}
	}
	if err := l.checkConsecutive(entries); err != nil {
		return fmt.Errorf("wal: group %d: %w", l.group, err)
	}
	if err := l.deletePartial(); err != nil {
		return err
	}
	for overdraws := false; len(entries) > 0; {
		n, size := l.chunk(entries)
		err := l.writer.ReserveAccepted(size)
		overdraws = overdraws || err != nil && l.mayOverdraw(entries)
		if err == nil || overdraws {
			err = l.storeChunk(entries[:n], n == len(entries))
		}
		if errors.Is(err, journal.ErrNoSpace) {
			l.refused.Store(size)
		}
		if err != nil {
			return fmt.Errorf("wal: group %d: store entries from %d: %w", l.group, entries[0].Index, err)
		}
		entries = entries[n:]
	}
	l.refused.Store(0)
	return nil
}

// deletePartial deletes the entries that a failed StoreLogs has left. Its caller holds writeMu.
func (l *Log) deletePartial() error {
	if l.partial == 0 {
		return nil
	}
	if err := l.delete(kindTruncate, l.partial, l.partial, l.index.next()-1); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.partial = 0
	return nil
}

func (l *Log) checkConsecutive(entries []*raft.Log) error {
	first, last := l.bounds()
	for n, e := range entries {
		if _, err := checkIndex(e.Index); err != nil {
			return err
		}
		switch {
		case n > 0 && e.Index != entries[n-1].Index+1:
			return fmt.Errorf("entry %d follows entry %d", e.Index, entries[n-1].Index)
		case n == 0 && last > 0 && (e.Index > last+1 || e.Index < first):
			return fmt.Errorf("entry %d does not continue the log of %d to %d", e.Index, first, last)
		}
	}
	return nil
}

// chunk returns how many entries go into the next Append, and their bytes.
func (l *Log) chunk(entries []*raft.Log) (n int, size int64) {
	for _, e := range entries {
		further := journal.RecordSize(entrySize(e))
		if n > 0 && size+further > l.chunkLimit() {
			break
		}
		size += further
		n++
	}
	return n, size
}

func (l *Log) chunkLimit() int64 { return min(chunkBytes, l.writer.Limit()) }

func (l *Log) storeChunk(entries []*raft.Log, final bool) error {
	heads := make([]byte, 0, len(entries)*entryHeaderSize)
	records := make([]journal.Record, len(entries))
	for n, e := range entries {
		at := len(heads)
		heads = appendEntryHead(heads, e)
		records[n] = journal.Record{Group: l.group, Kind: kindEntry, Payload: heads[at:], Rest: e.Data}
	}
	positions, err := l.writer.Append(records)
	if err != nil {
		return err
	}
	l.stored(entries, positions, final)
	return nil
}

// stored records a durable chunk. The final one makes all chunks visible to readers.
func (l *Log) stored(entries []*raft.Log, positions []journal.Position, final bool) {
	l.mu.Lock()
	if final {
		l.partial = 0
	} else if l.partial == 0 {
		l.partial = entries[0].Index
	}
	overwritten := l.index.truncate(entries[0].Index)
	for n, e := range entries {
		l.index.add(e.Index, refOf(e, positions[n]))
	}
	l.cache.add(entries)
	l.mu.Unlock()
	l.set.journal.Release(overwritten...)
}

// DeleteRange implements raft.LogStore for ranges that reach the beginning of
// the log, which is compaction, or its end, which is truncation. It returns when
// the deletion is on disk.
func (l *Log) DeleteRange(from, to uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if err := l.deletePartial(); err != nil {
		return err
	}
	first, last := l.bounds()
	switch {
	case last == 0 || to < first || from > last || to < from:
		return nil
	case from <= first:
		return l.delete(kindCompact, min(to, last)+1, first, min(to, last))
	case to >= last:
		return l.delete(kindTruncate, from, from, last)
	}
	return fmt.Errorf("wal: group %d: delete entries %d to %d: would leave a gap in %d to %d",
		l.group, from, to, first, last)
}

func (l *Log) delete(kind uint8, index, from, to uint64) error {
	positions, err := l.append(kind, encodeIndex(index))
	if err != nil {
		return fmt.Errorf("wal: group %d: delete entries %d to %d: %w", l.group, from, to, err)
	}
	l.mu.Lock()
	obsolete := l.dropEntries(kind, index)
	l.cache.clear()
	l.mu.Unlock()
	l.set.journal.Release(append(obsolete, positions...)...)
	return nil
}

func (l *Log) append(kind uint8, payload []byte) ([]journal.Position, error) {
	return l.writer.Append([]journal.Record{{Group: l.group, Kind: kind, Payload: payload}})
}

// ErrKeyNotFound is returned by Get for a key that was never set. Raft matches its text.
var ErrKeyNotFound = errors.New("not found")

var _ raft.StableStore = (*Log)(nil)

// values are the stable values of a group.
type values map[string]value

type value struct {
	bytes    []byte
	position journal.Position
}

// set copies the bytes and returns the position that became obsolete.
func (v values) set(key string, b []byte, p journal.Position) []journal.Position {
	before, replaced := v[key]
	v[key] = value{bytes: bytes.Clone(b), position: p}
	if replaced {
		return []journal.Position{before.position}
	}
	return nil
}

// Set implements raft.StableStore. It returns when the value is on disk.
func (l *Log) Set(key, val []byte) error { return l.SetAll(map[string][]byte{string(key): val}) }

// SetAll sets several values in one write, so that a crash keeps all of them or none. It returns
// when they are on disk.
func (l *Log) SetAll(values map[string][]byte) error {
	keys := slices.Sorted(maps.Keys(values))
	records := make([]journal.Record, len(keys))
	for n, key := range keys {
		if len(key) > maxKeySize {
			return fmt.Errorf("wal: stable key of %d bytes: at most %d", len(key), maxKeySize)
		}
		records[n] = journal.Record{Group: l.group, Kind: kindStable, Payload: appendStable(nil, []byte(key), values[key])}
	}
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	positions, err := l.writer.Append(records)
	if err != nil {
		return fmt.Errorf("wal: set %q: %w", keys, err)
	}
	var obsolete []journal.Position
	l.mu.Lock()
	for n, key := range keys {
		obsolete = append(obsolete, l.stable.set(key, values[key], positions[n])...)
	}
	l.mu.Unlock()
	l.set.journal.Release(obsolete...)
	return nil
}

// Get implements raft.StableStore. It returns ErrKeyNotFound for a key that was
// never set. The caller must not change the value.
func (l *Log) Get(key []byte) ([]byte, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	v, ok := l.stable[string(key)]
	if !ok {
		return nil, ErrKeyNotFound
	}
	return v.bytes, nil
}

// SetUint64 implements raft.StableStore. The keys are those of Set.
func (l *Log) SetUint64(key []byte, val uint64) error {
	return l.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

// GetUint64 implements raft.StableStore. It returns 0 for a key that was never set.
func (l *Log) GetUint64(key []byte) (uint64, error) {
	b, err := l.Get(key)
	if errors.Is(err, ErrKeyNotFound) {
		return 0, nil
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("wal: stable key %q holds %d bytes and no number", key, len(b))
	}
	return binary.BigEndian.Uint64(b), nil
}
