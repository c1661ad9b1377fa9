package repair

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"ursula/core/base/iolock"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/cold/search"
	"ursula/core/objstore"
)

// Source is where a run looks for copies.
type Source struct {
	Name   string
	Stores []objstore.Store // never written to
	// Versions says that the objects are from different times. There is a store for each version of
	// a key.
	Versions bool
	// Cache says that the store is a node's cache, whose objects may have holes.
	Cache       bool
	Own         bool              // see search.Place
	SameCluster bool              // see search.Place
	Replicas    []*search.Replica // see search.Place
	Err         error             // why the source could not be opened
}

// maxFailures is the number of failed reads in a row after which a source is given up. Reads of
// archived or denied objects do not count.
const maxFailures = 16

var errUnreachable = errors.New("it does not answer")

// CachesOf returns the nodes' caches as sources. They belong after the stores, whose copies are
// whole.
func CachesOf(c Cluster, d Description) (all []Source) {
	for _, node := range d.Caches {
		store := StoreOf(c, &Copy{Node: node, Store: objstore.Location{URL: CacheURL}})
		all = append(all, Source{Name: cacheName(node), Stores: []objstore.Store{store}, Own: true, Cache: true})
	}
	return all
}

func cacheName(node string) string { return "the cache of " + strings.TrimSpace("node "+node) }

// sources are the Sources of a run.
type sources struct {
	options Options
	cluster Description

	opening iolock.Mutex
	opened  bool
	all     []*source

	mu      sync.Mutex
	current *finder
}

// source is a Source with its failures.
type source struct {
	Source
	progress *Progress
	// namesakes holds the storedKey of each copy that contradicts what the cluster knows of its
	// key.
	namesakes sync.Map
	empty     bool
	unproven  atomic.Bool // see search.Place
	// hidesCheckpoint says that a root or a backup's part could not be read.
	hidesCheckpoint atomic.Bool

	mu       sync.Mutex
	failure  error // the first one, or the one for which it was given up
	failures int   // consecutive failures
	givenUp  bool
}

// storedKey is a key in one of a source's stores.
type storedKey struct {
	store int
	key   string
}

// finder searches the sources that were not given up when it was made.
type finder struct {
	*search.Search
	places  []search.Place
	sources []*source
}

func newSources(d Description, o Options) *sources { return &sources{options: o, cluster: d} }

// use calls do, and again if that has failed because a source had to be given up.
func (s *sources) use(ctx context.Context, do func(*finder) error) error {
	s.open(ctx)
	for {
		f := s.finder()
		if err := do(f); err == nil || ctx.Err() != nil || !f.outdated() {
			return err
		}
	}
}

func (s *sources) open(ctx context.Context) {
	s.opening.Lock()
	defer s.opening.Unlock()
	if s.opened {
		return
	}
	s.opened = true
	for _, given := range s.options.Open(ctx, s.cluster) {
		each := &source{Source: given, progress: s.options.Progress, failure: given.Err, givenUp: given.Err != nil}
		each.empty = !given.Own && given.Err == nil && len(given.Replicas) == 0 && !slices.ContainsFunc(given.Stores, func(store objstore.Store) bool {
			for range store.List(ctx, "") {
				return true // the search reports an error
			}
			return false
		})
		s.all = append(s.all, each)
	}
}

func (s *sources) finder() *finder {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != nil && !s.current.outdated() {
		return s.current
	}
	f := new(finder)
	for _, each := range s.all {
		if each.isGivenUp() {
			continue
		}
		f.sources = append(f.sources, each)
		for i, store := range each.Stores {
			w := watched{store, each, i}
			f.places = append(f.places, search.Place{
				Name:        each.Name,
				Store:       w,
				Own:         each.Own,
				SameCluster: each.SameCluster,
				Replicas:    each.Replicas,
				Partial:     each.Cache,
				Mixed:       each.Versions,
				Namesake:    w.isNamesake,
				Unproven:    func() { each.unproven.Store(true) },
			})
		}
	}
	f.Search, s.current = search.New(f.places...), f
	return f
}

func (f *finder) outdated() bool { return slices.ContainsFunc(f.sources, (*source).isGivenUp) }

// describe reports each source, after all work has ended.
func (s *sources) describe(report func(Event), bytesLost bool) {
	for _, each := range s.all {
		e := Event{Kind: Searched, Source: each.Name, Err: each.failure}
		if each.givenUp {
			e.Kind = NotSearched
		} else if each.empty && e.Err == nil {
			e.Kind = Empty
		}
		report(e)
		if bytesLost && each.unproven.Load() {
			report(Event{Kind: Unproven, Source: each.Name})
		}
	}
	if s.opened {
		for _, node := range s.cluster.Unreachable {
			report(Event{Kind: NotSearched, Source: "node " + node, Err: errUnreachable})
		}
	}
}

func (s *source) isGivenUp() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.givenUp
}

// fail records a failure, and reports whether the source is given up.
func (s *source) fail(err error, giveUp bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !objcheck.IsWithheld(err) {
		s.failures++
	}
	giveUp = giveUp || s.failures >= maxFailures
	if s.failure == nil || giveUp && !s.givenUp {
		s.failure = err
	}
	s.givenUp = s.givenUp || giveUp
	return s.givenUp
}

// watched is a store of a source. It records a cold object, a root or a backup's part that cannot
// be read, and lets the search go on without it. Any other failure gives the source up, since a
// proof may depend on the answer.
type watched struct {
	objstore.Store
	source *source
	number int // index in source.Stores
}

// noteNamesake keeps the search from taking parts of a copy by its key, after the whole copy has
// been turned down.
func noteNamesake(place search.Place, key string) {
	if w, ok := place.Store.(watched); ok {
		w.source.namesakes.Store(storedKey{w.number, key}, true)
	}
}

// isNamesake distrusts all reusable keys of a source with an unreadable checkpoint, which might
// have shown that another history has used them.
func (w watched) isNamesake(key string) bool {
	_, ok := w.source.namesakes.Load(storedKey{w.number, key})
	return ok || w.source.hidesCheckpoint.Load()
}

func (w watched) outcome(ctx context.Context, key string, err error) error {
	_, isObject := coldobject.ParseAnyKey(key)
	_, isRoot := manifest.ParseRootKey(key)
	isCheckpoint := isRoot || isPart(key)
	switch {
	case ctx.Err() != nil, errors.Is(err, objstore.ErrNotFound):
	case err == nil, err == io.EOF:
		w.source.mu.Lock()
		w.source.failures = 0
		w.source.mu.Unlock()
	default:
		if isCheckpoint {
			w.source.hidesCheckpoint.Store(true)
		}
		if givenUp := w.source.fail(err, !isObject && !isCheckpoint); !givenUp {
			return objstore.ErrNotFound
		}
	}
	return err
}

func (w watched) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	n, err := w.Store.Get(ctx, key, dst, offset)
	w.source.progress.Read.Add(int64(n))
	return n, w.outcome(ctx, key, err)
}

func (w watched) Stat(ctx context.Context, key string) (objstore.Object, error) {
	o, err := w.Store.Stat(ctx, key)
	return o, w.outcome(ctx, key, err)
}

func (w watched) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for o, err := range w.Store.List(ctx, prefix) {
			if err != nil && ctx.Err() == nil {
				w.source.fail(err, true)
			}
			if !yield(o, err) {
				return
			}
		}
	}
}
