// Package message encodes the messages of hashicorp/raft between nodes.
//
// A message names its sender nowhere: both ends of a connection know each other's node id,
// which is a Raft server's id and its address. Raft's deprecated fields (Leader, Candidate,
// Peers) are left out, and so is an entry's AppendedAt, which is the leader's clock.
//
// docs/internals/formats/transport.md specifies the format, and testdata has golden files. The
// decoder invariants of package wire apply.
package message

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/transport/wire"
)

// Kinds of requests. Their frames have the Raft group as their channel, that of Heartbeats
// has none.
const (
	KindAppendEntries = wire.FirstRaw + iota
	KindHeartbeats
	KindVote
	KindPreVote
	KindTimeoutNow
)

// fields encodes or decodes one message. from is the sender's node id.
type fields struct {
	wire.Fields
	from []byte

	shares bool     // the data of large entries is not copied to B
	parts  [][]byte // bytes that precede B, if shares is set
}

// Append appends a message to b: a pointer to a request or response struct of Raft, to
// Heartbeats, or to Confirmations.
func Append(b []byte, message any) ([]byte, error) {
	f := fields{B: b}
	f.message(message)
	return f.B, f.Err
}

// sharedBytes is the size from which Parts does not copy the data of an entry.
const sharedBytes = 16 << 10

// Parts returns the encoding of a request in parts, which share memory with its entries.
func Parts(r *raft.AppendEntriesRequest) [][]byte {
	f := fields{shares: true}
	f.appendEntries(r)
	return append(f.parts, f.B)
}

// Decode sets the fields of message, a pointer to a struct of the type that Append was
// given, from b. Byte slices in it are parts of b. from is the node id of the sender.
func Decode(b, from []byte, message any) error {
	f := fields{B: b, Reading: true, from: from}
	f.message(message)
	if f.Err != nil {
		return fmt.Errorf("decode %T: %w", message, f.Err)
	}
	return nil
}

func (f *fields) message(message any) {
	switch m := message.(type) {
	case *raft.AppendEntriesRequest:
		f.appendEntries(m)
	case *raft.AppendEntriesResponse:
		f.appended(m)
	case *Heartbeats:
		f.heartbeats(m)
	case *Confirmations:
		f.Bytes((*[]byte)(m))
	case *raft.RequestVoteRequest:
		f.vote(m)
	case *raft.RequestVoteResponse:
		f.voted(m)
	case *raft.RequestPreVoteRequest:
		f.preVote(m)
	case *raft.RequestPreVoteResponse:
		f.preVoted(m)
	case *raft.TimeoutNowRequest:
		f.header(&m.RPCHeader)
	case *raft.TimeoutNowResponse:
		f.header(&m.RPCHeader)
	case *raft.InstallSnapshotRequest:
		f.snapshot(m)
	case *raft.InstallSnapshotResponse:
		f.installed(m)
	default:
		f.Err = fmt.Errorf("no format for %T", message)
	}
}

func (f *fields) header(h *raft.RPCHeader) {
	version := byte(h.ProtocolVersion)
	f.Byte(&version)
	if f.Reading {
		*h = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersion(version), ID: f.from, Addr: f.from}
	}
}

// smallestEntry is the size of an entry without data: type, index, term, and two lengths.
const smallestEntry = 5

func (f *fields) appendEntries(r *raft.AppendEntriesRequest) {
	f.header(&r.RPCHeader)
	f.Uint(&r.Term)
	f.Uint(&r.PrevLogEntry)
	f.Uint(&r.PrevLogTerm)
	f.Uint(&r.LeaderCommitIndex)
	f.entries(&r.Entries)
}

func (f *fields) entries(list *[]*raft.Log) {
	n := f.Count(len(*list), smallestEntry)
	if f.Reading {
		*list = makeEntries(n)
	}
	for _, entry := range *list {
		f.entry(entry)
	}
}

// makeEntries allocates twice, for any number of entries.
func makeEntries(n int) []*raft.Log {
	if n == 0 {
		return nil
	}
	entries, list := make([]raft.Log, n), make([]*raft.Log, n)
	for i := range entries {
		list[i] = &entries[i]
	}
	return list
}

func (f *fields) entry(l *raft.Log) {
	kind := byte(l.Type)
	f.Byte(&kind)
	if f.Reading {
		l.Type = raft.LogType(kind)
	}
	f.Uint(&l.Index)
	f.Uint(&l.Term)
	if size := uint64(len(l.Data)); f.shares && size >= sharedBytes {
		f.Uint(&size)
		f.parts, f.B = append(f.parts, f.B, l.Data), nil
	} else {
		f.Bytes(&l.Data)
	}
	f.Bytes(&l.Extensions)
}

func (f *fields) appended(r *raft.AppendEntriesResponse) {
	f.header(&r.RPCHeader)
	f.Bits(&r.Success, &r.NoRetryBackoff)
	f.Uint(&r.Term)
	f.Uint(&r.LastLog)
}

