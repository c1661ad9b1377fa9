package peerstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"ursula/core/objstore"
)

// inventory caches the result of a group's last scan, so that the next scan asks the local store
// only about new objects.
//
// Invariants: only a damaged copy is in both maps; every missing object is queued or being fetched.
type inventory struct {
	local   map[string]bool // objects in the local store; referenced, or not yet forgotten
	missing map[string]lack // referenced, but without a good copy in the local store
}

// lack is the state of a missing object.
type lack struct {
	present bool // there is a local copy, but it has a wrong size or is damaged
	damaged bool // it has failed a checksum, which a scan does not notice
	lost    bool // still retried, but every peer has reported no intact copy
	sized   bool // the copy has the right size
}

// tally counts missing objects, and the lost ones among them.
type tally struct{ missing, lost int64 }

func (t *tally) add(l lack, n int64) {
	if t.missing += n; l.lost {
		t.lost += n
	}
}

// recount updates the counters after some lacks have replaced others.
func (m *Mirror) recount(before, after []lack) {
	var all, awaited tally
	add := func(lacks []lack, n int64) {
		for _, l := range lacks {
			if all.add(l, n); !l.sized {
				awaited.add(l, n)
			}
		}
	}
	add(before, -1)
	add(after, 1)
	m.count.Missing.Add(all.missing)
	m.count.Lost.Add(all.lost)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.awaited.missing += awaited.missing
	m.awaited.lost += awaited.lost
}

// Awaited is like MirrorStats.Missing and Lost, but leaves out the damaged copies of the right
// size. An attempt to heal those has failed, and waiting for them may never end: a dead member that
// might have a good copy is asked until it has been removed.
func (m *Mirror) Awaited() (missing, lost int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.awaited.missing, m.awaited.lost
}

// scan reconciles the inventories with the replicated state, if a scan is due.
func (m *Mirror) scan(ctx context.Context) (failed error) {
	now := time.Now()
	if !now.Before(m.fullScanAt) {
		m.fullScanAt = now.Add(m.options.Every)
		m.markDirty(true, m.options.Catalog.Prefixes()...)
	} else if m.scanAt.IsZero() || now.Before(m.scanAt) {
		return nil
	}
	m.scanAt = time.Time{}
	for prefix, list := range m.takeDirty() {
		if err := m.scanGroup(ctx, prefix, list); err != nil && ctx.Err() == nil {
			m.log.Warn("cannot look through the local objects; trying again", "prefix", prefix, "err", err)
			m.markDirty(list, prefix)
			failed = err
		}
		m.count.Due.Add(-1)
	}
	return failed
}

// Scan has Run scan all groups now, as it does each hour. It returns the keys of the missing
// objects, each with whether there is a bad local copy.
func (m *Mirror) Scan(ctx context.Context) (map[string]bool, error) {
	missing, done := make(map[string]bool), make(chan error, 1)
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case m.calls <- func(ctx context.Context) {
		m.fullScanAt = time.Time{}
		err := m.scan(ctx)
		for _, h := range m.groups {
			for key, l := range h.missing {
				missing[key] = l.present
			}
		}
		done <- errors.Join(err, ctx.Err())
	}:
	}
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case err := <-done:
		return missing, err
	}
}

// Checked reports the result of a check of a local copy's checksums. A damaged copy of a referenced
// object counts as missing until it is replaced. Checked never blocks, and drops the report if too
// many wait.
func (m *Mirror) Checked(key string, damaged bool) {
	select {
	case m.calls <- func(context.Context) { m.checked(key, damaged) }:
	default:
	}
}

func (m *Mirror) checked(key string, damaged bool) {
	for prefix, h := range m.groups {
		switch l, missing := h.missing[key]; {
		case missing && damaged:
			l.present, l.damaged = true, true
			h.missing[key] = l
		case l.damaged:
			m.queue.hasten(key)
		case damaged && strings.HasPrefix(key, prefix) && slices.Contains(m.options.Catalog.Named(prefix), key):
			h.missing[key] = lack{present: true, damaged: true, sized: true}
			m.recount(nil, []lack{h.missing[key]})
			m.queue.add(want{prefix: prefix, key: key})
		}
	}
}

