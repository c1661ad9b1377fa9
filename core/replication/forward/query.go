package forward

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"time"

	"ursula/core/store"
	"ursula/core/stream"
)

// Query asks a node that has a replica of a group about one of the group's streams.
type Query struct {
	Name stream.Name
	// Max is the number of bytes for which the query requests a read plan, the list of their
	// locations. The bytes start at From, or at the stream's tail if Now is set. If Max is 0, the
	// query requests only the stream's metadata.
	Max  uint64
	From stream.Offset
	Now  bool
	// ID selects an incarnation (one lifetime of the stream's name), even if the stream has since
	// been deleted or its name reused. 0 selects the current incarnation.
	//
	// If Renew is set, the query renews the TTL of the incarnation that ID selects. Set Renew when
	// a client reads the stream itself. Do not set it when the query only fetches bytes that a fork
	// inherits from the stream.
	ID    uint64
	Renew bool
	// RecordEnd changes the query to a lookup: at which position does the record that contains the
	// byte at From end? The response has that position in Plan.From.
	RecordEnd bool
	// Cold requests a read plan that lists only locations in cold objects, and carries no stream
	// data. The plan ends before the first unflushed byte. There is one exception. If From is near
	// the tail, the plan ends earlier: before the first byte that is in memory, even a flushed one.
	// The answering node serves those few bytes faster than the object store does.
	Cold bool
	// Seek turns the query into a lookup. The query then passes its argument in Max, and gets the
	// result in Plan.From:
	//   - SeekRecord takes a record number, and returns the byte position of that record.
	//   - SeekPosition takes a byte position, and returns the number of records before it.
	Seek SeekBy
	// If Records is set, the read plan also lists the record ends. It does so only for the bytes
	// that are in memory.
	Records bool
	// If Touched is set, the response includes the time of the stream's last write or TTL renewal
	// (Info.Touched). The field has an effect only if Max and ID are 0.
	Touched bool
	// Since lets readers that were woken by the same change share one response. If the asking node
	// has already sent an identical query after the time Since, it may reuse the response to that
	// one (see store.ReadRequest). The zero value disables the reuse. Since is not sent to the
	// answering node.
	Since time.Time
}

// SeekBy selects the kind of lookup that a Query makes.
type SeekBy uint8

// Values of Query.Seek.
const (
	SeekNothing SeekBy = iota
	SeekRecord
	SeekPosition
)

// List asks for streams or metadata entries of a group.
type List struct {
	Group  uint32      `json:"group"`
	Prefix string      `json:"prefix"` // prefix of the stream names or metadata keys
	First  stream.Name `json:"first"`  // the smallest name to list, for pagination
	// Limit is the most streams to list, or 0 for the maximum.
	Limit    int  `json:"limit,omitempty"`
	Metadata bool `json:"metadata,omitempty"`
	// Home is hashed to find the group of the metadata entries. See slot.Home.
	Home   string `json:"home,omitempty"`
	Bucket string `json:"bucket,omitempty"` // if set, only this bucket's usage is returned

	// Leftovers and ForksOf select two special listings that are used while a bucket is being
	// deleted. Set one of these fields to the bucket's name.
	//   - Leftovers lists the bucket's expired and soft-deleted streams, which still exist but are
	//     hidden from clients (stream.Snapshot.Leftovers).
	//   - ForksOf lists the forks in other buckets whose source is in this bucket
	//     (stream.Snapshot.ForeignForks).
	Leftovers string `json:"leftovers,omitempty"`
	ForksOf   string `json:"forks_of,omitempty"`

	// After asks for the streams that have changed after this Listed.Stamp, which may be 0
	// (stream.Machine.ListChanged).
	After *uint64 `json:"changed_after,omitempty"`
	// Names asks for Listed.Heads in place of a listing.
	Names []stream.Name `json:"names,omitempty"`
	// Keys asks for these metadata entries, whatever the Prefix.
	Keys []string `json:"keys,omitempty"`
	// MetadataAfter asks for the metadata entries that have changed after this
	// Listed.MetadataStamp.
	MetadataAfter stream.MetadataStamp `json:"metadata_after,omitzero"`
	// Count asks for Listed.Count in place of the metadata entries.
	Count bool `json:"count,omitempty"`
	// AfterKey and MaxEntries select a page of the metadata entries; 0 means all.
	AfterKey   string `json:"after_key,omitempty"`
	MaxEntries int    `json:"max_entries,omitempty"`

	// Charged asks for the selected streams, with what they add to their bucket's usage
	// (stream.Machine.ListCharged).
	Charged stream.Selection `json:"charged,omitempty"`
	// Sources asks for Listed.Forks: the forks of these streams whose own names have the Prefix.
	Sources map[stream.Name]Source `json:"sources,omitempty"`
}

// Source is a stream whose forks a List asks for.
type Source struct {
	ID    uint64 `json:"id"`    // the stream's incarnation
	Limit int    `json:"limit"` // most forks to name
}

