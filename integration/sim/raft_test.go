package sim

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"sync"

	"ursula/core/storage/datadir"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/vfs/faultfs"
)

// raftWatch checks Raft's invariants on what the nodes write to their journals. A violation seldom
// reaches a client, because that takes several more faults at the right moments.
//
//   - A term has one leader, so entries with the same index and term are equal on all nodes.
//   - A node votes for one candidate in a term.
//   - The vote that a node finds after a crash is one that it has cast, and not older than the last synced one.
type raftWatch struct {
	cluster *Cluster

	mu      sync.Mutex
	entries map[entryID]uint32 // checksums
	voters  map[*Server]map[uint32]*voter
}

type entryID struct {
	group       uint32
	index, term uint64
}

type vote struct {
	term      uint64
	candidate string
}

// voter is what one disk holds for one group.
type voter struct {
	term     uint64        // the last one written for a vote
	cast     map[vote]bool // all that were written
	unsynced vote
	file     string // of unsynced
	synced   vote
}

// watchRaft must be called before the servers start.
func watchRaft(c *Cluster) {
	c.watch = &raftWatch{cluster: c, entries: make(map[entryID]uint32), voters: make(map[*Server]map[uint32]*voter)}
}

// See docs/internals/formats/journal.md.
const (
	frameMagic                = "URJF"
	frameHeader, recordHeader = 32, 16
	kindEntry, kindStable     = 1, 5
	entryHeader               = 24 // index, term and time
	voteTerm, voteCandidate   = "LastVoteTerm", "LastVoteCand"
)

func (w *raftWatch) wrote(s *Server, file string, frame []byte) {
	if len(frame) < frameHeader || string(frame[:len(frameMagic)]) != frameMagic {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	le, candidates := binary.LittleEndian, make(map[uint32]string)
	for rest := frame[frameHeader:][:le.Uint32(frame[24:])]; len(rest) > 0; {
		length, group, kind := int(le.Uint32(rest[4:])), le.Uint32(rest[8:]), rest[12]
		payload := rest[recordHeader:][:length]
		rest = rest[(recordHeader+length+7)&^7:]
		switch kind {
		case kindEntry:
			w.stored(s, entryID{group, le.Uint64(payload), le.Uint64(payload[8:])}, crc32.ChecksumIEEE(payload[entryHeader:]))
		case kindStable:
			end := 2 + le.Uint16(payload)
			switch key, value := string(payload[2:end]), payload[end:]; key {
			case voteTerm:
				w.voter(s, group).term = binary.BigEndian.Uint64(value)
			case voteCandidate:
				candidates[group] = string(value)
			}
		}
	}
	for group, candidate := range candidates {
		v := w.voter(s, group)
		v.unsynced, v.file = vote{v.term, candidate}, file
		v.cast[v.unsynced] = true
		if v.synced.term == v.term && v.synced != v.unsynced {
			w.cluster.Fail(fmt.Errorf("%s votes twice in group %d: %v and %v", s, group, v.synced, v.unsynced))
		}
	}
}

func (w *raftWatch) stored(s *Server, id entryID, sum uint32) {
	if before, known := w.entries[id]; !known {
		w.cluster.Count(watchedEntries, 1)
	} else if before != sum {
		w.cluster.Fail(fmt.Errorf("%s stores a second entry %+v", s, id))
	}
	w.entries[id] = sum
}

// The statistics that show that the watch understands the journal.
const (
	watchedEntries = "raft: entries compared"
	watchedVotes   = "raft: votes checked after a restart"
)

func (w *raftWatch) voter(s *Server, group uint32) *voter {
	if w.voters[s] == nil {
		w.voters[s] = make(map[uint32]*voter)
	}
	if w.voters[s][group] == nil {
		w.voters[s][group] = &voter{cast: make(map[vote]bool)}
	}
	return w.voters[s][group]
}

func (w *raftWatch) synced(s *Server, file string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, v := range w.voters[s] {
		if v.file == file {
			v.synced, v.file = v.unsynced, ""
		}
	}
}

func (w *raftWatch) replaced(s *Server) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.voters, s)
}

func (w *raftWatch) ended(s *Server, files *faultfs.FS) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, v := range w.voters[s] {
		v.file = "" // a vote that was not synced may be lost, so a later sync says nothing about it
	}
	if len(w.voters[s]) == 0 || s.rotten.Load() {
		return
	}
	logs, err := raftlog.OpenReadOnly(files, datadir.JournalPath(s.Config.Data))
	if err != nil {
		w.cluster.Fail(fmt.Errorf("read the journal of %s: %w", s, err))
		return
	}
	defer logs.Close()
	for group, v := range w.voters[s] {
		stable := logs.Log(group).(interface {
			Get(key []byte) ([]byte, error)
			GetUint64(key []byte) (uint64, error)
		})
		term, _ := stable.GetUint64([]byte(voteTerm))     // 0 without a vote
		candidate, _ := stable.Get([]byte(voteCandidate)) // nil without a vote
		found := vote{term, string(candidate)}
		if found.term < v.synced.term || found.candidate != "" && !v.cast[found] {
			w.cluster.Fail(fmt.Errorf("%s is left with the vote %v in group %d, which it never cast or which is older than %v", s, found, group, v.synced))
		}
		v.term = found.term
		w.cluster.Count(watchedVotes, 1)
	}
}
