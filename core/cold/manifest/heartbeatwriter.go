package manifest

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"ursula/core/objstore"
)

// HeartbeatWriter replaces the heartbeat of a store while its node leads group 0. One goroutine
// uses it.
type HeartbeatWriter struct {
	bucket objstore.Conditional
	store  Identity
	term   uint64 // of the last write

	present Heartbeat // what was last seen in the bucket
	version objstore.Version
	written time.Time // of present: not later than it was
}

// NewHeartbeatWriter returns a writer of the heartbeat in the bucket of a store.
func NewHeartbeatWriter(b objstore.Conditional, store Identity) *HeartbeatWriter {
	return &HeartbeatWriter{bucket: b, store: store}
}

// Write replaces the heartbeat for the leader of group 0 in a term. The status of a group was
// confirmed after asked; for one that is zero or missing the heartbeat before counts, with its age. The
// error wraps ErrFenced or ErrForeign if another node writes the heartbeat now, or is the
// bucket's; then Write can be called again.
func (w *HeartbeatWriter) Write(ctx context.Context, term uint64, groups []GroupStatus, asked time.Time) error {
	if w.term != term || w.version == "" {
		w.term = term
		if err := w.look(ctx); err != nil {
			return err
		}
	}
	var h Heartbeat
	var now time.Time
	next := replacement{
		nonce: rand.Text(),
		put:   func(data []byte) error { return w.put(ctx, h, now, data) },
		look:  func() (string, error) { err := w.look(ctx); return w.present.Nonce, err },
	}
	next.encode = func() ([]byte, error) {
		now = time.Now()
		h = Heartbeat{Store: w.store.Store, Epoch: w.store.Epoch, Term: term, Nonce: next.nonce, Groups: w.complete(groups, asked, now)}
		return h.encode()
	}
	return next.carryOut()
}

// complete returns the status of each group with its age.
func (w *HeartbeatWriter) complete(groups []GroupStatus, asked, now time.Time) []GroupStatus {
	all := make([]GroupStatus, max(len(groups), len(w.present.Groups)))
	copy(all, groups)
	for i, g := range slices.Backward(all) {
		var before GroupStatus
		if i < len(w.present.Groups) {
			before = w.present.Groups[i]
		}
		if g.Term != 0 && w.store.replaces(uint32(i), &g, &before, all[i+1:]) {
			all[i].Age = now.Sub(asked).Milliseconds()
		} else if before.Term != 0 {
			all[i] = before
			all[i].Age += now.Sub(w.written).Milliseconds()
		}
	}
	return all
}

func (w *HeartbeatWriter) put(ctx context.Context, h Heartbeat, now time.Time, data []byte) error {
	version, err := putNext(ctx, w.bucket, heartbeatKey, w.version, data)
	if err == nil {
		w.present, w.version, w.written = h, version, now
	}
	return err
}

// look reads the present heartbeat, and returns an error if it may not be replaced. A damaged
// one may be.
func (w *HeartbeatWriter) look(ctx context.Context) error {
	w.present, w.version = Heartbeat{}, ""
	asked := time.Now()
	data, version, age, err := w.bucket.ReadAged(ctx, heartbeatKey, MaxHeartbeat)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	var h Heartbeat
	if err := open(heartbeatKey, data, &h); errors.Is(err, ErrDamaged) {
		h = Heartbeat{Store: w.store.Store}
	} else if err != nil {
		return err
	}
	if err := w.store.mayReplace(heartbeatKey, w.term, h.Store, h.Epoch, h.Term); err != nil {
		return err
	}
	if h.Epoch < w.store.Epoch {
		h.Groups = nil // of other roots
	}
	w.present, w.version, w.written = h, version, asked.Add(-age)
	return nil
}
