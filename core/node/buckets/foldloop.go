package buckets

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/node/replica"
	"ursula/core/stream"
)

const (
	// FoldEvery is the pause between two rounds of the Folder.
	FoldEvery = time.Second
	// maxWritten bounds the streams that wait for the next round. Beyond it, their buckets are scanned again.
	maxWritten = 1 << 16
	// scanPages is how many pages of streams a round lists for the scans of one group.
	scanPages = 16
	// failurePause follows a failed fold of a stream, which may have cost much.
	failurePause = 10 * time.Second
	// warnEvery is the shortest time between two warnings.
	warnEvery = time.Minute
)

// writtenStreams is the set of the streams that the next round looks at.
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

// foldLoop is the state of Folder.Run.
//
// Writes tell it which streams may need a fold. It cannot have heard of those before the setting or its leadership, so it
// also scans the entries of a bucket's streams in a group, once for each term and value of the setting.
type foldLoop struct {
	*Folder
	buckets map[string]bool // the setting of each bucket that has had it while this node ran
	scans   map[scanID]*scan
	failed  map[stream.Name]time.Time // until when a stream is left alone
	warned  time.Time
}

type scanID struct {
	group  uint32
	bucket string
}

type scan struct {
	term    uint64
	setting bool
	next    stream.Name // "" at the end
	again   bool        // start over at the end
}

// Run folds streams until ctx ends.
func (f *Folder) Run(ctx context.Context) {
	l := foldLoop{Folder: f, buckets: make(map[string]bool), scans: make(map[scanID]*scan), failed: make(map[stream.Name]time.Time)}
	for known := (*settings)(nil); ctx.Err() == nil; {
		if now := f.o.Policy.known.Load(); now != known {
			known = now
			l.adopt(known)
		}
		if len(l.buckets) == 0 {
			select {
			case <-ctx.Done():
			case <-known.replaced:
			}
			continue
		}
		l.round(ctx)
		_ = backoff.Sleep(ctx, FoldEvery)
	}
}

func (l *foldLoop) adopt(known *settings) {
	for name := range l.buckets {
		if _, exists := known.buckets[name]; !exists && name != stream.DefaultBucket {
			delete(l.buckets, name)
		} else {
			l.buckets[name] = false
		}
	}
	active := false
	for name, b := range known.buckets {
		if b.Settings.CompactState {
			l.buckets[name], active = true, true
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
	maps.DeleteFunc(l.failed, func(_ stream.Name, until time.Time) bool { return time.Now().After(until) })
	names, overflow := l.written.take()
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if g := l.o.Groups.Get(l.o.Groups.CurrentGroup(name)); g != nil && g.Engine.Leads() {
			info, err := stat(g, name)
			if err == nil {
				l.visit(ctx, g, &info)
			} else if !changedMeanwhile(err) {
				l.written.add(name)
			}
		}
	}
	if overflow {
		for _, s := range l.scans {
			s.again = true
		}
	}
	for _, g := range l.o.Groups.All() {
		if term := g.Engine.Term(); term != 0 {
			l.scanGroup(ctx, g, term)
		}
	}
}

// visit updates a stream's fold, and has the next round look again unless that is done.
func (l *foldLoop) visit(ctx context.Context, g *replica.Group, info *stream.Info) {
	before := info.Fold
	if time.Now().Before(l.failed[info.Name]) {
		l.written.add(info.Name)
		return
	}
	err := l.update(ctx, g, info, l.buckets[info.Name.Bucket()])
	if err != nil || info.Fold != before && due(info) {
		l.written.add(info.Name)
	}
	if err == nil || changedMeanwhile(err) || ctx.Err() != nil {
		return
	}
	if len(l.failed) < maxWritten {
		l.failed[info.Name] = time.Now().Add(failurePause)
	}
	if time.Since(l.warned) >= warnEvery {
		l.warned = time.Now()
		l.o.Logger.Warn("cannot yet compact a State stream", "stream", info.Name, "error", err)
	}
}

// scanGroup continues the scans of a group that this node leads.
func (l *foldLoop) scanGroup(ctx context.Context, g *replica.Group, term uint64) {
	pages, confirmed := 0, false
	for bucket, setting := range l.buckets {
		id, prefix := scanID{g.ID, bucket}, bucket+"/"
		s := l.scans[id]
		if s == nil || s.term != term || s.setting != setting || s.again && s.next == "" {
			s = &scan{term: term, setting: setting, next: stream.Name(prefix)}
			l.scans[id] = s
		}
		for s.next != "" {
			if pages == scanPages || !confirmed && g.Confirm(ctx) != nil { // a new leader may not have applied all yet
				return
			}
			confirmed = true
			listed, err := g.Streams(prefix, s.next, replica.MaxListed)
			if err != nil {
				return
			}
			if s.next = ""; len(listed.Streams) == replica.MaxListed {
				s.next, pages = listed.Streams[replica.MaxListed-1].Name+"\x00", pages+1
			}
			for i := range listed.Streams {
				l.visit(ctx, g, &listed.Streams[i])
			}
		}
	}
}
