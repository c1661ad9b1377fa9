package buckets

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/node/replica"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

const (
	// FoldEvery is the pause between two rounds of the Folder.
	FoldEvery = time.Second
	// maxWritten bounds the streams that wait for the next round. Beyond it, their buckets are
	// scanned again.
	maxWritten = 1 << 16
	// scanPages is how many pages of streams a round lists for the scans of one group.
	scanPages = 16
)

// writtenStreams is the set of streams that the next round checks.
type writtenStreams struct {
	mu       sync.Mutex
	names    map[stream.Name]struct{}
	overflow bool
}

func (w *writtenStreams) add(name stream.Name) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.names == nil {
		w.names = make(map[stream.Name]struct{})
	}
	if len(w.names) < maxWritten {
		w.names[name] = struct{}{}
	} else {
		w.overflow = true
	}
}

func (w *writtenStreams) take() (names map[stream.Name]struct{}, overflow bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	names, overflow, w.names, w.overflow = w.names, w.overflow, nil, false
	return names, overflow
}

// Applied notes the streams that a log entry has written. It does not block.
func (f *Folder) Applied(g *replica.Group, events []stream.Event) {
	wanted := f.wanted.Load()
	if wanted == nil || f.o.Groups.Clustered() && !g.Leads() {
		return
	}
	for i := range events {
		if e := &events[i]; e.To >= minUnfolded && !e.Gone && (*wanted)[e.Name.Bucket()] {
			f.written.add(e.Name)
		}
	}
}

// foldLoop finds the streams that need a job.
//
// Writes identify the streams that may need a fold. The loop misses those that precede the setting
// or this node's leadership, so it also scans the entries of a bucket's streams in a group, once
// for each scanReason.
type foldLoop struct {
	*Folder
	buckets map[string]bool // the setting of each bucket that has had it while this node ran
	scans   map[scanID]*scan
}

type scanID struct {
	group  uint32
	bucket string
}

type scanReason struct {
	term    uint64 // term in which this node leads, or 0
	losses  int64
	setting bool
}

type scan struct {
	scanReason
	next  stream.Name // "" at the end
	again bool        // start over at the end
}

// Run folds streams until ctx ends.
func (f *Folder) Run(ctx context.Context) {
	l := foldLoop{Folder: f, buckets: make(map[string]bool), scans: make(map[scanID]*scan)}
	var workers sync.WaitGroup
	defer workers.Wait()
	workers.Go(func() { f.work(ctx, f.quick) })
	workers.Go(func() { f.work(ctx, f.slow) })
	for seen := (*revision)(nil); ctx.Err() == nil; {
		if now := f.o.Policy.known.latest.Load(); now != seen {
			seen = now
			l.adopt(f.o.Policy.known)
		}
		if len(l.buckets) == 0 {
			seen.await(ctx, func(s namespace.Settings) bool { return bool(s.CompactState) })
			seen = nil // so that it is not kept during the wait
			continue
		}
		l.round(ctx)
		_ = backoff.Sleep(ctx, FoldEvery)
	}
}

func (l *foldLoop) adopt(known *cache) {
	for name := range l.buckets {
		if !known.has(name) && name != stream.DefaultBucket {
			delete(l.buckets, name)
		} else {
			l.buckets[name] = false
		}
	}
	active := false
	for b := range known.all() {
		if b.Settings.CompactState {
			l.buckets[b.Name], active = true, true
		}
	}
	if active {
		l.wanted.Store(new(maps.Clone(l.buckets)))
	} else {
		l.wanted.Store(nil)
	}
	maps.DeleteFunc(l.scans, func(id scanID, _ *scan) bool {
		_, wanted := l.buckets[id.bucket]
		return !wanted
	})
}

func (l *foldLoop) round(ctx context.Context) {
	names, overflow := l.written.take()
	for _, name := range append(slices.Sorted(maps.Keys(names)), l.pauses.ended()...) {
		g := l.o.Groups.Get(l.o.Groups.CurrentGroup(name))
		if g == nil {
			continue
		}
		if info, err := stat(g, name); err == nil && !l.offer(g, &info) || err != nil && !changedMeanwhile(err) {
			l.written.add(name)
		}
	}
	if overflow {
		for _, s := range l.scans {
			s.again = true
		}
	}
	for _, g := range l.o.Groups.All() {
		if now := (scanReason{term: g.Engine.Term(), losses: l.losses.Load()}); now != (scanReason{}) {
			l.scanGroup(ctx, g, now)
		}
	}
}

// offer queues a job if a stream needs one. It reports false if the queue is full.
func (l *foldLoop) offer(g *replica.Group, info *stream.Info) bool {
	return !l.hasWork(g, info) || l.enqueue(foldJob{name: info.Name})
}

// scanGroup continues the scans of a group.
func (l *foldLoop) scanGroup(ctx context.Context, g *replica.Group, now scanReason) {
	pages, confirmed := 0, false
	for bucket, setting := range l.buckets {
		id, prefix := scanID{g.ID, bucket}, bucket+"/"
		s := l.scans[id]
		now.setting = setting
		if s == nil || s.scanReason != now || s.again && s.next == "" {
			s = &scan{scanReason: now, next: stream.Name(prefix)}
			l.scans[id] = s
		}
		for full := false; s.next != "" && !full; {
			// A new leader may not have applied all entries yet.
			if pages == scanPages || !confirmed && g.Confirm(ctx) != nil {
				return
			}
			confirmed = true
			listed, err := g.Streams(ctx, prefix, s.next, replica.MaxListed)
			if err != nil {
				break
			}
			s.next = ""
			if len(listed.Streams) == replica.MaxListed {
				s.next, pages = listed.Streams[replica.MaxListed-1].Name+"\x00", pages+1
			}
			for i := 0; i < len(listed.Streams) && !full; i++ {
				if full = !l.offer(g, &listed.Streams[i]); full {
					s.next = listed.Streams[i].Name
				}
			}
		}
	}
}