// scanGroup scans one group. If list is set, it lists the local store instead of trusting the
// cached inventory.
func (m *Mirror) scanGroup(ctx context.Context, prefix string, list bool) error {
	old := m.inventory(prefix)
	if list {
		here, err := m.list(ctx, prefix)
		if err != nil {
			return err
		}
		old = &inventory{local: here, missing: old.missing}
	}
	fresh := &inventory{local: make(map[string]bool), missing: make(map[string]lack)}
	for _, key := range m.options.Catalog.Named(prefix) {
		if err := m.classify(ctx, key, list, old, fresh); err != nil {
			return err
		}
	}
	m.recordScan(prefix, old, fresh)
	return m.removeForgotten(ctx, old, fresh)
}

// recordScan stores the result of a completed scan, and queues the newly missing objects.
func (m *Mirror) recordScan(prefix string, old, fresh *inventory) {
	delete(m.unseen, prefix)
	m.count.Unseen.Store(int64(len(m.unseen)))
	m.groups[prefix] = fresh
	m.recount(slices.Collect(maps.Values(old.missing)), slices.Collect(maps.Values(fresh.missing)))
	for key := range fresh.missing {
		if _, queued := old.missing[key]; !queued {
			m.queue.add(want{prefix: prefix, key: key})
		}
	}
}

func (m *Mirror) inventory(prefix string) *inventory {
	if h, ok := m.groups[prefix]; ok {
		return h
	}
	return &inventory{}
}

func (m *Mirror) list(ctx context.Context, prefix string) (map[string]bool, error) {
	here := make(map[string]bool)
	for object, err := range m.options.Local.List(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		if m.fits(object.Key, object.Size) {
			here[object.Key] = true
		}
	}
	return here, nil
}

// fits reports whether a copy may have the given size.
func (m *Mirror) fits(key string, size int64) bool {
	if m.options.Size == nil {
		return true
	}
	want := m.options.Size(key)
	return want == 0 || want == size
}

var errWrongSize = fmt.Errorf("%w: the copy has a wrong size", objstore.ErrNotFound)

// find returns objstore.ErrNotFound if the local copy is absent or has a wrong size.
func (m *Mirror) find(ctx context.Context, key string) error {
	object, err := m.options.Local.Stat(ctx, key)
	if err == nil && !m.fits(key, object.Size) {
		return errWrongSize
	}
	return err
}

// classify records in fresh whether a referenced object is local or missing.
func (m *Mirror) classify(ctx context.Context, key string, listed bool, old, fresh *inventory) error {
	l, missing := old.missing[key]
	if missing && (!listed || l.damaged && old.local[key]) {
		fresh.missing[key] = l
		return nil
	}
	var err error
	if !old.local[key] {
		err = m.find(ctx, key)
	}
	switch {
	case err == nil:
		fresh.local[key] = true
	case errors.Is(err, objstore.ErrNotFound):
		present := errors.Is(err, errWrongSize)
		fresh.missing[key] = lack{present: present, damaged: present && l.damaged, lost: l.lost}
	default:
		return err
	}
	return nil
}

// removeForgotten deletes the local objects that the state has forgotten. An object that is merely
// unreferenced stays: the leader will delete it as garbage, or a proposal is about to reference it.
func (m *Mirror) removeForgotten(ctx context.Context, old, fresh *inventory) error {
	var failed error
	for key := range old.local {
		if fresh.local[key] {
			continue
		}
		if !m.options.Catalog.Forgotten(key) {
			fresh.local[key] = true
		} else if err := m.options.Local.Delete(ctx, key); err != nil {
			fresh.local[key], failed = true, err
		} else {
			m.count.Removed.Add(1)
		}
	}
	return failed
}

type fetchResult struct {
	want
	damaged bool  // it was to replace a damaged copy
	bytes   int64 // 0 when a push was faster, and for a damaged copy
	err     error
	nowhere bool // every peer answered, and none has a good copy
}

