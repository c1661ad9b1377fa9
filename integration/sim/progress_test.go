package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/node/datadir"
	"ursula/core/stream"
)

const (
	// progressPrefix begins the statistics that count what was seen to happen in time.
	progressPrefix = "progress/"

	checkedCheckpoint, checkedDeletion, checkedJournal = "checkpoint", "deletion", "short journal"
	checkedRotation                                    = "rotation"

	// erraticStore counts the sick nodes of which only some requests to the store fail or are slow.
	erraticStore = progressPrefix + "suspended beside an erratic store"

	progressEvery = 5 * time.Second
	// probePrefix begins the names of the streams whose creation a checkpoint must show.
	probePrefix = "probes/"

	// The bounds of core/cold/DESIGN.md, docs/internals/store-health.md and
	// docs/reference/limits.md.

	// roundTime bounds a round of a node's jobs in the store, besides their requests.
	roundTime = 3 * time.Second
	// handOffTime is the time for a leader to notice that it cannot write a checkpoint, and to be
	// replaced.
	handOffTime = 30 * time.Second
	// journalSegments is the limit per shard: 17, and one each for an idle shard, a large append
	// and a snapshot.
	journalSegments = 20
	// stalledJournal multiplies journalSegments on a node with a group that cannot take snapshots.
	stalledJournal = 4
	gracePerIndex  = 4 // times its index more, on a leader whose follower lags
)

func progressKinds() []string {
	return []string{checkedCheckpoint, checkedDeletion, checkedJournal, checkedRotation}
}

// progress checks that background work keeps to the bounds of the manual. It looks at the object
// store and the disks, and believes no report of a server. A bound applies once the cluster, or its
// majority in the liveness mode, has been healthy for calm, also to work that became due before.
type progress struct {
	*Cluster
	load *load

	mu     sync.Mutex
	probes map[string]time.Time // when each probe was acknowledged, until a checkpoint has it

	store  string // the URL to which the next fields refer
	roots  map[uint32]*checkpoint
	split  time.Time // when the last new group was seen
	moving bool      // the cluster has changed its store, and not recovered yet
	// inherited holds the objects from before a split or a change of store, which other groups or
	// backups in another store may keep.
	inherited map[string]bool
	// objects maps each object that has had bytes of a stream to the time since when nothing needs
	// it; zero while something does.
	objects  map[string]time.Time
	rotation rotation
	known    []*Server // the nodes whose backup schedules the cluster has had time to learn

	long map[*process]time.Time // when each journal exceeded its limit
}

// checkpoint is what a root refers to.
type checkpoint struct {
	*manifest.Root
	elected time.Time // when the root's term was first seen
	streams map[string]bool
	objects map[string]bool // objects with bytes of the streams
}

func newProgress(l *load) *progress {
	return &progress{
		Cluster: l.cluster, load: l, probes: map[string]time.Time{}, long: map[*process]time.Time{},
		store: l.cluster.Plan.Config.Cold.Store.URL, roots: map[uint32]*checkpoint{}, objects: map[string]time.Time{},
		rotation: rotation{cluster: l.cluster}, known: l.cluster.Nodes(),
	}
}

// watchProgress checks until stop is called.
func watchProgress(l *load) (stop func()) {
	p := newProgress(l)
	ctx, cancel := context.WithCancel(context.Background())
	var both sync.WaitGroup
	both.Go(func() { p.probe(ctx) })
	both.Go(func() {
		for sleep(ctx, progressEvery) && !p.Failed() {
			if err := errors.Join(p.checkStore(), p.checkJournals()); err != nil {
				p.Fail(fmt.Errorf("progress, without a fault for %v: %w", l.undisturbed().Round(time.Second), err))
			}
		}
	})
	return func() {
		cancel()
		both.Wait()
	}
}

// probe creates empty streams. Their names lead to random groups.
func (p *progress) probe(ctx context.Context) {
	r := p.Plan.Rand("probes")
	for n := 0; sleep(ctx, between(r, progressEvery/2, 2*progressEvery)); n++ {
		if !hasStore(p.Cluster) {
			continue
		}
		name, client := fmt.Sprint(probePrefix, n), pick(r, *p.load.serving.Load()...).Wire()
		attempt, cancel := context.WithTimeout(context.Background(), progressEvery)
		if reply, err := client.Create(attempt, name, nil); err == nil && reply.OK() {
			p.mu.Lock()
			p.probes[stream.DefaultBucket+"/"+name] = time.Now()
			p.mu.Unlock()
		}
		cancel()
		client.CloseIdleConnections()
	}
}

