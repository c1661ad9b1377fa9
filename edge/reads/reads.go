// Package reads routes an edge's reads: to the archive (the object store) if its answer is
// equivalent to a node's, and otherwise to the nodes.
//
// Two kinds of answers are equivalent: a closed stream, and a page with a limit that ends before
// the archive's tail. Only deletion or expiry can change them. So the archive answers only if the
// edge has seen all deletions since the group's leader confirmed the archive's state, and none was
// of this stream. In all other cases the nodes answer. If they cannot, the archive answers and
// states the age of its data, but only where no client would mistake that for the current state.
//
// While a node answers, no read begins by waiting for the manifest: if the part that it needs is
// not cached, it asks the node, and Run loads that part for later reads.
//
// Invariants: a page belongs to one incarnation; only nodes report that a stream does not exist.
// The package does not know how nodes are reached, or the layout of the object store.
package reads

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"ursula/core/feed"
	"ursula/core/objstore"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/archive"
)

// Archive reads streams without nodes. *archive.Reader implements it. Its methods honour
// archive.CachedManifest.
type Archive interface {
	store.Reader
	// Confirmed returns when the group's leader last confirmed the archive's view of a stream. ok
	// is false if that is unknown.
	Confirmed(ctx context.Context, name stream.Name) (at time.Time, ok bool)
	// ReadIf is like Read, but fails before it fetches any bytes if wanted refuses the stream.
	ReadIf(ctx context.Context, name stream.Name, request store.ReadRequest, wanted func(*stream.Info) bool) (*store.Page, error)
	// Load caches the parts of the manifest that reads of a stream need.
	Load(ctx context.Context, name stream.Name)
}

// Options configure a Reader. The functions and Nodes are required.
type Options struct {
	Nodes store.Reader
	// Current reports whether Deletions has received all deletions that are older than a second.
	Current func() bool
	// Reachable reports whether any node is connected. Without one, the archive is asked first.
	Reachable func() bool
	// ServeStale allows the fallback to the archive even where clients would mistake stale data for
	// the current state.
	ServeStale bool
}

// Reader reads streams. All methods may be called concurrently.
type Reader struct {
	options   Options
	archive   atomic.Pointer[Archive]
	deletions deletions
	changed   *recentChanges
	open      openStreams
	loads     *loads
	direct    atomic.Uint64
}

var _ store.Reader = (*Reader)(nil)

// New returns a reader that uses only the nodes until Use is called.
func New(o Options) *Reader {
	return &Reader{options: o, changed: newRecentChanges(), loads: newLoads()}
}

// Run loads the parts of the manifest that reads have missed, until ctx ends.
func (r *Reader) Run(ctx context.Context) {
	r.loads.run(ctx, func(ctx context.Context, name stream.Name) { (*r.archive.Load()).Load(ctx, name) })
}

// loadIfMissed lets Run look up a stream if err says that the manifest was not cached.
func (r *Reader) loadIfMissed(name stream.Name, err error) {
	if errors.Is(err, objstore.ErrNotCached) {
		r.loads.request(name)
	}
}

// Use sets the archive.
func (r *Reader) Use(b Archive) { r.archive.Store(&b) }

// Deletions returns the consumer that must follow feed.Deletions.
func (r *Reader) Deletions() feed.Consumer { return &r.deletions }

// Deleted notes that a client of this edge has deleted a stream.
func (r *Reader) Deleted(name stream.Name) { r.deletions.add(name, anyIncarnation) }

// Changed notes that a client of this edge has created or changed a stream. id is its incarnation,
// 0 if that is not known.
func (r *Reader) Changed(name stream.Name, id uint64) {
	r.changed.note(name, cmp.Or(id, anyIncarnation))
}

// MayWait reports whether a reader may wait at the tail of an incarnation before it reads: the
// stream was open at its last read, has not been deleted as far as the edge has heard, and reads do
// not renew it.
func (r *Reader) MayWait(name stream.Name, id uint64) bool {
	return r.open.hasWithoutTTL(name, id) && !r.deletions.has(name, id, 0)
}

// Direct returns how many answers needed no node.
func (r *Reader) Direct() uint64 { return r.direct.Load() }

// Head implements store.Reader.
func (r *Reader) Head(ctx context.Context, name stream.Name) (stream.Info, error) {
	cached := archive.CachedManifest(ctx)
	if b, at := r.trustedArchive(cached, name, false); b != nil {
		if info, err := r.head(cached, b, at, name); err == nil {
			return info, nil
		}
	}
	return withFallback(ctx, r, func(ctx context.Context, from store.Reader) (stream.Info, error) { return from.Head(ctx, name) })
}

var errNeedsNode = errors.New("a node has to answer")

func (r *Reader) head(ctx context.Context, b Archive, at time.Time, name stream.Name) (stream.Info, error) {
	ctx, cancel := context.WithTimeout(ctx, archiveTimeout)
	defer cancel()
	info, err := b.Head(ctx, name)
	r.loadIfMissed(name, err)
	if err == nil && !(info.Closed && r.stillValid(&info, at)) {
		err = errNeedsNode
	}
	if err == nil {
		r.direct.Add(1)
	}
	return info, err
}

// Read implements store.Reader.
func (r *Reader) Read(ctx context.Context, name stream.Name, request store.ReadRequest) (*store.Page, error) {
	if page := r.read(ctx, name, request); page != nil {
		return page, nil
	}
	page, err := withFallback(ctx, r, func(ctx context.Context, from store.Reader) (*store.Page, error) {
		return from.Read(ctx, name, request)
	})
	if err == nil {
		r.open.note(name, &page.Info)
	}
	return page, err
}

