package peerstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"ursula/core/base/ask"
	"ursula/core/base/formats"
	"ursula/core/objstore"
)

// inventory caches the result of a group's last scan, so that the next scan asks the local store
// only about new objects.
//
// Invariants: no key is in both maps; every missing object is queued or being fetched.
type inventory struct {
	local   map[string]bool         // objects in the local store; referenced, or not yet forgotten
	missing map[string]missingState // referenced, but not in the local store
}

// missingState is the state of a missing object. Zero means that it is not missing.
type missingState byte

const (
	pending missingState = iota + 1 // waiting to be fetched
	lost                            // still retried, but every peer has reported no intact copy
)

func (h *inventory) lost() (n int64) {
	for _, l := range h.missing {
		if l == lost {
			n++
		}
	}
	return n
}

// scan reconciles the inventories with the replicated state, if a scan is due.
func (m *Mirror) scan(ctx context.Context) {
	now := time.Now()
	if !now.Before(m.fullScanAt) {
		m.fullScanAt = now.Add(m.options.Every)
		m.markDirty(true, m.options.Catalog.Prefixes()...)
	} else if m.scanAt.IsZero() || now.Before(m.scanAt) {
		return
	}
	m.scanAt = time.Time{}
	for prefix, list := range m.takeDirty() {
		if err := m.scanGroup(ctx, prefix, list); err != nil && ctx.Err() == nil {
			m.log.Warn("cannot look through the local objects; trying again", "prefix", prefix, "err", err)
			m.markDirty(list, prefix)
		}
		m.count.Due.Add(-1)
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
	fresh := &inventory{local: make(map[string]bool), missing: make(map[string]missingState)}
	for _, key := range m.options.Catalog.Named(prefix) {
		if err := m.classify(ctx, key, old, fresh); err != nil {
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
	m.count.Missing.Add(int64(len(fresh.missing) - len(old.missing)))
	m.count.Lost.Add(fresh.lost() - old.lost())
	for key := range fresh.missing {
		if old.missing[key] == 0 {
			m.queue.add(want{prefix, key})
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

// find returns objstore.ErrNotFound if the local copy is absent or has a wrong size.
func (m *Mirror) find(ctx context.Context, key string) error {
	object, err := m.options.Local.Stat(ctx, key)
	if err == nil && !m.fits(key, object.Size) {
		return objstore.ErrNotFound
	}
	return err
}

// classify records in fresh whether a referenced object is local or missing.
func (m *Mirror) classify(ctx context.Context, key string, old, fresh *inventory) error {
	if old.local[key] {
		fresh.local[key] = true
		return nil
	}
	if l := old.missing[key]; l != 0 {
		fresh.missing[key] = l
		return nil
	}
	err := m.find(ctx, key)
	switch {
	case err == nil:
		fresh.local[key] = true
	case errors.Is(err, objstore.ErrNotFound):
		fresh.missing[key] = pending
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

// errDamaged says that the copy of a peer is damaged.
var errDamaged = errors.New("verify")

type fetchResult struct {
	want
	bytes   int64 // 0 when a push was faster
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
		if m.inventory(w.prefix).missing[w.key] == 0 {
			continue // deleted while it waited
		}
		m.inFlight++
		go func() { m.results <- m.fetch(ctx, w) }()
	}
}

// finishFetch records the result of a fetch. An object that lost its references meanwhile is
// recorded as local too, so that a later scan deletes it once it is forgotten.
func (m *Mirror) finishFetch(r fetchResult) {
	m.inFlight--
	h := m.inventory(r.prefix)
	wanted := h.missing[r.key] != 0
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
	m.clearMissing(h, r.key)
}

func (m *Mirror) clearMissing(h *inventory, key string) {
	if h.missing[key] == lost {
		m.count.Lost.Add(-1)
	}
	m.count.Missing.Add(-1)
	delete(h.missing, key)
}

// failed requeues an object after a failed fetch. The first finding that no peer has it does not
// count towards the backoff, because the peers did respond.
func (m *Mirror) failed(h *inventory, r fetchResult) {
	switch {
	case r.nowhere && !slices.Contains(m.options.Catalog.Named(r.prefix), r.key):
		m.clearMissing(h, r.key) // deleted since the last scan
	case r.nowhere && h.missing[r.key] == pending:
		h.missing[r.key] = lost
		m.count.Lost.Add(1)
		if m.options.Lost != nil {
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
	r := m.fetch(ctx, want{key: key})
	if r.err != nil {
		m.count.Failures.Add(1)
		return r.err
	}
	m.count.fetch(r.bytes)
	return nil
}

// fetch downloads an object, verifies it, and stores it locally.
func (m *Mirror) fetch(ctx context.Context, w want) fetchResult {
	if err := m.find(ctx, w.key); !errors.Is(err, objstore.ErrNotFound) {
		return fetchResult{want: w, err: err}
	}
	asked, replied := 0, 0
	content, err := fromPeers(ctx, &m.sources, ask.OneAtATime, w.key, nil, func(ctx context.Context, peer string, _ []byte) ([]byte, error) {
		content, err := m.download(ctx, peer, w.key)
		asked++
		if conclusive(err) {
			replied++
		}
		return content, err
	})
	if err != nil {
		nowhere, catchUp := asked > 0 && asked == replied, m.options.CatchUp
		return fetchResult{want: w, err: err, nowhere: nowhere && (catchUp == nil || catchUp(ctx, w.key) == nil)}
	}
	return fetchResult{want: w, bytes: int64(len(content)), err: m.options.Local.Put(ctx, w.key, content)}
}

// conclusive reports whether err means that a peer responded, and has no usable copy.
func conclusive(err error) bool {
	return errors.Is(err, objstore.ErrNotFound) || errors.Is(err, errDamaged) || errors.Is(err, objstore.ErrTooLarge)
}

// download reads and verifies a whole object from a single peer, so that damage can be attributed
// to that peer's copy.
func (m *Mirror) download(ctx context.Context, peer, key string) ([]byte, error) {
	object, err := m.options.Remote.Stat(ctx, peer, key)
	if err != nil {
		return nil, err
	}
	if object.Size > m.options.MaxObject {
		return nil, fmt.Errorf("%w: %d bytes", objstore.ErrTooLarge, object.Size)
	}
	content := make([]byte, object.Size)
	err = objstore.Confirm(key, func() ([]byte, bool, error) {
		if n, err := m.options.Remote.Get(ctx, peer, key, content, 0); n < len(content) {
			if err == io.EOF {
				err = io.ErrUnexpectedEOF
			}
			return nil, false, err
		}
		err := m.options.Catalog.Verify(key, content)
		if err == nil || errors.Is(err, formats.ErrNewer) {
			return nil, false, err
		}
		ctx = objstore.Reread(ctx)
		return content, true, fmt.Errorf("%w: %w", errDamaged, err)
	})
	if err != nil {
		return nil, err
	}
	return content, nil
}
