package subscription

import (
	"context"
	"errors"
	"maps"
	"slices"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// job is the input of a reconciliation, which must not access the entry.
type job struct {
	entry    *entry
	id       string
	patterns []string
	sent     string
	dirty    dirty
}

// outcome is the result of a reconciliation.
type outcome struct {
	head      wake.Subscription
	step      wake.Step
	committed bool
}

// reconcile commits the next step of a subscription. The scheduler does the rest of the
// step.
func (m *Manager) reconcile(j job) (o outcome, err error) {
	o.committed, err = m.update(m.ctx, j.id, func(d *draft) (err error) {
		o.step = d.head.Next(now(), j.sent != "" && j.sent == d.head.WakeID)
		switch o.step.Do {
		case wake.Examine:
			err = m.examine(m.ctx, d, j)
		case wake.Expire:
			d.set(d.head.Expire(now(), draw()))
		}
		o.head = d.head
		return err
	})
	return o, err
}

// examine wakes an idle subscription if one of its dirty streams has unacknowledged
// bytes. It updates the index first, so that appends after the check are reported.
func (m *Manager) examine(ctx context.Context, d *draft, j job) error {
	if j.dirty.scope >= linked {
		patterns, err := d.patterns(ctx)
		if err != nil {
			return err
		}
		if !slices.Equal(patterns, j.patterns) {
			m.tell(func(s *scheduler) { s.file(j.entry, patterns) })
			m.follower.Await(ctx)
		}
	}
	if err := m.discover(ctx, d, j.dirty); err != nil {
		return err
	}
	return wakeIfPending(ctx, d, j.dirty)
}

// discover links new streams, up to the limit.
func (m *Manager) discover(ctx context.Context, d *draft, in dirty) error {
	before := d.head.Links
	err := d.discover(ctx, in)
	if before < d.maxLinks && d.head.Links == d.maxLinks {
		m.options.Log.Warn("subscription has as many streams as it may, and follows no further ones", "id", d.head.ID, "streams", d.maxLinks)
	}
	if errors.Is(err, ErrLimit) {
		return nil
	}
	return err
}

// wakeIfPending stages a wake if one of the dirty streams has unacknowledged bytes.
func wakeIfPending(ctx context.Context, d *draft, in dirty) error {
	views, err := d.views(ctx, in)
	if err != nil {
		return err
	}
	if path, pending := wake.FirstPending(views); pending {
		d.set(d.head.Wake(now(), newWakeID(), path))
	}
	return nil
}

// discover links the dirty streams that the pattern selects and that have no link yet.
// They are newer than the subscription, so all of their bytes are pending. Empty
// streams and those beyond the limit are not linked.
func (d *draft) discover(ctx context.Context, in dirty) error {
	if in.scope == selected {
		return d.eachUnlinked(ctx, d.discoverOne)
	}
	if in.scope == linked {
		if err := d.readAll(ctx); err != nil {
			return err
		}
	}
	paths := slices.DeleteFunc(slices.Sorted(maps.Keys(in.paths)), func(path string) bool {
		return !d.head.Config.Selects(path)
	})
	if err := errors.Join(d.readLinks(ctx, len(paths)), d.readTails(ctx, paths)); err != nil {
		return err
	}
	for _, path := range paths {
		_, known, err := d.link(ctx, path)
		if info := d.tails[path]; err == nil && !known {
			err = d.discoverOne(path, info)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *draft) discoverOne(path string, info stream.Info) error {
	if info.Tail == info.Base { // empty or missing
		return nil
	}
	return d.add(wake.LinkAtBase(path, false, info))
}

// eachUnlinked visits the streams that the pattern selects and that have no link. It
// stops at an error.
func (d *draft) eachUnlinked(ctx context.Context, visit func(path string, info stream.Info) error) error {
	pattern := d.head.Config.Pattern
	if pattern == "" {
		return nil
	}
	if err := d.readAll(ctx); err != nil {
		return err
	}
	var failure error
	err := d.streams.Each(ctx, wake.Prefix(pattern), func(info stream.Info) bool {
		path := info.Name.Path()
		if d.head.Config.Selects(path) {
			if _, known, _ := d.link(ctx, path); !known {
				failure = visit(path, info)
			}
		}
		return failure == nil
	})
	return wrap("list streams", errors.Join(err, failure))
}