// read returns the archive's page, or nil if it may differ from a node's.
func (r *Reader) read(ctx context.Context, name stream.Name, request store.ReadRequest) *store.Page {
	// A catch-up stays with its source, because a change would drop what that has read ahead.
	if origin := request.CatchUp.Origin(request.From); origin == nil {
		ctx = archive.CachedManifest(ctx)
	} else if !archive.IsOrigin(origin) {
		return nil
	}
	b, at := r.trustedArchive(ctx, name, request.Limited)
	if b == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, archiveTimeout)
	defer cancel()
	// Finding the end of a page can take a request. A live stream must not wait for that in vain.
	page, err := b.ReadIf(ctx, name, request, func(info *stream.Info) bool {
		return (info.Closed || request.Limited) && r.stillValid(info, at)
	})
	if err != nil {
		r.loadIfMissed(name, err)
		return nil
	}
	settled := page.Info.Closed || request.Limited && !page.AtTail && !request.StartMayMove(&page.Info)
	if !settled || request.MayBeForSuccessor(&page.Info) || !r.stillValid(&page.Info, at) {
		page.Release()
		return nil
	}
	page.Info.Age = 0 // its bytes are current. The tail of an open stream stays unconfirmed
	r.direct.Add(1)
	return page
}

// archiveTimeout is how long a read waits for the archive before it asks a node.
const archiveTimeout = time.Second

// trustedArchive returns the archive, and when its view of a stream was confirmed. It returns nil
// if a deletion may have been missed since, if that time is unknown, or if the archive is unlikely
// to have the answer.
func (r *Reader) trustedArchive(ctx context.Context, name stream.Name, limited bool) (b Archive, at time.Time) {
	known := r.archive.Load()
	if known == nil || !limited && r.open.has(name) {
		return nil, at
	}
	if !r.options.Current() {
		return nil, at
	}
	ctx, cancel := context.WithTimeout(ctx, archiveTimeout)
	defer cancel()
	at, ok := (*known).Confirmed(ctx, name)
	if !ok {
		r.loads.request(name)
	}
	if !ok || at.Before(r.deletions.since()) {
		return nil, at
	}
	return *known, at
}

// stillValid reports whether the edge knows of no deletion or change that invalidates a stream
// confirmed at the given time. It is false for a stream with a sliding TTL, which a node must
// renew.
func (r *Reader) stillValid(info *stream.Info, at time.Time) bool {
	return info.Expiry.TTL < 0 && !r.deletions.has(info.Name, info.CurrentIncarnation(), 0) && r.changed.allows(info.Name, info.CurrentIncarnation(), at)
}

// fallback reads from the archive while no node answers. It refuses streams that the edge knows to
// be deleted.
type fallback struct {
	Archive
	deletions *deletions
	stale     bool // Options.ServeStale
}

// Head implements store.Reader.
func (s fallback) Head(ctx context.Context, name stream.Name) (stream.Info, error) {
	info, err := s.Archive.Head(ctx, name)
	if err == nil && !s.mayServe(&info, false) {
		err = errNeedsNode
	}
	return info, err
}

// Read implements store.Reader.
func (s fallback) Read(ctx context.Context, name stream.Name, request store.ReadRequest) (*store.Page, error) {
	page, err := s.Archive.Read(ctx, name, request)
	if err == nil && !s.mayServe(&page.Info, request.Limited || request.Live) {
		page.Release()
		return nil, errNeedsNode
	}
	return page, err
}

// mayServe reports whether the fallback may answer for a stream. A client that makes no further
// read treats one response as the whole stream, even without Stream-Up-To-Date, so it needs a node
// if the stream is open.
func (s fallback) mayServe(info *stream.Info, readsOn bool) bool {
	return !s.deletions.has(info.Name, info.CurrentIncarnation(), time.Duration(info.Age)*time.Second) && (info.Closed || readsOn || s.stale)
}

var errUnreachable = errors.New("no node can be reached")

// withFallback asks the nodes, and the archive if they are unavailable. While no node is connected,
// it asks the archive first, and waits for the nodes only if that fails. It never returns the
// archive's errors, which are not authoritative.
func withFallback[T any](ctx context.Context, r *Reader, ask func(context.Context, store.Reader) (T, error)) (answer T, err error) {
	b := r.archive.Load()
	if b == nil {
		return ask(ctx, r.options.Nodes)
	}
	err = errUnreachable
	if r.options.Reachable() {
		asking, stop := r.whileReachable(ctx)
		answer, err = ask(asking, r.options.Nodes)
		if err != nil && context.Cause(asking) == errUnreachable {
			err = errUnreachable
		}
		stop()
	}
	if err == errUnreachable || errors.Is(err, store.ErrUnavailable) {
		if old, err := ask(ctx, fallback{*b, &r.deletions, r.options.ServeStale}); err == nil {
			return old, nil
		}
	}
	if err == errUnreachable {
		return ask(ctx, r.options.Nodes)
	}
	return answer, err
}

// reachablePoll is how often a waiting read checks that some node is still connected.
const reachablePoll = 500 * time.Millisecond

// whileReachable returns a context that is canceled with errUnreachable when no node is connected
// any more.
func (r *Reader) whileReachable(ctx context.Context) (asking context.Context, stop func()) {
	asking, end := context.WithCancelCause(ctx)
	late := time.AfterFunc(reachablePoll, func() {
		tick := time.NewTicker(reachablePoll)
		defer tick.Stop()
		for r.options.Reachable() {
			select {
			case <-tick.C:
			case <-asking.Done():
				return
			}
		}
		end(errUnreachable)
	})
	return asking, func() {
		late.Stop()
		end(nil)
	}
}
