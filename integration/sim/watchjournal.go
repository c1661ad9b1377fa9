package sim

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/hashicorp/raft"

	"ursula/core/node/datadir"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/vfs/faultfs"
)

// storedGroup is what one disk holds for one group. It outlives processes and dropped replicas.
type storedGroup struct {
	written, synced ballot
	file            string        // the segment that holds written, until it is synced
	cast            map[vote]bool // all that were written
	configurations  []configuration

	sent, sentBefore uint64 // the highest term in a message of any process, and of the earlier ones
}

// ballot is Raft's persistent state other than its log.
type ballot struct {
	term uint64
	vote vote
}

type vote struct {
	term      uint64
	candidate string
}

// configuration is an entry that a node has written, and has not overwritten since. The write may
// have failed.
type configuration struct {
	index   uint64
	members string
}

func describeMembers(voters, learners []string) string {
	return fmt.Sprint("the voters ", voters, " and learners ", learners)
}

func (m *machine) stored(group uint32) *storedGroup {
	return getOrAdd(&m.groups, group, func() *storedGroup { return &storedGroup{cast: make(map[vote]bool)} })
}

// See docs/internals/formats/journal.md.
const (
	frameMagic                           = "URJF"
	frameHeader, recordHeader            = 32, 16
	kindEntry, kindStable                = 1, 5
	entryType, entryHeader               = 24, 32
	currentTerm, voteTerm, voteCandidate = "CurrentTerm", "LastVoteTerm", "LastVoteCand"
)

// wrote checks a frame that a node is about to write to its journal.
func (w *watch) wrote(s *Server, file string, frame []byte) {
	if len(frame) < frameHeader || string(frame[:len(frameMagic)]) != frameMagic {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	le, m, voted := binary.LittleEndian, w.machine(s), make(map[uint32]*storedGroup)
	header := [frameHeader]byte(frame)
	if m.frames[header] { // a recovery writes the last frame of each segment again, in place
		return
	}
	m.frames[header] = true
	for rest := frame[frameHeader:][:le.Uint32(frame[24:])]; len(rest) > 0; {
		length, group, kind := int(le.Uint32(rest[4:])), le.Uint32(rest[8:]), rest[12]
		payload := rest[recordHeader:][:length]
		rest = rest[(recordHeader+length+7)&^7:]
		switch g := m.stored(group); kind {
		case kindEntry:
			w.wroteEntry(m, group, payload)
		case kindStable:
			end := 2 + le.Uint16(payload)
			switch key, value := string(payload[2:end]), payload[end:]; key {
			case currentTerm:
				g.written.term, g.file = binary.BigEndian.Uint64(value), file
				if g.written.term < g.synced.term {
					w.failf("%s stores term %d of group %d after term %d", s, g.written.term, group, g.synced.term)
				}
			case voteTerm:
				g.written.vote.term = binary.BigEndian.Uint64(value)
			case voteCandidate:
				g.written.vote.candidate, g.file, voted[group] = string(value), file, g
			}
		}
	}
	for group, g := range voted { // the term of a vote may follow its candidate
		v := g.written.vote
		g.cast[v] = true
		if g.synced.vote.term == v.term && g.synced.vote != v {
			w.failf("%s votes twice in group %d: %v and %v", s, group, g.synced.vote, v)
		}
	}
}

// wroteEntry checks that entries with the same index and term are equal on all nodes.
func (w *watch) wroteEntry(m *machine, group uint32, entry []byte) {
	le, g, h := binary.LittleEndian, m.stored(group), w.group(m, group)
	id, sum := entryID{le.Uint64(entry), le.Uint64(entry[8:])}, crc32.ChecksumIEEE(entry[entryType:])
	if before, known := h.entries[id]; !known {
		w.cluster.Count(watchedEntries, 1)
	} else if before != sum {
		w.failf("%s stores a second entry %+v in group %d", m.server, id, group)
	}
	h.entries[id] = sum
	g.configurations = slices.DeleteFunc(g.configurations, func(c configuration) bool { return c.index >= id.index })
	if raft.LogType(entry[entryType]) != raft.LogConfiguration {
		return
	}
	ids := make(map[raft.ServerSuffrage][]string)
	for _, s := range raft.DecodeConfiguration(entry[entryHeader+le.Uint32(entry[28:]):]).Servers {
		ids[s.Suffrage] = append(ids[s.Suffrage], string(s.ID))
	}
	g.configurations = append(g.configurations, configuration{id.index, describeMembers(ids[raft.Voter], ids[raft.Nonvoter])})
	if _, known := h.committed[id.index]; !known {
		h.members[id.index] = ""
	}
}

func (w *watch) synced(s *Server, file string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, g := range w.machine(s).groups {
		if g.file == file {
			g.synced, g.file = g.written, ""
		}
	}
}

// checkDisk checks what the next process will find. Its term is not below one that was synced or
// sent. Its vote is one that it has cast, and not older than the last synced one.
func (w *watch) checkDisk(m *machine, disk *faultfs.FS) {
	s := m.server
	if len(m.groups) == 0 {
		return
	}
	if s.corrupted.Load() { // it may be unreadable
		for _, g := range m.groups {
			g.written, g.file = g.synced, ""
		}
		return
	}
	logs, err := raftlog.OpenReadOnly(disk, datadir.JournalPath(s.Config.Data))
	if err != nil {
		w.failf("read the journal of %s: %w", s, err)
		return
	}
	defer logs.Close()
	for group, g := range m.groups {
		stable := logs.Log(group).(raft.StableStore)
		var found ballot
		found.term, _ = stable.GetUint64([]byte(currentTerm)) // each is zero if it is missing
		found.vote.term, _ = stable.GetUint64([]byte(voteTerm))
		candidate, _ := stable.Get([]byte(voteCandidate))
		found.vote.candidate = string(candidate)
		if found.term < max(g.synced.term, g.sent) {
			w.failf("%s is left with term %d in group %d, after it has synced term %d and sent term %d", s, found.term, group, g.synced.term, g.sent)
		}
		// A disk may come with a vote.
		if v := found.vote; v.term < g.synced.vote.term || len(g.cast) > 0 && v.term >= firstTerm(g.cast) && !g.cast[v] {
			w.failf("%s is left with the vote %v in group %d, which it never cast or which is older than %v", s, v, group, g.synced.vote)
		}
		// What was not synced may be lost, so a later sync says nothing about it.
		g.written, g.file, g.sentBefore = found, "", g.sent
		w.cluster.Count(watchedVotes, 1)
	}
}

func firstTerm(votes map[vote]bool) uint64 {
	first := ^uint64(0)
	for v := range votes {
		first = min(first, v.term)
	}
	return first
}
