package manifest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream/slot"
)

// MaxRoot bounds an encoded root, in bytes.
const MaxRoot = 16 << 20

// Root describes one checkpoint of a group. A Writer fills in Store, Epoch, Group, Term and Nonce.
type Root struct {
	Store string `json:"store"`
	Epoch uint64 `json:"epoch"`
	Group uint32 `json:"group"`
	Term  uint64 `json:"term"` // Raft term of the leader that wrote the root
	// Nonce is random. It lets a writer recognize its own root after a lost response.
	Nonce string `json:"nonce"`
	// Applied is the log index of the checkpoint; 0 if there is none in this StoreIdentity.Epoch.
	Applied uint64 `json:"applied"`
	// Cut is the time of the checkpoint's last successful command, in Unix milliseconds.
	Cut      int64   `json:"cut"`
	State    []byte  `json:"state"`    // the group's state other than its streams
	Metadata uint64  `json:"metadata"` // number of the metadata object; 0 for none
	Tables   []Table `json:"tables"`   // a full table, then delta tables, oldest first
	// Full is when the first table was written, in Unix milliseconds; 0 if unknown.
	Full    int64 `json:"full,omitempty"`
	Streams int   `json:"streams"` // number of streams; informational

	// Share holds the group's slots at the checkpoint; see StoreIdentity.ShareOf.
	Share *slot.Share `json:"share,omitempty"`

	// Lineage is the group's lineage at the time when the root was written. It may therefore extend
	// to a later log index than the checkpoint (Applied). A Writer fills it in. Older releases that
	// do not know this field ignore it, and drop it when they claim the root.
	Lineage Lineage `json:"lineage,omitempty"`
	// Stopped is true if a leader wrote this root during a clean shutdown, and knew of no newer
	// leader. The group's next leader clears the field when it claims the root. If it is true in
	// all roots, a restore knows that the cluster has stopped, and need not watch the Heartbeat
	// document to find out.
	Stopped bool `json:"stopped,omitempty"`
	// Waiting is the time, in Unix milliseconds, since which each leader has found garbage and
	// none has lasted until its deletion; otherwise 0. It serves only a warning. Older releases
	// drop it.
	Waiting int64 `json:"waiting,omitempty"`
	// Earlier is set from the time that a restore claims the root until the group writes its next
	// checkpoint. During that time the root's tables still hold the old cluster's checkpoint, but
	// the claim has overwritten Epoch, Term, Applied and Lineage. Earlier keeps their old values,
	// so that the checkpoint can still be compared with the old cluster's data directories.
	Earlier *Checkpoint `json:"earlier,omitempty"`
}

// Checkpoint holds the fields of a Root that identify the log position of its checkpoint.
type Checkpoint struct {
	Epoch   uint64  `json:"epoch"`
	Term    uint64  `json:"term"`
	Applied uint64  `json:"applied"`
	Lineage Lineage `json:"lineage,omitempty"`
}

// AsCheckpointed returns the root with the epoch, term, log index and lineage that it had when its
// checkpoint was written. These differ from the root's own fields only after a restore has claimed
// the root (see Root.Earlier).
func (r *Root) AsCheckpointed() *Root {
	if r.Earlier == nil {
		return r
	}
	was := *r
	was.Epoch, was.Term, was.Applied, was.Lineage, was.Earlier = r.Earlier.Epoch, r.Earlier.Term, r.Earlier.Applied, r.Earlier.Lineage, nil
	return &was
}

// RootKey returns the key of a group's root.
func RootKey(group uint32) string { return coldobject.Prefix(group) + "root.json" }

// ParseRootKey returns the group of a root's key. ok is false for any other key.
func ParseRootKey(key string) (group uint32, ok bool) {
	number, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimPrefix(key, "g"), "/root.json"), 10, 32)
	return uint32(number), err == nil && RootKey(uint32(number)) == key
}

// ReadRoot returns a group's current root. The error wraps objstore.ErrNotFound if there is none,
// and ErrDamaged if it fails validation.
func ReadRoot(ctx context.Context, b objstore.Conditional, group uint32) (*Root, error) {
	r, _, err := readRoot(ctx, b, group)
	return r, err
}

