package subscription

import (
	"context"
	"errors"
	"fmt"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// maxConflicts bounds the retries of a change after conflicts. Each conflict means that
// another change succeeded.
const maxConflicts = 64

// load reads a subscription. It returns ErrNotFound if there is none, or if it is an orphan, which it erases.
func (m *Manager) load(ctx context.Context, id string, a *allowance) (*draft, error) {
	for range maxConflicts {
		d, err := m.read(ctx, id, a)
		if err != nil {
			return nil, err
		}
		if orphan, err := m.isOrphan(ctx, d.head); !orphan {
			return d, err
		}
		if err := erase(ctx, m.metadata, id, d.version); err != nil && !errors.Is(err, stream.ErrMetadataConflict) {
			return nil, err
		}
	}
	return nil, fmt.Errorf("%w: %q", ErrContended, id)
}

// read reads a subscription's record. It returns ErrNotFound if there is none.
func (m *Manager) read(ctx context.Context, id string, a *allowance) (*draft, error) {
	d := m.blank(a)
	value, version, err := m.metadata.Get(ctx, Home(id), headKey(id))
	if err != nil {
		return nil, wrap("read", err)
	}
	if version == 0 {
		return nil, ErrNotFound
	}
	d.version = version
	d.head, err = wake.DecodeSubscription(value)
	return d, err
}

// blank returns a draft of a subscription that does not exist yet. It replaces the allowance's previous draft.
func (m *Manager) blank(a *allowance) *draft {
	a.reset()
	return &draft{
		some: make(map[string]*wake.Link), staged: make(map[string]*wake.Link), tails: make(map[string]stream.Info),
		finished: finished{stored: make(wake.Blocks), blocks: make(wake.Blocks)},
		metadata: m.metadata, streams: m.streams, now: m.now,
		maxLinks: m.options.Limits.Links, allowance: a,
	}
}

// change reads a subscription, calls stage to change the draft, and commits that; after
// a conflict it begins again. Then it schedules a reconciliation. If stage returns an
// error, nothing is committed.
func (m *Manager) change(ctx context.Context, id string, stage func(*draft) error) error {
	committed, err := m.update(ctx, id, m.insisting(id, stage))
	if committed {
		m.changed(id)
	}
	return err
}

// update is change without the reconciliation. With an error, committed means that the
// outcome is unknown.
func (m *Manager) update(ctx context.Context, id string, stage func(*draft) error) (committed bool, err error) {
	a := &allowance{memory: m.memory}
	defer a.release()
	for range maxConflicts {
		d, err := m.load(ctx, id, a)
		if err != nil {
			return false, err
		}
		if err := stage(d); err != nil && d.torn(ctx) {
			continue
		} else if err != nil || !d.changed {
			return false, err
		}
		if err = m.commit(ctx, d); !errors.Is(err, stream.ErrMetadataConflict) {
			return true, err
		}
	}
	return false, fmt.Errorf("%w: %q", ErrContended, id)
}

// torn reports whether links may have been read after another change. A commit notices that by itself, but a refusal
// could rest on an old head and newer links.
func (d *draft) torn(ctx context.Context) bool {
	if !d.read && len(d.some) == 0 {
		return false
	}
	_, version, err := d.metadata.Get(ctx, Home(d.head.ID), headKey(d.head.ID))
	return err == nil && version != d.version
}

func (m *Manager) commit(ctx context.Context, d *draft) error {
	batch, err := d.batch()
	if err != nil {
		return wrap("encode", err)
	}
	switch err = m.metadata.Commit(ctx, Home(d.head.ID), batch); {
	case err != nil && !errors.Is(err, stream.ErrMetadataConflict) && !errors.Is(err, ErrNotCommitted):
		m.unsettle(d.head.ID)
	case err == nil && d.skipped > 0:
		m.skipped.Add(int64(d.skipped))
		m.options.Log.Warn("subscription skips data that was trimmed before it was acknowledged", "id", d.head.ID, "bytes", d.skipped)
	}
	if err == nil && d.head.Listed && len(d.staged) > 0 {
		m.tell(func(s *scheduler) { s.shortlistLinks(d.head.ID, d.staged) })
	}
	return wrap("commit", err)
}
