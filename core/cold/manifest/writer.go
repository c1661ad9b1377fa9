package manifest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"ursula/core/objstore"
)

// Writer replaces the root of one group during one leadership. One goroutine uses it.
type Writer struct {
	bucket  objstore.Conditional
	store   Identity
	group   uint32
	term    uint64
	stopped error          // why nothing may be written
	lineage func() Lineage // of the writer's state; nil if it has none

	present  Root // what was last seen in the bucket
	version  objstore.Version
	replaced string
}

// NewWriter returns a writer of a group's root in the bucket of a store. It must Claim the
// root before it writes.
func NewWriter(b objstore.Conditional, store Identity, group uint32) *Writer {
	return &Writer{bucket: b, store: store, group: group, stopped: errors.New("the root was not claimed")}
}

// WithLineage makes the writer record the current lineage of its group in each root, and refuse
// with ErrBehind to replace a root from another history. Call it before Claim.
func (w *Writer) WithLineage(current func() Lineage) *Writer {
	w.lineage = current
	return w
}

// Replaced returns the ID of the newest span of the root that Claim found, or "" if it had none.
func (w *Writer) Replaced() string { return w.replaced }

// Claim fences the leaders of earlier terms: it replaces the root with the same content
// under this term, and returns it. Where there is none it makes one without tables, so that
// an earlier leader cannot write the first. The error wraps ErrFenced, ErrForeign or
// ErrBehind, which are final, or is the bucket's; then Claim can be repeated.
func (w *Writer) Claim(ctx context.Context, term uint64) (Root, error) {
	w.term = term
	if w.stopped = w.look(ctx); w.stopped != nil {
		return Root{}, w.stopped
	}
	w.replaced = w.present.Lineage.Head().ID
	w.stopped = w.replace(ctx, func() Root {
		claimed := w.present
		claimed.Stopped = false
		return claimed
	})
	return w.present, w.stopped
}

// Write replaces the root. After an error other than ErrFenced, ErrForeign and ErrBehind
// the new root may be there, or appear until the next successful Write: what it refers to
// must be kept, and so must what the root before it refers to.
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

// replace puts what content returns in the place of the present root. After a conflict it
// asks for the content again.
func (w *Writer) replace(ctx context.Context, content func() Root) error {
	var r Root
	next := replacement{
		nonce: rand.Text(),
		put:   func(data []byte) error { return w.put(ctx, &r, data) },
		look:  func() (string, error) { err := w.look(ctx); return w.present.Nonce, err },
	}
	next.encode = func() ([]byte, error) {
		r = content()
		r.Store, r.Epoch, r.Group, r.Term, r.Nonce = w.store.Store, w.store.Epoch, w.group, w.term, next.nonce
		if w.lineage != nil {
			r.Lineage = w.lineage()
		}
		return w.encode(&r)
	}
	return next.carryOut()
}

func (w *Writer) encode(r *Root) ([]byte, error) {
	if r.Applied < w.present.Applied {
		return nil, fmt.Errorf("%w: %s is of log index %d, and this node has %d", ErrBehind, rootKey(w.group), w.present.Applied, r.Applied)
	}
	return r.encode()
}

func (w *Writer) put(ctx context.Context, r *Root, data []byte) error {
	version, err := putNext(ctx, w.bucket, rootKey(w.group), w.version, data)
	if err == nil {
		w.present, w.version = *r, version
	}
	return err
}

// look reads the present root, and returns an error if it may not be replaced.
func (w *Writer) look(ctx context.Context) error {
	r, version, err := readRoot(ctx, w.bucket, w.group)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		w.present, w.version = Root{}, ""
		return nil
	case errors.Is(err, ErrDamaged):
		return fmt.Errorf("%w; delete this object, and the leader of the group writes another one", err)
	case err != nil:
		return err
	}
	if err := w.store.mayReplace(rootKey(w.group), w.term, r.Store, r.Epoch, r.Term); err != nil {
		return err
	}
	if r.Epoch < w.store.Epoch {
		if r.Applied != 0 {
			r.Earlier = &Checkpoint{Epoch: r.Epoch, Term: r.Term, Applied: r.Applied, Lineage: r.Lineage}
		}
		r.Applied, r.Lineage = 0, nil // of another log
	} else if w.lineage != nil {
		if err := w.lineage().CheckRoot(r); err != nil {
			return err
		}
	}
	w.present, w.version = *r, version
	return nil
}