func readRoot(ctx context.Context, b objstore.Conditional, group uint32) (*Root, objstore.Version, error) {
	r := new(Root)
	version, err := readDocument(ctx, b, RootKey(group), MaxRoot, r)
	if err != nil {
		return nil, "", err
	}
	if r.Group != group {
		return nil, "", fmt.Errorf("%w: %s is the root of group %d", ErrDamaged, RootKey(group), r.Group)
	}
	return r, version, nil
}

func (r *Root) encode() ([]byte, error) {
	data, err := seal(r)
	if err == nil && len(data) > MaxRoot {
		err = fmt.Errorf("it has %d bytes, and %d are allowed", len(data), MaxRoot)
	}
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", RootKey(r.Group), err)
	}
	return data, nil
}

// Keys returns the keys of the objects that hold the root's tables and metadata entries.
func (r *Root) Keys() (keys []string) {
	var last uint64
	for _, t := range r.Tables {
		for _, b := range t.Blocks {
			if b.Object != last {
				last = b.Object
				keys = append(keys, coldobject.ID{Group: r.Group, Object: last}.Key())
			}
		}
	}
	if r.Metadata != 0 {
		keys = append(keys, coldobject.ID{Group: r.Group, Object: r.Metadata}.PrivateKey())
	}
	return keys
}

// Writer replaces the root of one group during one leadership. It is not safe for concurrent use.
type Writer struct {
	objects objstore.Conditional
	store   StoreIdentity
	group   uint32
	term    uint64
	stopped error          // if not nil, Write fails with this error
	lineage func() Lineage // returns the group's current lineage; nil unless WithLineage was called

	stored    Root // the root last seen in the object store
	version   objstore.Version
	replaced  string
	garbageAt int64 // see HasGarbage
}

// NewWriter returns a Writer for a group's root, in the object store that has the given identity.
// Call Writer.Claim before the first Write.
func NewWriter(b objstore.Conditional, store StoreIdentity, group uint32) *Writer {
	return &Writer{objects: b, store: store, group: group, stopped: errors.New("the root was not claimed")}
}

// WithLineage sets the function that returns the group's current lineage. Call it before Claim. It
// has two effects:
//   - The writer records the lineage in each root.
//   - The writer fails with ErrBehind instead of replacing a root, if the leader that wrote that
//     root had applied log entries which the current lineage lacks, as after a disk rollback.
func (w *Writer) WithLineage(current func() Lineage) *Writer {
	w.lineage = current
	return w
}

// HasGarbage makes Claim keep Root.Waiting, or set it to now. Otherwise Claim clears it.
func (w *Writer) HasGarbage(now time.Time) { w.garbageAt = now.UnixMilli() }

// Replaced identifies the leader that wrote the previous root, which Claim has overwritten. It
// returns the ID of that leader's span in the lineage, or "" if the previous root had no lineage.
//
// Pass the ID to Lineage.Pin as its replacedID argument. That span was pinned only so that the
// previous root could be checked against it (see Span.Pinned), so Pin now unpins it.
func (w *Writer) Replaced() string { return w.replaced }

// Claim fences the leaders of earlier terms: it rewrites the root with the given term and otherwise
// the same content. It returns the new root. If there is no root, Claim creates one without tables,
// so that a former leader cannot create one afterwards.
//
// Errors that wrap ErrFenced, ErrForeign or ErrBehind are permanent. After an error of the object
// store, Claim can be retried.
func (w *Writer) Claim(ctx context.Context, term uint64) (Root, error) {
	w.term = term
	w.stopped = w.reload(ctx)
	if w.stopped != nil {
		return Root{}, w.stopped
	}
	w.replaced = w.stored.Lineage.Head().ID
	w.stopped = w.replace(ctx, func() Root {
		claimed := w.stored
		claimed.Stopped = false
		claimed.Waiting = min(cmp.Or(claimed.Waiting, w.garbageAt), w.garbageAt)
		return claimed
	})
	return w.stored, w.stopped
}