// MaxHeartbeats is how many groups' heartbeats share a message. They fit into a frame,
// whatever their numbers and terms are.
const MaxHeartbeats = 4096

// Heartbeats are the heartbeats of several groups to one node.
type Heartbeats []GroupTerm

// GroupTerm says that the sender leads a group in a term.
type GroupTerm struct {
	Group uint32
	Term  uint64
}

// Confirmations answer Heartbeats: a bit for each of them, in their order, the lowest bit of
// a byte first. It is set if the group follows the sender in that term and has noted the
// heartbeat. The leader sends the others again, as requests of their own.
type Confirmations []byte

// NewConfirmations returns an answer to n heartbeats that confirms none of them.
func NewConfirmations(n int) Confirmations { return make(Confirmations, (n+7)/8) }

// Set confirms heartbeat i.
func (c Confirmations) Set(i int) { c[i/8] |= 1 << (i % 8) }

// Has reports whether heartbeat i is confirmed.
func (c Confirmations) Has(i int) bool { return i/8 < len(c) && c[i/8]&(1<<(i%8)) != 0 }

func (f *fields) heartbeats(h *Heartbeats) {
	n := f.Count(len(*h), 2)
	if n > MaxHeartbeats {
		f.Fail("count")
		return
	}
	if f.Reading {
		*h = make(Heartbeats, n)
	}
	for i := range *h {
		f.groupTerm(&(*h)[i])
	}
}

func (f *fields) groupTerm(g *GroupTerm) {
	group := uint64(g.Group)
	f.Uint(&group)
	f.Uint(&g.Term)
	if f.Reading && group > 1<<32-1 {
		f.Fail("group")
	}
	g.Group = uint32(group)
}

// IsHeartbeat reports whether r carries only the leader and its term. Raft has no explicit flag for
// heartbeats.
func IsHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.Term != 0 && len(r.Addr) > 0 && len(r.Entries) == 0 &&
		r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && r.LeaderCommitIndex == 0
}

func (f *fields) vote(r *raft.RequestVoteRequest) {
	f.header(&r.RPCHeader)
	f.Uint(&r.Term)
	f.Uint(&r.LastLogIndex)
	f.Uint(&r.LastLogTerm)
	f.Bits(&r.LeadershipTransfer)
}

func (f *fields) voted(r *raft.RequestVoteResponse) {
	f.header(&r.RPCHeader)
	f.Bits(&r.Granted)
	f.Uint(&r.Term)
}

func (f *fields) preVote(r *raft.RequestPreVoteRequest) {
	f.header(&r.RPCHeader)
	f.Uint(&r.Term)
	f.Uint(&r.LastLogIndex)
	f.Uint(&r.LastLogTerm)
}

func (f *fields) preVoted(r *raft.RequestPreVoteResponse) {
	f.header(&r.RPCHeader)
	f.Bits(&r.Granted)
	f.Uint(&r.Term)
}

func (f *fields) snapshot(r *raft.InstallSnapshotRequest) {
	f.header(&r.RPCHeader)
	version, size := byte(r.SnapshotVersion), uint64(r.Size)
	f.Byte(&version)
	f.Uint(&r.Term)
	f.Uint(&r.LastLogIndex)
	f.Uint(&r.LastLogTerm)
	f.Bytes(&r.Configuration)
	f.Uint(&r.ConfigurationIndex)
	f.Uint(&size)
	if int64(size) < 0 {
		f.Fail("size")
	}
	if f.Reading {
		r.SnapshotVersion, r.Size = raft.SnapshotVersion(version), int64(size)
	}
}

func (f *fields) installed(r *raft.InstallSnapshotResponse) {
	f.header(&r.RPCHeader)
	f.Bits(&r.Success)
	f.Uint(&r.Term)
}

const (
	recordHeader = 8
	maxRecord    = 1 << 20 // enough for the largest Raft configuration
)

func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// WriteRecord writes a length, a checksum and b. A snapshot travels in records, on a stream
// of its own.
func WriteRecord(w io.Writer, b []byte) error {
	le := binary.LittleEndian
	record := le.AppendUint32(nil, uint32(len(b)))
	record = le.AppendUint32(record, crc32.Checksum(b, castagnoli()))
	_, err := w.Write(append(record, b...))
	return err
}

// ReadRecord reads one record that WriteRecord wrote, and no byte more.
func ReadRecord(r io.Reader) ([]byte, error) {
	var header [recordHeader]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return nil, err
	}
	le := binary.LittleEndian
	n := le.Uint32(header[:])
	if n > maxRecord {
		return nil, fmt.Errorf("%w: record of %d bytes", wire.ErrMalformed, n)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, err
	}
	if crc32.Checksum(b, castagnoli()) != le.Uint32(header[4:]) {
		return nil, fmt.Errorf("%w: checksum of record", wire.ErrMalformed)
	}
	return b, nil
}
