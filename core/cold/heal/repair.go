package heal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"ursula/core/base/formats"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// repair is the work of one attempt.
type repair struct {
	*Store
	id  coldobject.ID
	key string

	damagedPeers []string
}

func (r *repair) run(ctx context.Context) outcome {
	fault := verify(objstore.Reread(ctx), r.options.Local, objstore.Source{Store: r.options.Local, Key: r.key}, r.id, r.key)
	if fault == nil || errors.Is(fault, objstore.ErrNotFound) || errors.Is(fault, formats.ErrNewer) {
		r.release(r.key)
		return outcome{}
	}
	// An unreadable copy is replaced too, which does no harm. But it is not known to be damaged.
	unhealed := Intact
	if coldobject.IsCorrupt(fault) {
		unhealed = Damaged
	}
	select {
	case r.fetching <- struct{}{}:
		defer func() { <-r.fetching }()
	case <-ctx.Done():
		return outcome{found: unhealed, err: objstore.Unavailable(ctx.Err())}
	}
	best, whole, improved, err := r.gather(ctx)
	switch {
	case whole:
		return r.replace(ctx, best, fault, unhealed)
	case unhealed == Intact:
		return outcome{err: fault}
	case err != nil:
		r.options.Log.Warn("the local copy of a cold object is damaged, and no good one is within reach", "key", r.key, "damage", fault, "err", err)
		// Neither error is wrapped: readers would take the damage of one copy for that of the
		// object.
		return outcome{found: Damaged, err: fmt.Errorf("%w: %w: %v; %v", objstore.ErrUnavailable, objstore.ErrNoCopyInReach, fault, err)}
	}
	r.options.Log.Error("a cold object is damaged, and no member has a good copy", "key", r.key, "damage", fault)
	if improved {
		r.hold(r.key, best)
	}
	return outcome{found: Lost, held: improved}
}

// verify checks all checksums of an object in a store, which it reads through src.
func verify(ctx context.Context, store objstore.Store, src coldobject.Source, id coldobject.ID, key string) error {
	object, err := store.Stat(ctx, key)
	if err != nil {
		return err
	}
	return coldobject.VerifyStored(ctx, src, id, object.Size)
}

// replace writes a verified copy over the local one, unless that has been deleted.
func (r *repair) replace(ctx context.Context, content []byte, fault error, unhealed Finding) outcome {
	err := r.change(ctx, r.key, func() error {
		if _, err := r.options.Local.Stat(ctx, r.key); err != nil {
			return err
		}
		return r.options.Local.Put(ctx, r.key, content)
	})
	switch {
	case err == nil:
		r.count.Healed.Add(1)
		r.options.Log.Warn("a bad copy of a cold object was replaced from other members; check this node's disk", "key", r.key, "damage", fault)
	case !errors.Is(err, objstore.ErrNotFound):
		r.options.Log.Error("a bad copy of a cold object cannot be replaced", "key", r.key, "damage", fault, "err", err)
		r.hold(r.key, content)
		return outcome{found: unhealed, held: true}
	}
	return outcome{}
}

// gather combines the local copy with those of the peers, until the result is whole. Otherwise it
// reports whether the result is better than the local copy, and returns an error if some copy could
// not be read.
func (r *repair) gather(ctx context.Context) (best []byte, whole, improved bool, err error) {
	var peers []string
	if r.options.Peers != nil {
		peers = r.options.Peers(r.key)
	}
	if len(peers) == 0 {
		return nil, false, false, nil
	}
	best, _, err = r.load(ctx, r.options.Local)
	for _, peer := range peers {
		other, intact, failure := r.load(ctx, peerCopy{r.options.Remote, peer})
		switch {
		case intact:
			return other, true, true, nil
		case failure != nil:
			err = errors.Join(err, fmt.Errorf("peer %s: %w", peer, failure))
		case other != nil:
			r.damagedPeers = append(r.damagedPeers, peer)
			improved = improved || !bytes.Equal(best, other)
			if best = r.combine(best, other); coldobject.Verify(ctx, r.id, best) == nil {
				return best, true, true, nil
			}
		}
	}
	return best, false, improved && len(best) > 0, err
}

// combine returns the intact parts of two damaged copies, and may change both. If their sizes
// differ, the right one is that of a copy with a footer at its end. Without one, the longer copy
// has more to give.
func (r *repair) combine(a, b []byte) []byte {
	if endsA, endsB := coldobject.HasFooter(r.id, a), coldobject.HasFooter(r.id, b); endsB && !endsA || endsA == endsB && len(b) > len(a) {
		a, b = b, a
	}
	if len(b) < len(a) {
		b = append(b, make([]byte, len(a)-len(b))...)
	}
	coldobject.Combine(r.id, a, b[:len(a)])
	return a
}

// holder is where a copy can be read.
type holder interface {
	Get(ctx context.Context, key string, dst []byte, offset int64) (int, error)
	Stat(ctx context.Context, key string) (objstore.Object, error)
}

type peerCopy struct {
	remote Remote
	peer   string
}

// Get implements holder.
func (p peerCopy) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	return p.remote.Get(ctx, p.peer, key, dst, offset)
}

// Stat implements holder.
func (p peerCopy) Stat(ctx context.Context, key string) (objstore.Object, error) {
	return p.remote.Stat(ctx, p.peer, key)
}

// load reads a whole copy. It returns nil and no error if there is none. It must not use
// objstore.Reread, which would make a peer heal its own copy, and so wait for this node.
func (r *repair) load(ctx context.Context, from holder) (content []byte, intact bool, err error) {
	object, err := from.Stat(ctx, r.key)
	if err == nil && object.Size > r.options.MaxObject {
		err = fmt.Errorf("%w: %d bytes", objstore.ErrTooLarge, object.Size)
	}
	if err == nil {
		content = make([]byte, object.Size)
		err = objstore.Confirm(r.key, func() ([]byte, bool, error) {
			if n, err := from.Get(ctx, r.key, content, 0); n < len(content) {
				if err == io.EOF {
					err = io.ErrUnexpectedEOF
				}
				return nil, false, err
			}
			err := coldobject.Verify(ctx, r.id, content)
			return content, coldobject.IsCorrupt(err), err
		})
	}
	switch {
	case err == nil, coldobject.IsCorrupt(err):
		return content, err == nil, nil
	case errors.Is(err, objstore.ErrNotFound):
		return nil, false, nil
	}
	return nil, false, err
}

// tellPeers has the peers with damaged copies heal them, now that this node has a good one. Their
// patrols make up for a failure.
func (r *repair) tellPeers(ctx context.Context) {
	for _, peer := range r.damagedPeers {
		_, _ = r.options.Remote.Stat(objstore.Reread(ctx), peer, r.key)
	}
}