// recovered returns when the cluster has got over its last disturbance, or will have.
func (p *progress) recovered() time.Time {
	l := p.load
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.disturbers) > 0 {
		return time.Now().Add(calm)
	}
	return l.disturbed.Add(calm)
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// turns returns how long a job that is due may take, with its wait for the jobs of the other
// groups.
func (p *progress) turns() time.Duration {
	wait := time.Duration(max(len(p.roots), p.Plan.Config.Groups)+1) * (roundTime + 2*p.Plan.UploadTime)
	if len(*p.load.serving.Load()) < len(p.Servers()) || slices.ContainsFunc(p.Nodes(), (*Server).hasDamage) {
		wait += handOffTime
	}
	return wait
}

func (p *progress) checkStore() error {
	d := p.Nodes()[0].Config.Cold.Store
	if d.URL != p.store {
		p.store, p.moving, p.roots, p.objects = d.URL, true, map[uint32]*checkpoint{}, map[string]time.Time{}
		p.rotation.kept = nil
	}
	if !d.Shared() {
		return nil
	}
	ctx, present, pinned := context.Background(), map[string]bool{}, map[uint32]uint64{}
	store, err := p.OpenStore(ctx, d)
	if err != nil {
		return err
	}
	for object, err := range store.List(ctx, "") {
		if err != nil {
			return err
		}
		present[object.Key] = true
	}
	if p.moving = p.moving && time.Now().Before(p.recovered()); p.moving {
		p.inherited = present
	}
	for key := range present {
		if group, ok := manifest.ParseRootKey(key); ok {
			if p.roots[group] == nil && int(group) >= p.Plan.Config.Groups {
				p.split, p.inherited = time.Now(), present
			}
			p.readRoot(ctx, store, group)
		} else if id, group, ok := manifest.ParseBackupKey(key); ok {
			if part, err := manifest.ReadBackup(ctx, store, id, group); err == nil {
				pinned[group] = max(pinned[group], part.To)
			}
		}
	}
	return errors.Join(p.checkCheckpoints(), p.checkDeletions(present, pinned), p.checkRotation())
}

// storeRecovered is recovered for work in the store. A node with an erratic store keeps its
// leaderships until enough requests have failed, which is a matter of chance, so no time is certain
// to suffice.
func (p *progress) storeRecovered() time.Time {
	p.Cluster.mu.Lock()
	erratic := p.counts[erraticStore] > 0
	p.Cluster.mu.Unlock()
	if erratic && slices.ContainsFunc(p.Nodes(), func(s *Server) bool { return s.sick.Load() }) {
		return time.Now().Add(calm)
	}
	return p.recovered()
}

// readRoot keeps the last root that it could read. While a cluster changes its store, the tables
// may be in the former one.
func (p *progress) readRoot(ctx context.Context, store coldstore.Store, group uint32) {
	root, err := manifest.ReadRoot(ctx, store, group)
	last := p.roots[group]
	if err != nil || last != nil && last.Nonce == root.Nonce {
		return
	}
	next := &checkpoint{root, time.Now(), map[string]bool{}, map[string]bool{}}
	if last != nil && last.Term == root.Term {
		next.elected = last.elected
	}
	err = manifest.Each(ctx, store, root, func(name string, entry []byte) error {
		e, err := stream.DecodeEntry(entry)
		if next.streams[name] = true; err != nil {
			return err
		}
		for _, object := range e.Objects() {
			next.objects[coldobject.Of(group, object).Key()] = true
		}
		return nil
	})
	if err == nil {
		p.roots[group] = next
	}
}

// checkCheckpoints wants each acknowledged change in a checkpoint after one interval.
func (p *progress) checkCheckpoints() error {
	recovered, turns := p.storeRecovered(), p.turns()
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, acked := range p.probes {
		found := false
		for _, root := range p.roots {
			found = found || root.streams[name]
		}
		// After a split, the parent waits for a heartbeat.
		due := latest(acked.Add(p.Plan.Config.Cold.Interval), recovered, p.split.Add(2*manifest.HeartbeatEvery))
		if found {
			delete(p.probes, name)
			p.Count(progressPrefix+checkedCheckpoint, 1)
		} else if time.Since(due) > turns {
			return fmt.Errorf("no checkpoint has %s, which was created %v ago", name, time.Since(acked).Round(time.Second))
		}
	}
	return nil
}

// checkDeletions wants an object without live bytes deleted after the grace period, which begins
// again with each election. pinned has the highest number of an object that a backup may keep, by
// group.
func (p *progress) checkDeletions(present map[string]bool, pinned map[uint32]uint64) error {
	needed := map[string]bool{}
	for _, root := range p.roots {
		for key := range root.objects {
			needed[key], p.objects[key] = true, time.Time{}
		}
		for _, key := range root.Keys() {
			needed[key] = true
		}
	}
	recovered, turns := p.storeRecovered(), p.turns()
	for key, since := range p.objects {
		id, _ := coldobject.ParseKey(key)
		to, saved := pinned[id.Group]
		switch root := p.roots[id.Group]; {
		case !present[key]:
			if delete(p.objects, key); !since.IsZero() {
				p.Count(progressPrefix+checkedDeletion, 1)
			}
		case needed[key] || root == nil || p.inherited[key] || len(pinned) > 0 && (!saved || id.Object <= to):
			p.objects[key] = time.Time{}
		case since.IsZero():
			p.objects[key] = time.Now()
		case time.Since(latest(since, recovered, root.elected)) > p.Plan.Config.Cold.Grace+turns:
			return fmt.Errorf("%s is not deleted, although nothing has needed it for %v", key, time.Since(since).Round(time.Second))
		}
	}
	return nil
}

