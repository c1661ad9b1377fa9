package subscription

import (
	"context"
	"errors"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// A change begins with what this node's replica has, which costs no round trip and may be stale.
// This file has those reads, and what confirms them. See "Unconfirmed reads" in DESIGN.md.

// errOutdated says that a draft's record has been replaced, so the operation begins again.
var errOutdated = errors.New("the subscription has changed")

// slowConfirmation is the time for a confirmation beyond which a first try is repeated. It has
// probably waited for an election, and a lease that it has staged would be that much shorter.
const slowConfirmation = 500 * time.Millisecond

// peekRecord returns an unconfirmed draft, or nil if this node has no usable record.
func (st *store) peekRecord(id string, a *allowance) *draft {
	var value []byte
	var version uint64
	st.metadata.Peek(Home(id), func(e Entries) { value, version = e.Metadata(state.HeadKey(id)) })
	head, err := wake.DecodeSubscription(value)
	if version == 0 || err != nil {
		return nil
	}
	d := st.newDraft(head, version, a)
	d.unconfirmed = true
	return d
}

// peek calls read with the replica's entries if they belong to the draft's unconfirmed record, and
// reports whether it did. Only that record's version is checked later, so entries from any other
// state of the replica would pass unnoticed.
func (d *draft) peek(read func(Entries)) (ok bool) {
	if d.unconfirmed {
		d.store.metadata.Peek(Home(d.Head.ID), func(e Entries) {
			if _, version := e.Metadata(state.HeadKey(d.Head.ID)); version == d.Version {
				read(e)
				ok = true
			}
		})
	}
	return ok
}

// getAll is Metadata.GetAll for the subscription's links and marks.
func (d *draft) getAll(ctx context.Context, keys []string) (values [][]byte, err error) {
	if d.peek(func(e Entries) {
		values = make([][]byte, len(keys))
		for i, key := range keys {
			values[i], _ = e.Metadata(key)
		}
	}) {
		return values, nil
	}
	return d.store.metadata.GetAll(ctx, Home(d.Head.ID), keys)
}

// visitAll is Metadata.List for the subscription's links.
func (d *draft) visitAll(ctx context.Context, prefix string, visit Visit) error {
	type found struct {
		key     string
		value   []byte
		version uint64
	}
	var all []found // visited later, because the replica applies nothing during a peek
	if !d.peek(func(e Entries) {
		e.EachMetadata(prefix, func(key string, value []byte, version uint64) bool {
			all = append(all, found{key, value, version})
			return true
		})
	}) {
		return d.store.metadata.List(ctx, Home(d.Head.ID), prefix, visit)
	}
	for _, f := range all {
		if !visit(f.key, f.value, f.version) {
			break
		}
	}
	return nil
}

// confirm checks what a draft relies on, after its last read of streams. A commit checks the
// record, but not the bucket. Errors are those of confirmRecord and confirmBucket.
func (d *draft) confirm(ctx context.Context, commits bool) error {
	if commits || !d.unconfirmed {
		return d.confirmBucket(ctx)
	}
	return together(ctx, func() error { return d.confirmBucket(ctx) }, d.checkVersion)
}

// confirmRecord confirms the record before the end of the operation. Later reads are linearizable.
// It returns errOutdated if the record has changed.
func (d *draft) confirmRecord(ctx context.Context) error {
	if !d.unconfirmed {
		return nil
	}
	err := d.checkVersion(ctx)
	d.unconfirmed = err != nil
	return err
}

// checkVersion returns errOutdated unless the draft's record is the current one.
func (d *draft) checkVersion(ctx context.Context) error {
	_, version, err := d.store.metadata.Get(ctx, Home(d.Head.ID), state.HeadKey(d.Head.ID))
	if err == nil && version != d.Version {
		return errOutdated
	}
	return wrap("read", err)
}

// torn reports whether links may have been read after another change. A commit notices that by
// itself, but a refusal could be based on an old head and newer links.
func (d *draft) torn(ctx context.Context) bool {
	some, _ := d.Links.Loaded()
	return some && errors.Is(d.checkVersion(ctx), errOutdated)
}

// confirmBucket erases an orphan, and then returns errOutdated.
func (d *draft) confirmBucket(ctx context.Context) error {
	orphan, err := d.store.buckets.isOrphan(ctx, d.Head)
	if !orphan {
		return err
	}
	if err := erase(ctx, d.store.metadata, d.Head.ID, d.Version); err != nil && !errors.Is(err, stream.ErrMetadataConflict) {
		return err
	}
	return errOutdated
}

// together runs two independent reads concurrently, and returns the error of the first, or else
// that of the second. A failure of the first cancels the second. Both have ended when it returns.
func together(ctx context.Context, first func() error, second func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- second(ctx) }()
	if err := first(); err != nil {
		cancel()
		<-done
		return err
	}
	return <-done
}
