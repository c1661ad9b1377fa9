package raftlog

import (
	"errors"
	"fmt"

	"ursula/core/storage/journal"
)

// LiveBefore returns the log's bytes in segments with a lower number. A snapshot may free them, and
// MoveForward copies the rest.
func (l *Log) LiveBefore(segment uint64) (bytes int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, p := range l.index.positions {
		if p.Segment < segment {
			bytes += int64(p.Length)
		}
	}
	for _, v := range l.stable {
		if v.position.Segment < segment {
			bytes += int64(v.position.Length)
		}
	}
	return bytes
}

// Head returns the number of the segment that the log's writer fills. Its records are not moved.
func (l *Log) Head() uint64 { return l.writer.Segment() }

// MoveForward copies the live records of segments with a lower number than the given one to
// the journal's head, so that those segments can be removed. Use it for groups that write
// too little to be worth a snapshot. It returns the number of bytes copied.
func (s *Set) MoveForward(segment uint64) (bytes int64, err error) {
	for _, group := range s.Groups() {
		n, err := s.Log(group).MoveForward(segment)
		bytes += n
		if err != nil {
			return bytes, err
		}
	}
	return bytes, nil
}

// MoveForward is Set.MoveForward for one group. The log can be used meanwhile.
func (l *Log) MoveForward(segment uint64) (bytes int64, err error) {
	for {
		n, err := l.moveSome(segment)
		bytes += n
		if err != nil {
			return bytes, fmt.Errorf("wal: group %d: move forward: %w", l.group, err)
		}
		if n == 0 {
			return bytes, nil
		}
	}
}

// move is a set of records to copy, with their keys in memory.
type move struct {
	limit   int64
	bytes   int64
	records []journal.Record
	entries []uint64 // indexes of the first records
	keys    []string // keys of the remaining records
}

// tryAdd adds a record if it still fits; the first always does.
func (m *move) tryAdd(r journal.Record) bool {
	size := journal.RecordSize(len(r.Payload))
	if len(m.records) > 0 && m.bytes+size > m.limit {
		return false
	}
	m.records = append(m.records, r)
	m.bytes += size
	return true
}

// moveSome copies up to one chunk, so that writers wait no longer than that.
func (l *Log) moveSome(segment uint64) (bytes int64, err error) {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	m := move{limit: l.chunkLimit()}
	if err := l.collect(&m, min(segment, l.Head())); err != nil || len(m.records) == 0 {
		return 0, err
	}
	positions, err := l.writer.Append(m.records)
	if err != nil {
		return 0, err
	}
	l.set.copied.Add(m.bytes)
	l.mu.Lock()
	obsolete := l.applyMove(m, positions)
	l.mu.Unlock()
	l.set.journal.Release(obsolete...)
	return m.bytes, nil
}

// collect reads the records to copy. Its caller holds writeMu, so the log cannot change and mu is
// not needed.
func (l *Log) collect(m *move, segment uint64) error {
	for n, p := range l.index.positions {
		if p.Segment >= segment {
			continue
		}
		if full, err := l.collectEntry(m, l.index.first+uint64(n), p.Position); full || err != nil {
			return err
		}
	}
	l.collectStable(m, segment)
	return nil
}

var errMisplaced = errors.New("the journal holds another entry there")

func (l *Log) collectEntry(m *move, i uint64, p journal.Position) (full bool, err error) {
	r, err := l.set.journal.ReadAt(p, nil)
	if err != nil {
		return false, err
	}
	if found, err := entryIndex(r.Payload); err != nil || r.Group != l.group || found != i {
		return false, fmt.Errorf("entry %d: %w", i, errors.Join(errMisplaced, err))
	}
	if !m.tryAdd(journal.Record{Group: l.group, Kind: kindMoved, Payload: r.Payload}) {
		return true, nil
	}
	m.entries = append(m.entries, i)
	return false, nil
}

func (l *Log) collectStable(m *move, segment uint64) {
	for key, v := range l.stable {
		if v.position.Segment >= segment {
			continue
		}
		payload := appendStable(nil, []byte(key), v.bytes)
		if !m.tryAdd(journal.Record{Group: l.group, Kind: kindStable, Payload: payload}) {
			return
		}
		m.keys = append(m.keys, key)
	}
}

func (l *Log) applyMove(m move, positions []journal.Position) (obsolete []journal.Position) {
	for n, i := range m.entries {
		obsolete = append(obsolete, l.index.relocate(i, positions[n]))
	}
	for n, key := range m.keys {
		p := positions[len(m.entries)+n]
		obsolete = append(obsolete, l.stable.set(key, l.stable[key].bytes, p)...)
	}
	return obsolete
}