// checkJournals wants the journal of each node with a working disk within its limit. It may be
// longer while groups take snapshots.
func (p *progress) checkJournals() error {
	if time.Now().Before(p.recovered()) {
		clear(p.long)
		return nil
	}
	for _, s := range p.Nodes() {
		process, segment := s.last(), p.Plan.Config.SegmentBytes
		if !s.Running() || !process.serves() {
			delete(p.long, process)
			continue
		}
		size, limit := s.journalBytes(), journalSegments*int64(p.Plan.Shards)*segment
		if s.hasDamage() {
			limit *= stalledJournal
		}
		if len(p.Nodes()) > 1 {
			limit += gracePerIndex * s.bytesIn(datadir.IndexPath(s.Config.Data))
		}
		switch since, long := p.long[process]; {
		case size <= limit:
			if delete(p.long, process); size > limit/2 {
				p.Count(progressPrefix+checkedJournal, 1)
			}
		case !s.hasSoundDisk():
			delete(p.long, process)
		case !long:
			p.long[process] = time.Now()
		case time.Since(since) >= 4*progressEvery:
			return fmt.Errorf("the journal of %s has %d bytes, and has had more than %d for %v", s, size, limit, time.Since(since))
		}
	}
	return nil
}

// hasSoundDisk reports whether the disk has neither a fault nor a lack of space.
func (s *Server) hasSoundDisk() bool {
	free, err := s.FS().Free(s.Config.Data)
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.diskFaults) == 0 && err == nil && free >= volumeBytes
}

func (s *Server) journalBytes() int64 { return s.bytesIn(datadir.JournalPath(s.Config.Data)) }

// bytesIn returns the size of the files in a directory.
func (s *Server) bytesIn(dir string) (total int64) {
	files := s.FS()
	names, _ := files.List(dir)
	for _, name := range names {
		size, _ := files.Stat(path.Join(dir, name)) // 0 if it is gone
		total += size
	}
	return total
}

// TestStalledWorkIsReported stops each kind of work by a fault of which the check is not told.
func TestStalledWorkIsReported(t *testing.T) {
	plan := scenePlan(1)
	plan.Config.Groups = 1
	plan.Config.Cold.Store.URL, plan.Config.Cold.Interval, plan.Config.Cold.Grace = StoreURL, time.Second, time.Second
	play(t, plan, func(s *scene) {
		l, node, ctx := &load{cluster: s.Cluster}, s.Nodes()[0], context.Background()
		l.serve(s.Servers())
		p := newProgress(l)
		probing, stop := context.WithCancel(ctx)
		defer stop()
		go p.probe(probing)
		look := func(rounds int) (err error) {
			for ; rounds > 0 && err == nil; rounds-- {
				time.Sleep(progressEvery)
				err = errors.Join(p.checkStore(), p.checkJournals())
			}
			return err
		}
		expect := func(report string, repair func()) {
			if err := look(20); !strings.Contains(fmt.Sprint(err), report) {
				s.must(fmt.Errorf("the check returns %v, want %q", err, report))
			}
			repair()
			time.Sleep(calm)
			s.must(look(1))
		}

		_, err := node.Wire().Create(ctx, "doomed", []byte("bytes"))
		s.must(errors.Join(err, look(1)))
		first := slices.Collect(maps.Keys(p.objects))
		allow := s.AddStoreFault(func(r StoreRequest) StoreFault { return StoreFault{Refuse: r.Write && slices.Contains(first, r.Key)} })
		_, err = node.Wire().Delete(ctx, "doomed")
		s.must(err)
		expect("is not deleted", allow)

		allow = s.AddStoreFault(func(r StoreRequest) StoreFault { return StoreFault{Refuse: strings.HasSuffix(r.Key, "root.json")} })
		expect("no checkpoint has", allow)

		junk := path.Join(datadir.JournalPath(node.Config.Data), "junk")
		f, err := node.FS().Create(junk)
		s.must(err)
		s.must(errors.Join(f.Truncate(journalSegments*int64(plan.Shards)*plan.Config.SegmentBytes), f.Close()))
		expect("the journal of", func() { s.must(node.FS().Remove(junk)) })
	})
}
