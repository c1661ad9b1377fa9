package archive

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	"ursula/core/base/feature"
	"ursula/core/base/formats"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// StaleAfter is the age above which a group's status in the heartbeat is stale.
const StaleAfter = time.Minute

// Errors for reads that only a node can answer.
var (
	errStale  = store.Unavailable("no node has confirmed the streams of the bucket for a minute")
	errNotYet = store.Unavailable("the bucket does not have this yet")
	// A restored stream keeps its ID, but may have other bytes at the positions that the restore
	// has lost.
	errRestored = store.Unavailable("the cluster was restored during the read")
)

// confirmed is a group's status as its leader reported it in a heartbeat, with a root that is at
// least as new.
type confirmed struct {
	*heartbeat
	group  uint32
	status manifest.GroupStatus
	age    time.Duration
	root   *manifest.Root
}

func (c *confirmed) stale() bool { return c.age > StaleAfter }

// confirm returns the status and root of the group that owns a slot.
func (r *Reader) confirm(ctx context.Context, h *heartbeat, slot uint32) (c confirmed, err error) {
	var ok bool
	c.group, ok = h.Owner(&r.store, slot)
	if !ok {
		return c, errStale
	}
	c.heartbeat, c.status = h, h.Groups[c.group]
	c.age = since(h.written) + time.Duration(c.status.Age)*time.Millisecond
	if c.root, err = r.entries.Root(ctx, c.group, nil); err == nil && !c.covers(&c.status, c.root) {
		c.root, err = r.entries.Root(ctx, c.group, c.root)
	}
	if err == nil && !c.covers(&c.status, c.root) {
		err = errStale // the cluster is being restored
	}
	return c, err
}

// Confirmed returns a lower bound of the time at which the group's leader confirmed the reader's
// view of a stream. ok is false if it is unknown.
func (r *Reader) Confirmed(ctx context.Context, name stream.Name) (at time.Time, ok bool) {
	ctx = forManifest(ctx)
	now, of := time.Now(), slot.Of(name.Affinity(), uint32(r.store.Groups))
	h, err := r.heartbeatWithRoot(ctx, of)
	if err != nil {
		return now, false
	}
	c, err := r.confirm(ctx, h, of)
	return now.Add(-c.age - manifest.HeartbeatTimeout), err == nil && !r.tooOld(&c)
}

func (r *Reader) tooOld(c *confirmed) bool { return c.stale() && r.options.StaleReads != Serve }

// find returns a stream that was visible to clients at its leader's last confirmation. earlier is
// as in lookUp.
func (r *Reader) find(ctx context.Context, name stream.Name, earlier *source) (f found, info stream.Info, err error) {
	f, err = r.lookUp(ctx, name, earlier)
	if f.heartbeat != nil && r.tooOld(&f.confirmed) {
		return f, info, errStale
	}
	if err == nil {
		info, err = f.entry.Stat(f.root.Cut)
	}
	switch {
	case errors.Is(err, stream.ErrNotFound), errors.Is(err, stream.ErrGone):
		return f, info, f.missing(err)
	case err != nil:
		return f, info, unavailable(err)
	}
	if err := f.check(&info, r.options.Now().UnixMilli()); err != nil {
		return f, info, err
	}
	info.Unconfirmed = !info.Closed
	if info.Unconfirmed || f.stale() {
		info.Age = int64((f.age + time.Second - 1) / time.Second)
	}
	return f, info, nil
}

// missing returns the error for a stream that the root lacks: err, unless the stream may have been
// created since.
func (c *confirmed) missing(err error) error {
	if c.status.New || c.stale() {
		return errNotYet
	}
	return err
}

// check returns an error if a stream in the root has been deleted or has expired since. It ignores
// a sliding TTL, because only the leader knows whether that was renewed.
func (c *confirmed) check(info *stream.Info, now int64) error {
	ended, ok := c.ended[info.Name]
	switch {
	case ok && info.CurrentIncarnation() <= ended.ID && ended.Again:
		return errNotYet
	case ok && info.CurrentIncarnation() <= ended.ID && ended.Kept:
		return stream.ErrGone
	case ok && info.CurrentIncarnation() <= ended.ID, info.Expiry.ExpiresAt != 0 && now >= info.Expiry.ExpiresAt:
		return stream.ErrNotFound
	}
	return nil
}