// Listed is an answer to List.
type Listed struct {
	Streams  []stream.Info `json:"streams,omitempty"`
	Metadata []Entry       `json:"metadata,omitempty"`
	Children []uint32      `json:"given,omitempty"` // groups that were split off from this one

	Usage *stream.BucketUsage `json:"usage,omitempty"`
	Heads []Head              `json:"heads,omitempty"` // one for each of List.Names

	// Stamp is the group's stream.Machine.Stamp before its streams were listed. It is 0 if the log
	// is not durable.
	Stamp uint64 `json:"stamp,omitempty"`
	// Next is the name at which a listing with List.After goes on. It may be set although there are
	// few streams.
	Next stream.Name `json:"next,omitempty"`

	// MetadataStamp is the group's stream.Machine.MetadataStamp when its metadata was listed.
	MetadataStamp stream.MetadataStamp `json:"metadata_stamp,omitzero"`
	// Partial confirms List.MetadataAfter: Metadata has only the changed entries, and a deleted one
	// has version 0.
	Partial bool `json:"partial,omitempty"`
	// Count is the number of metadata entries that have the prefix.
	Count *int `json:"count,omitempty"`

	// Charged confirms List.Charged or List.Sources. Release 0.10 refuses an answer without it.
	Charged bool `json:"charged,omitempty"`
	// Forks has the first names of the forks of each of List.Sources.
	Forks map[stream.Name][]stream.Name `json:"forks,omitempty"`
}

// Head is the state of a stream that was asked for by name.
type Head struct {
	// Info has no attributes. It is zero if clients cannot read the stream.
	Info stream.Info `json:"info,omitzero"`
	// Unsettled means that only a Query can tell: the stream is in another group, cannot be read,
	// or must be expired first.
	Unsettled bool `json:"unsettled,omitempty"`
}

// Entry is a metadata entry of a group's state.
type Entry struct {
	Key     string `json:"key"`
	Value   []byte `json:"value"`
	Version uint64 `json:"version"`
}

// queryBytes is the size of an encoded query without its name.
const queryBytes = groupBytes + 1 + 4*8

const (
	queryNow = 1 << iota
	queryRenew
	queryRecordEnd
	queryCold
	querySeek // two bits
	_
	queryRecords
	queryTouched
)

func (q *Query) encode(group uint32) []byte {
	b := make([]byte, queryBytes, queryBytes+len(q.Name))
	binary.LittleEndian.PutUint32(b, group)
	b[4] = bit(q.Now, queryNow) | bit(q.Renew, queryRenew) | bit(q.RecordEnd, queryRecordEnd) | bit(q.Cold, queryCold) | byte(q.Seek)*querySeek |
		bit(q.Records, queryRecords) | bit(q.Touched, queryTouched)
	for i, v := range [...]uint64{q.Max, q.From.Position, q.From.Incarnation, q.ID} {
		binary.LittleEndian.PutUint64(b[5+8*i:], v)
	}
	return append(b, q.Name...)
}

// size estimates the number of data bytes in the response.
func (q *Query) size() uint64 {
	if q.Cold || q.RecordEnd || q.Seek != SeekNothing {
		return 0
	}
	return min(q.Max, store.PieceBytes)
}

func bit(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

func decodeQuery(b []byte) (q groupQuery, err error) {
	q.group, q.trace, b, err = cutGroup(b)
	if err != nil || len(b) < queryBytes-groupBytes {
		return q, errWire
	}
	number := func(i int) uint64 { return binary.LittleEndian.Uint64(b[1+8*i:]) }
	q.Query = Query{
		Name:      stream.Name(b[queryBytes-groupBytes:]),
		Max:       number(0),
		From:      stream.Offset{Position: number(1), Incarnation: number(2)},
		ID:        number(3),
		Now:       b[0]&queryNow != 0,
		Renew:     b[0]&queryRenew != 0,
		RecordEnd: b[0]&queryRecordEnd != 0,
		Cold:      b[0]&queryCold != 0,
		Seek:      SeekBy(b[0] / querySeek % 4),
		Records:   b[0]&queryRecords != 0,
		Touched:   b[0]&queryTouched != 0,
	}
	return q, nil
}

// listBytes is the size that is assumed for the response to a list request, when deciding whether a
// batch of such requests is full (see planBytes). The size of the request is added, because the
// response repeats its names and keys.
const listBytes = 64 << 10

// List answers rpc.List, which carries one or more list requests. The requests run concurrently,
// and share one response. As in Server.Plan, a slow request delays the answers to the others by
// sharedCallTimeout at most.
func (s *Server) List(ctx context.Context, payload []byte) ([]byte, error) {
	parts, err := cutParts(payload)
	if err != nil || len(parts) == 0 || len(parts) > maxQueries {
		return nil, errWire
	}
	lists := make([]List, len(parts))
	for i, part := range parts {
		if json.Unmarshal(part, &lists[i]) != nil {
			return nil, errWire
		}
	}
	return answerAll(ctx, len(lists), func(ctx context.Context, i int) []byte { return s.list(ctx, &lists[i]) }), nil
}

func (s *Server) list(ctx context.Context, l *List) []byte {
	err := s.has(l.Group)
	if err != nil {
		return encodeOutcome(&stream.Result{}, err)
	}
	var encoded []byte
	listed, err := s.node.ListHere(ctx, l)
	if err == nil {
		encoded, err = json.Marshal(&listed)
	}
	if err != nil {
		return encodeOutcome(&stream.Result{}, err)
	}
	return append([]byte{statusAnswer}, encoded...)
}

// Leader answers rpc.Leader with the id of the group's leader, as far as this node knows. During an
// election it waits for the result, but at most half of leaderTimeout, so that the response arrives
// before the caller gives up.
func (s *Server) Leader(ctx context.Context, payload []byte) ([]byte, error) {
	if len(payload) != 4 {
		return nil, errWire
	}
	g := s.node.Local(binary.LittleEndian.Uint32(payload))
	if g == nil {
		return nil, nil
	}
	leader, changed := g.Leader()
	if leader == "" {
		ctx, cancel := context.WithTimeout(ctx, leaderTimeout/2)
		defer cancel()
		select {
		case <-changed:
			leader, _ = g.Leader()
		case <-ctx.Done():
		}
	}
	return []byte(leader), nil
}