// startFetches starts queued fetches, up to the concurrency limit.
func (m *Mirror) startFetches(ctx context.Context) {
	for m.inFlight < m.options.Fetches {
		w, ok := m.queue.next(time.Now())
		if !ok {
			return
		}
		l, missing := m.inventory(w.prefix).missing[w.key]
		if !missing {
			continue // deleted while it waited
		}
		m.inFlight++
		go func() { m.results <- m.fetch(ctx, w, l.damaged) }()
	}
}

// finishFetch records the result of a fetch. An object that lost its references meanwhile is
// recorded as local too, so that a later scan deletes it once it is forgotten.
func (m *Mirror) finishFetch(r fetchResult) {
	m.inFlight--
	h := m.inventory(r.prefix)
	_, wanted := h.missing[r.key]
	if r.err != nil {
		m.count.Failures.Add(1)
		if wanted {
			m.failed(h, r)
		}
		return
	}
	m.queue.succeeded()
	m.count.fetch(r.bytes)
	h.local[r.key] = true
	if !wanted {
		m.Kick(r.prefix)
		return
	}
	if r.damaged {
		m.markDirty(true, r.prefix) // the copy may be gone instead of healed
	}
	m.clearMissing(h, r.key)
}

func (m *Mirror) clearMissing(h *inventory, key string) {
	m.recount([]lack{h.missing[key]}, nil)
	delete(h.missing, key)
}

// failed requeues an object after a failed fetch. The first finding that no peer has it does not
// count towards the backoff, because the peers did respond.
func (m *Mirror) failed(h *inventory, r fetchResult) {
	if r.damaged && r.nowhere {
		r.due = time.Now().Add(retryLost)
	} else if r.damaged {
		r.due = time.Now().Add(retryDamaged)
	}
	if r.nowhere && !slices.Contains(m.options.Catalog.Named(r.prefix), r.key) {
		m.clearMissing(h, r.key) // deleted since the last scan
		return
	}
	before := h.missing[r.key]
	l := before
	l.lost = l.lost || r.nowhere
	h.missing[r.key] = l
	m.recount([]lack{before}, []lack{l})
	switch {
	case l.lost && !before.lost:
		if m.options.Lost != nil && !r.damaged {
			m.options.Lost(r.key)
		}
		m.queue.add(r.want)
		m.log.Error("no member has a good copy of an object; reads that need it fail", "key", r.key, "err", r.err)
	case m.queue.failed(r.want, time.Now()):
		m.log.Warn("cannot fetch objects from peers; trying again with pauses", "key", r.key, "err", r.err)
	}
}

// Fetch gets a copy from a peer now, unless the local store has one. It may run in addition to
// MirrorOptions.Fetches. If the object is deleted meanwhile, the copy stays until a scan lists the
// local store.
func (m *Mirror) Fetch(ctx context.Context, key string) error {
	r := m.fetch(ctx, want{key: key}, false)
	if r.err != nil {
		m.count.Failures.Add(1)
		return r.err
	}
	m.count.fetch(r.bytes)
	return nil
}

// fetch downloads an object and stores it locally, unless there is a good copy by now.
func (m *Mirror) fetch(ctx context.Context, w want, damaged bool) fetchResult {
	r := fetchResult{want: w, damaged: damaged}
	if damaged {
		r.nowhere, r.err = m.options.Replace(ctx, w.key)
	} else if r.err = m.find(ctx, w.key); errors.Is(r.err, objstore.ErrNotFound) {
		var got Download
		if got, r.err = m.downloader.Get(ctx, w.key, nil); r.err == nil {
			r.bytes, r.err = int64(len(got.Content)), m.options.Local.Put(ctx, w.key, got.Content)
		}
		r.nowhere = got.Nowhere
	}
	r.nowhere = r.nowhere && (m.options.CatchUp == nil || m.options.CatchUp(ctx, w.key) == nil)
	return r
}
