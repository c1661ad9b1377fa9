// Package state is the state machine of one subscription. It applies the rules of package wake to
// the subscription's record, links and marks, and returns the changes as one compare-and-set.
//
// It does no I/O, reads no clock and starts no goroutine: times, wake ids and random draws are
// arguments. A subscription may have thousands of links, so the caller loads only what a rule
// needs. Rules that take links need the tails of their streams.
package state

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// ErrLimit refuses a subscription or a link at a limit.
var ErrLimit = errors.New("subscription limit reached")

// Machine is the loaded part of a subscription, with the staged changes of its next commit. It
// belongs to one goroutine, which discards it after the commit or an error.
type Machine struct {
	Head    wake.Subscription
	Version uint64 // version of the head's record; 0 for a new subscription
	Links   Links
	Marks   Marks
	Tails   map[string]stream.Info // by path; zero for a stream that clients cannot read
	// ExpiredTails has the last known tails of linked streams that have expired, by Link.Stream.
	ExpiredTails map[uint64]uint64

	Requested bool   // a client asks for the links that are added
	Deferring bool   // new links are left to the worker's next request for work
	Changed   bool   // there is something to commit
	Skipped   uint64 // trimmed bytes that the staged links skip
	Losses    []Loss // expired streams that the staged links leave

	node     Node
	bookmark []byte // staged; nil for none
	missed   bool   // a rule needed a tail that was not loaded
}

// Node is what the rules depend on besides the subscription and its streams. Its methods do not
// wait.
type Node struct {
	MaxLinks int
	Memory   interface {
		// Reserve returns ErrLimit, wrapped, unless spare bytes stay free and CheckStored succeeds.
		Reserve(bytes, spare int64) error
		// CheckStored returns ErrLimit, wrapped, if the group's checkpoints can hold no more.
		CheckStored() error
	}
	// Streams reports whether readers get a snapshot in place of trimmed bytes.
	Streams interface{ ReplacesTrimmed(*stream.Info) bool }
}

// New returns the machine of a record, with nothing else loaded.
func New(head wake.Subscription, version uint64, node Node) Machine {
	return Machine{
		Head: head, Version: version, Changed: version == 0, node: node, Tails: make(map[string]stream.Info),
		ExpiredTails: make(map[uint64]uint64),
		Links:        Links{complete: version == 0, some: make(map[string]*wake.Link), Staged: make(map[string]*wake.Link)},
		Marks:        Marks{stored: make(wake.Blocks), blocks: make(wake.Blocks)},
	}
}

// Err returns an error if a rule has used a link or tail, or changed a block, that was not loaded.
// Its result could lose a wake.
func (m *Machine) Err() error {
	if m.missed || m.Links.missed || m.Version != 0 && len(m.Marks.blocks) > len(m.Marks.stored) {
		return errors.New("subscription: a rule needs state that was not loaded")
	}
	return nil
}

func (m *Machine) tail(path string) (info stream.Info, exists bool) {
	info, loaded := m.Tails[path]
	m.missed = m.missed || !loaded
	return info, info.Name != ""
}

// Set stages a new head.
func (m *Machine) Set(head wake.Subscription) { m.Head, m.Changed = head, true }

// Batch returns the staged changes as one compare-and-set. It always writes the head, whose version
// makes all changes of the subscription serial.
func (m *Machine) Batch() (stream.MetadataBatch, error) {
	head, err := m.Head.Encode()
	if err = cmp.Or(err, m.Err()); err != nil {
		return stream.MetadataBatch{}, err
	}
	batch := stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: HeadKey(m.Head.ID), Version: m.Version}},
		Sets:   []stream.MetadataSet{{Key: HeadKey(m.Head.ID), Value: head}},
	}
	for _, path := range slices.Sorted(maps.Keys(m.Links.Staged)) {
		set := stream.MetadataSet{Key: LinkKey(m.Head.ID, path)}
		if link := m.Links.Staged[path]; link != nil {
			set.Value = link.Encode()
		}
		batch.Sets = append(batch.Sets, set)
	}
	batch.Sets = append(batch.Sets, m.Marks.sets(m.Head.ID)...)
	if m.bookmark != nil {
		batch.Sets = append(batch.Sets, stream.MetadataSet{Key: BookmarkKey(m.Head.ID), Value: m.bookmark})
	}
	return batch, nil
}

// HeadPrefix begins the keys of records. Links have another prefix, so that a listing of
// subscriptions does not pass over them.
const HeadPrefix = "sub/"

// LinkPrefix begins the keys of links.
const LinkPrefix = "link/"

// HeadKey returns the key of a subscription's record.
func HeadKey(id string) string { return HeadPrefix + id }

// LinkKey returns the key of a link, or for an empty path the prefix of the subscription's links.
func LinkKey(id, path string) string { return LinkPrefix + id + "/" + path }

// finishedPrefix begins the keys of blocks of marks, and of bookmarks.
const finishedPrefix = "finished/"

// BlocksKey returns the prefix of a subscription's blocks of marks, and of its bookmark.
func BlocksKey(id string) string { return finishedPrefix + id + "/" }

// BookmarkKey returns the key of a subscription's bookmark.
func BookmarkKey(id string) string { return BlocksKey(id) + "bookmark" }

// IsBookmarkKey reports whether a key is that of some subscription's bookmark.
func IsBookmarkKey(key string) bool {
	id, _, _ := strings.Cut(strings.TrimPrefix(key, finishedPrefix), "/")
	return key == BookmarkKey(id)
}

// BlockKey returns the key of a block of marks.
func BlockKey(id string, number uint64) string { return BlocksKey(id) + strconv.FormatUint(number, 16) }
