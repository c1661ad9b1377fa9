package heal

import (
	"context"
	"errors"
	"fmt"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/objcheck"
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
	if !isBad(fault) {
		r.release(r.key)
		return outcome{}
	}
	// An unreadable copy is replaced too, which does no harm. But it is not known to be damaged.
	unhealed := Intact
	if objcheck.Of(fault) == objcheck.Damaged {
		unhealed = Damaged
	}
	select {
	case r.fetching <- struct{}{}:
		defer func() { <-r.fetching }()
	case <-ctx.Done():
		return outcome{found: unhealed, err: objstore.Unavailable(ctx.Err())}
	}
	got, err := r.downloader.Get(ctx, r.key, r.options.Local)
	r.damagedPeers = got.Damaged
	switch {
	case err == nil:
		return r.replace(ctx, got.Content, fault, unhealed)
	case unhealed == Intact:
		return outcome{err: fault}
	case !got.Nowhere:
		r.options.Log.Warn("the local copy of a cold object is damaged, and no good one is within reach", "key", r.key, "damage", fault, "err", err)
		// Neither error is wrapped: readers would take the damage of one copy for that of the
		// object.
		return outcome{found: Damaged, err: fmt.Errorf("%w: %w: %v; %v", objstore.ErrUnavailable, objstore.ErrNoCopyInReach, fault, err)}
	}
	r.options.Log.Error("a cold object is damaged, and no member has a good copy", "key", r.key, "damage", fault)
	if got.Content != nil {
		r.hold(r.key, got.Content)
	}
	return outcome{found: Lost, held: got.Content != nil}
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

// isBad reports whether an error of verify calls for another copy.
func isBad(err error) bool {
	result := objcheck.Of(err)
	return result == objcheck.Damaged || result == objcheck.Denied || result == objcheck.Unreachable
}

// verifyContent checks all checksums of an object in memory.
func verifyContent(key string, content []byte) error {
	id, _ := coldobject.ParseAnyKey(key)
	return coldobject.Verify(context.Background(), id, content)
}

// combine returns the intact parts of two damaged copies, and may change both. If their sizes
// differ, the right one is that of a copy with a footer at its end. Without one, the longer copy
// has more to give.
func combine(key string, a, b []byte) []byte {
	id, _ := coldobject.ParseAnyKey(key)
	if endsA, endsB := coldobject.HasFooter(id, a), coldobject.HasFooter(id, b); endsB && !endsA || endsA == endsB && len(b) > len(a) {
		a, b = b, a
	}
	if len(b) < len(a) {
		b = append(b, make([]byte, len(a)-len(b))...)
	}
	coldobject.Combine(id, a, b[:len(a)])
	return a
}

// tellPeers has the peers with damaged copies heal them, now that this node has a good one. Their
// checksum scans make up for a failure.
func (r *repair) tellPeers(ctx context.Context) {
	for _, peer := range r.damagedPeers {
		_, _ = r.options.Remote.Stat(objstore.Reread(ctx), peer, r.key)
	}
}