// Write replaces the root. ErrFenced, ErrForeign and ErrBehind mean that this writer may not
// replace it. After any other error the outcome is unknown: the new root may already be stored, or
// may appear at any time until the next successful Write. In that case the caller must keep the
// objects of both the old and the new root.
//
// Write also fails if the store has gone back to an earlier checkpoint, which the caller may have
// to save, or to none. A new Writer can claim that root.
func (w *Writer) Write(ctx context.Context, r Root) error {
	if w.stopped != nil {
		return w.stopped
	}
	err := w.replace(ctx, func() Root { return r })
	if errors.Is(err, ErrFenced) || errors.Is(err, ErrForeign) {
		w.stopped = err
	}
	return err
}

// Check reads the root, and returns nil if this writer may still replace it. Its errors are those
// of Claim.
func (w *Writer) Check(ctx context.Context) error { return w.reload(ctx) }

// replace writes a new root with a conditional write, and retries after conflicts. It calls the
// content function before each attempt, to get the root to write.
func (w *Writer) replace(ctx context.Context, content func() Root) error {
	var r Root
	next := replacement{
		nonce:  rand.Text(),
		put:    func(data []byte) error { return w.put(ctx, &r, data) },
		reload: func() (string, error) { err := w.reload(ctx); return w.stored.Nonce, err },
	}
	next.encode = func() ([]byte, error) {
		r = content()
		r.Store, r.Epoch, r.Group, r.Term, r.Nonce = w.store.Store, w.store.Epoch, w.group, w.term, next.nonce
		if w.lineage != nil {
			r.Lineage = w.lineage()
		}
		return w.encode(&r)
	}
	return next.run()
}

func (w *Writer) encode(r *Root) ([]byte, error) {
	if r.Applied < w.stored.Applied {
		return nil, fmt.Errorf("%w: %s is of log index %d, and this node has %d", ErrBehind, RootKey(w.group), w.stored.Applied, r.Applied)
	}
	return r.encode()
}

func (w *Writer) put(ctx context.Context, r *Root, data []byte) error {
	invariants.Check(r.Epoch > w.stored.Epoch || r.Epoch == w.stored.Epoch && r.Term >= w.stored.Term,
		"a root never replaces one of a later epoch or term")
	version, err := putNext(ctx, w.objects, RootKey(w.group), w.version, data)
	if err == nil {
		w.stored, w.version = *r, version
	}
	return err
}

// reload reads the stored root, and returns an error if this writer may not replace it.
func (w *Writer) reload(ctx context.Context) error {
	r, version, err := readRoot(ctx, w.objects, w.group)
	switch {
	case errors.Is(err, objstore.ErrNotFound) && w.stopped == nil && w.stored.Applied > 0:
		return fmt.Errorf("%s is gone: the store may be an older copy", RootKey(w.group))
	case errors.Is(err, objstore.ErrNotFound):
		w.stored, w.version = Root{}, ""
		return nil
	case errors.Is(err, ErrDamaged):
		return fmt.Errorf("%w; delete this object, and the leader of the group writes another one", err)
	case err != nil:
		return err
	}
	if err := w.store.mayReplace(RootKey(w.group), w.term, r.Store, r.Epoch, r.Term); err != nil {
		return err
	}
	if r.Epoch < w.store.Epoch {
		if r.Applied != 0 {
			r.Earlier = &Checkpoint{Epoch: r.Epoch, Term: r.Term, Applied: r.Applied, Lineage: r.Lineage}
		}
		// Both fields describe the earlier epoch's Raft log, so they mean nothing in this epoch.
		r.Applied, r.Lineage = 0, nil
	} else if w.lineage != nil {
		if err := w.lineage().CheckRoot(r); err != nil {
			return err
		}
	}
	if w.stopped == nil && r.Applied < w.stored.Applied {
		return fmt.Errorf("%s went back from log index %d to %d: the store may be an older copy", RootKey(w.group), w.stored.Applied, r.Applied)
	}
	w.stored, w.version = *r, version
	return nil
}
