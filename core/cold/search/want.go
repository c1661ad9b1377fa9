// Package search finds the bytes of streams in object stores by stream and position, whatever
// object has them now. Recovery and repair share it.
//
// Names, incarnations, positions and object keys are all used again in other histories, so it
// returns bytes only with a proof that they are the wanted ones. DESIGN.md has the argument.
//
// The package only reads. It takes a missing or damaged object for one that lacks the bytes; any
// other error of a store ends the call.
package search

import (
	"context"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// Stream is what a state knows of a stream. It may be a hidden or an internal one.
type Stream struct {
	// Origin can take some KiB, and is the same for all streams of a group. A page of wants may
	// carry it once.
	Origin  *Origin               `json:"origin,omitempty"`
	Group   uint32                `json:"group"`
	Name    stream.Name           `json:"name"`
	ID      uint64                `json:"id"` // the stream's incarnation
	Created int64                 `json:"created"`
	JSON    bool                  `json:"json,omitempty"`
	History *stream.OffsetHistory `json:"history,omitempty"`
	Tail    uint64                `json:"tail"`
	// Digest is the digest of the bytes up to Tail; see stream.Digest.MarshalBinary.
	Digest []byte `json:"digest,omitempty"`
}

// NewStream describes a stream of a group. info is from stream.Snapshot.Info, or from a plan.
func NewStream(origin *Origin, group uint32, info *stream.Info) Stream {
	s := Stream{
		Origin:  origin,
		Group:   group,
		Name:    info.Name,
		ID:      info.ID,
		Created: info.Created,
		JSON:    info.JSON,
		History: info.History,
		Tail:    info.Tail,
	}
	if info.Digest != nil {
		s.Digest, _ = info.Digest.MarshalBinary() // never fails
	}
	return s
}

// Want is the bytes [From, To) of a stream, which the state has in one cold object. Bytes that a
// fork inherits are wanted as those of its source. The wants of one stream must be from one state,
// must not overlap, and belong in one search.
type Want struct {
	Stream
	From   uint64        `json:"from"`
	To     uint64        `json:"to"`
	Object coldobject.ID `json:"object"` // the object in which the state has the bytes
	Offset uint64        `json:"offset"` // offset of the byte at From in the object's payload
}

// Want returns the want for the bytes [from, to), which begin at an offset of an object.
func (s Stream) Want(from, to uint64, object coldobject.ID, offset uint64) Want {
	return Want{Stream: s, From: from, To: to, Object: object, Offset: offset}
}

// Place is a store to search. It may have roots, backups and an identity, or only cold objects. If
// its List yields errors.ErrUnsupported, only the objects that a state or a checkpoint names are
// read.
type Place struct {
	Name  string // name used in reports
	Store objstore.Store
	// Own says that the cluster itself has used the store: it is its current or a former store,
	// their old versions, or a node's directory. Such a place needs no identity.
	Own bool
	// Trusted says that even a reusable key is proof in this Own place, as it is for every read.
	// Recovery sets it for the stores that the state was running on.
	Trusted bool
	// Partial says that an object may have holes, as in a cache. Without its index, its blocks are
	// used where the state has the wanted bytes.
	Partial bool
	// SameCluster says that the place is in a data directory of the cluster, or in a copy of one.
	// Such a store has no identity, and this takes its place.
	SameCluster bool
	// Replicas are the states in the data directory that has the store.
	Replicas []*Replica
	// Mixed says that the objects are from different times, as old versions are, so that its
	// checkpoints may mean others under a reusable key.
	Mixed bool
	// Namesake, if set, reports whether the caller has found that the object under a key is not the
	// one that the state means.
	Namesake func(key string) bool
	// Unproven, if set, is called when a want stays incomplete although the place has bytes at its
	// positions, for lack of a proof.
	Unproven func()
}

// Match says what a key proves of the object that a place has under it.
type Match int

// The matches.
const (
	Unrelated Match = iota // nothing
	Plausible              // the key is reusable, and nothing else speaks against the object
	Same                   // it is the object that the state means
)

// Proof says why found bytes are the wanted ones.
type Proof string

// The proofs.
const (
	// ByLineage means that a checkpoint of the same history has the bytes under the same offsets.
	ByLineage Proof = "lineage"
	// ByDigest means that the bytes lead to the stream's digest.
	ByDigest Proof = "digest"
	// ByKey means that the object is a copy of the one that the state refers to.
	ByKey Proof = "key"
)

// Found is a part of a want. It may begin or end inside a record.
type Found struct {
	From, To uint64
	Data     []byte
	Ends     []uint64 // the positions in (From, To] at which records are known to end, ascending
	Joined   bool     // the ends of appends are lost, because no copy has an index
	Proof    Proof
	Place    string // see Place.Name
	Key      string // key of the object that had the bytes
}

// ReadFunc returns the bytes [from, to) of a stream as the state has them, unflushed ones too. It
// is asked for at most MaxRead bytes, never for wanted ones, and concurrently. The error wraps
// objstore.ErrNotFound if some are lost or trimmed.
type ReadFunc func(ctx context.Context, s *Stream, from, to uint64) ([]byte, error)

// MaxRead bounds a call of a ReadFunc, in bytes.
const MaxRead = 1 << 20