// checkCovered returns an error if the requested data may be newer than the checkpoint.
func checkCovered(info *stream.Info, r *store.ReadRequest) error {
	if info.Fold.HasContent() && r.Earliest || info.InFold(r.From) {
		return nil
	}
	from := info.Resolve(r.From)
	if r.Earliest && info.Snapshot == nil {
		from = info.At(info.First)
	}
	newest := info.CurrentIncarnation()
	// A renewal's incarnation may be lower than the fold's. Its offsets are beyond this tail.
	if info.Fold != nil && from.Position <= info.Tail {
		newest = max(newest, info.Fold.ID)
	}
	switch {
	case !r.Now && info.OtherIncarnation(r.From) > newest:
		return errNotYet // the offset is from a stream, a fold or a renewal since
	case !r.Now && info.Check(r.From) != nil, info.Closed:
		return nil
	case r.Now, from.Position >= info.Tail:
		return errNotYet
	}
	return nil
}

// unavailable wraps failures of the object store, and errors about newer formats, in
// store.ErrUnavailable.
func unavailable(err error) error {
	if errors.Is(err, objstore.ErrUnavailable) || errors.Is(err, formats.ErrNewer) {
		return fmt.Errorf("%w: %w", store.ErrUnavailable, err)
	}
	return err
}

// found is the result of looking up a stream.
type found struct {
	confirmed
	entry stream.Entry
	sum   [sha256.Size]byte // hash of the encoded entry
}

// lookUp finds a stream in the root of its group. If the stream's slot has moved since the cached
// heartbeat, a newer heartbeat exists: a group writes no root without a slot before the heartbeat
// names the slot's new owner.
//
// earlier is the source of a response's previous page, or nil. An entry that it knows is not read
// again from the same root, and not decoded again if a newer root has it unchanged.
func (r *Reader) lookUp(ctx context.Context, name stream.Name, earlier *source) (f found, err error) {
	if earlier != nil {
		f = earlier.known[name]
	}
	knownIn := f.root
	ctx = forManifest(ctx)
	of := slot.Of(name.Affinity(), uint32(r.store.Groups))
	h, err := r.heartbeatWithRoot(ctx, of)
	for again := true; err == nil; again = false {
		if f.confirmed, err = r.confirm(ctx, h, of); err != nil {
			return f, err
		}
		if f.root == knownIn {
			return f, nil
		}
		var encoded []byte
		encoded, f.root, err = r.entries.Lookup(ctx, f.group, of, string(name))
		switch {
		case err == nil:
			sum := sha256.Sum256(encoded)
			if sum == f.sum {
				return f, nil
			}
			f.sum = sum
			if f.entry, err = stream.DecodeEntry(encoded); err != nil {
				err = cmp.Or(formats.Check("the cluster's feature set", h.FeatureVersion, feature.Newest), err)
			}
			return f, err
		case errors.Is(err, manifest.ErrNoEntry):
			return f, stream.ErrNotFound
		case !errors.Is(err, manifest.ErrMoved):
			return f, err
		case !again:
			return f, errNotYet
		}
		h, err = r.heartbeats.after(ctx, h)
	}
	return f, err
}

// heartbeatWithRoot returns the current heartbeat, and concurrently prefetches the root that a slot
// probably needs.
func (r *Reader) heartbeatWithRoot(ctx context.Context, of uint32) (*heartbeat, error) {
	group := of % uint32(r.store.Groups) // if it was never split
	if known := r.heartbeats.newest.Load(); known != nil {
		if owner, ok := known.Owner(&r.store, of); ok {
			group = owner
		}
	}
	var root sync.WaitGroup
	root.Go(func() { _, _ = r.entries.Root(ctx, group, nil) }) // confirm retries after an error
	defer root.Wait()
	return r.heartbeats.current(ctx)
}
