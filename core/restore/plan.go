package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"time"

	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/search"
	"ursula/core/node/datadir"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
	"ursula/core/subscription"
)

// Plan is a restore that has read its inputs and changed nothing yet. It can be executed once.
type Plan struct {
	Report

	options Options
	began   time.Time
	store   *source // its backend is nil if there is no store to read
	present present // the newest state in the store, whatever is restored
	objects *objects
	scratch *scratch
	groups  []*stream.Machine
	unsure  map[stream.Name]uint64 // see stream.Machine.Renew
	term    uint64                 // the newest that is known of the old cluster
	damage  []error                // the losses other than bytes in missing objects
	kept    manifest.BackupID      // see Report.Kept

	// target is the identity that the plan last saw in Options.To, or gave it; zero if it has none.
	target manifest.StoreIdentity

	histories []*search.Origin // by group
	// findable holds the positions in lost objects that other objects have, until they are rebuilt.
	findable map[incarnation][][2]uint64

	live      *liveStore      // the store that corrected wraps
	corrected *correctedStore // alias of store.backend; nil if there is no store
	truncated map[uint32]bool // groups whose replay on a survivor was stopped by damage
	discards  bool            // see choice.discardsStore
	rootless  bool            // a group is lost, and nothing says which objects its streams need
}

// Prepare reads the store and the survivors. from is nil if there are survivors and no store. Close
// the plan when it is no longer needed.
func Prepare(ctx context.Context, from objstore.Conditional, o Options) (*Plan, error) {
	return prepareLive(ctx, &liveStore{Conditional: from}, o)
}

// prepareLive returns a plan whose losses are confirmed.
func prepareLive(ctx context.Context, live *liveStore, o Options) (p *Plan, err error) {
	var from objstore.Conditional
	if live.Conditional != nil {
		from = live
	}
	var s *scratch
	err = live.confirm(ctx, func(first bool) (_ []*manifest.Root, err error) {
		if !first {
			s.close()
		}
		p, s = nil, newScratch(o.Node.FS, o.Node.Dir, cmp.Or(min(o.Node.CacheStreams, scratchBatch), scratchBatch))
		s.index.Progress = progressOf(ctx).pass
		if p, err = prepare(ctx, from, o, s); err != nil {
			return nil, err
		}
		return p.toConfirm(ctx)
	})
	if err != nil {
		s.close()
		return nil, err
	}
	p.live = live
	return p, nil
}

func prepare(ctx context.Context, from objstore.Conditional, o Options, s *scratch) (*Plan, error) {
	if err := checkEmpty(o.Node.FS, o.Node.Dir); err != nil {
		return nil, err
	}
	p := &Plan{options: o, began: time.Now(), scratch: s, store: &source{index: s.index}, objects: newObjects(), truncated: make(map[uint32]bool)}
	if from != nil {
		p.corrected = newCorrectedStore(from)
		p.store.backend = p.corrected
	}
	if err := p.openStore(ctx); err != nil {
		return nil, err
	}
	if p.options.To != nil {
		left, err := unclaimed(ctx, p.options.To)
		if err != nil {
			return nil, err
		}
		p.target, p.Replaces = left, left.Store != ""
	}
	p.TakesOver = p.store.backend != nil && p.options.To == nil
	if p.TakesOver && o.Directory {
		if err := p.checkTakeover(ctx); err != nil {
			return nil, err
		}
	}
	origins, err := p.choose(ctx)
	if err != nil {
		return nil, err
	}
	if err := p.load(ctx, origins); err != nil {
		return nil, err
	}
	if err := p.findPrivate(ctx, origins.discardsStore); err != nil {
		return nil, err
	}
	if err := p.identify(origins); err != nil {
		return nil, err
	}
	if err := p.foreseeRebuild(ctx); err != nil {
		return nil, err
	}
	if err := p.listLosses(ctx); err != nil {
		return nil, err
	}
	if len(p.store.archived) > 0 {
		p.Archived = slices.DeleteFunc(dataKeys(p.groups), func(key string) bool { return !p.store.archived[key] })
	}
	p.discards = origins.discardsStore
	if p.TakesOver {
		err = p.keepBackups(ctx)
	} else if p.options.To != nil {
		err = p.checkTarget(ctx)
	}
	if err != nil {
		return nil, err
	}
	if p.corrected != nil {
		p.Repaired = append(p.Repaired, p.corrected.repaired()...)
	}
	return p, nil
}

// checkEmpty returns ErrNotEmpty if a directory has more than an interrupted restore leaves.
func checkEmpty(files vfs.FS, dir string) error {
	switch names, err := namesBesideScratch(files, dir); {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case !datadir.FitForSeed(files, dir, names):
		return fmt.Errorf("%s %w: choose a new one", dir, ErrNotEmpty)
	}
	return nil
}

// Close frees the files and the memory that hold the entries of idle streams.
func (p *Plan) Close() { p.scratch.close() }

// openStore reads the identity and the roots. With survivors, an emptied store is accepted and
// filled again.
func (p *Plan) openStore(ctx context.Context) (err error) {
	s, o := p.store, &p.options
	if s.backend == nil {
		return nil
	}
	unidentified := s.identify(ctx)
	if errors.Is(unidentified, ErrNoStore) || manifest.IsLost(unidentified) {
		if found, err := s.identifyByState(ctx); found || err != nil {
			unidentified = err
		}
	}
	if unidentified != nil && (len(o.Survivors) == 0 || !errors.Is(unidentified, ErrNoStore)) {
		return unidentified
	}
	if err := s.list(ctx); err != nil {
		return err
	}
	p.objects.store, p.objects.stored = s.backend, s.sizes
	emptied := unidentified != nil
	if !emptied && len(o.Survivors) > 0 {
		if emptied, err = onlyCopied(ctx, s.backend); err != nil {
			return err
		}
	}
	if emptied {
		o.To, s.backend = cmp.Or(o.To, s.backend), nil
		return nil
	}
	if o.Backup == "" && len(o.Survivors) == 0 {
		if err := s.checkNotOnlyBackups(ctx); err != nil {
			return err
		}
	}
	if p.present, err = readPresent(ctx, s); err != nil || o.Backup == "" {
		return err
	}
	if err := s.openBackup(ctx, o.Backup, true); err != nil {
		return err
	}
	p.Fallback, err = s.fallback(ctx, o.Backup)
	return err
}

// load rebuilds the chosen states, and makes them fit together.
func (p *Plan) load(ctx context.Context, c *choice) error {
	p.unsure = make(map[stream.Name]uint64)
	p.store.resumed = time.Now().UnixMilli()
	progress := progressOf(ctx)
	progress.begin(Reading, c.storedStreams())
	defer progress.begin(Idle, 0)
	intact, err := p.loadIntact(ctx, c.origins)
	if err != nil {
		return err
	}
	for g, origin := range c.origins {
		known, m := len(p.damage), intact[g]
		if m == nil {
			m, err = p.loadGroup(ctx, uint32(g), origin)
		}
		if err != nil {
			return fmt.Errorf("group %d: %w", g, err)
		}
		if origin.name == TheStore && len(p.damage) > known {
			p.damage = append(p.damage, m.PairContents()...)
		}
		if g == 0 {
			p.Settings = settingsOf(m)
		}
		p.groups, p.histories = append(p.groups, m), append(p.histories, p.history(g, origin, m))
		p.noteEmptied(uint32(g), origin, m)
	}
	if p.options.Backup == "" {
		if err := p.noteOutdatedRoots(ctx, c); err != nil {
			return err
		}
		p.applyDeletions(c)
		if p.present.damagedBeat && slices.ContainsFunc(c.origins, func(o origin) bool { return o.name == TheStore }) {
			p.damage = append(p.damage, errDamagedHeartbeat)
		}
	}
	progress.begin(Reconciling, 0)
	stream.SeverForks(p.groups, p.groupOf, p.unsure)
	if len(p.options.Survivors) > 0 || p.options.Partial {
		// A plain restore returns only whole streams.
		p.Detached = stream.DetachForks(p.groups, p.groupOf)
	}
	p.Lost = stream.Reconcile(p.groups, p.groupOf, p.store.resumed).Forks
	p.Webhooks = subscription.CountWebhooks(p.groups)
	p.Groups = describeAll(p.groups)
	for g, m := range p.groups {
		p.Groups[g].From = c.origins[g].name
		if c.survived != nil && !c.survived[uint32(g)] && !m.Share().Empty() {
			p.Uncovered++
		}
		if err := m.Err(); err != nil {
			return fmt.Errorf("group %d: %w", g, err)
		}
	}
	return nil
}

func (p *Plan) groupOf(name stream.Name) int { return int(p.store.slots.Group(name)) }

var errDamagedHeartbeat = errors.New("deletions since the last checkpoints, so those streams may be back: the store's heartbeat is damaged")

// applyDeletions deletes the streams that the heartbeat lists as deleted since their checkpoint. It
// goes by incarnation, so a stream that was created again, or restored since, stays. So do those of
// a replica that is preferred to the store.
//
// A state that is newer than the heartbeat has these deletions already, and a stream may have
// returned in it, because a wrong clock had made it expire. The log of a split's child continues
// its parent's, so their indexes can be compared.
func (p *Plan) applyDeletions(c *choice) {
	for _, status := range p.present.heartbeat.Groups {
		for _, ended := range status.Ended {
			name := stream.Name(ended.Name)
			g := p.groupOf(name)
			outdated := status.Confirmed != 0 && c.origins[g].applied() > status.Confirmed
			preferred := c.overStore && c.origins[g].replica != nil
			if ended.Deleted() && !outdated && !preferred && p.groups[g].Tombstone(name, ended.ID) {
				p.Deleted++
			}
		}
	}
}

var errOutdatedRoot = errors.New("its checkpoint has a state that an earlier restore may have replaced, unlike those of other groups")

// noteOutdatedRoots lists the groups that have written no checkpoint since a restore replaced the
// store's state, if others have. Together they may be a state that never existed. The store does
// not say whether that restore continued the intact groups of a damaged state, so these are listed
// too.
func (p *Plan) noteOutdatedRoots(ctx context.Context, c *choice) error {
	epochs, newest := make([]uint64, len(c.origins)), uint64(0)
	for g, o := range c.origins {
		if o.root != nil {
			epochs[g] = o.root.AsCheckpointed().Epoch
			newest = max(newest, epochs[g])
		}
	}
	if !slices.ContainsFunc(epochs, func(epoch uint64) bool { return epoch != 0 && epoch < newest }) {
		return nil
	}
	backups, err := manifest.Backups(ctx, p.store.backend, 1)
	for g, epoch := range epochs {
		replaced := false
		for ; epoch != 0 && epoch < newest && !replaced; epoch++ {
			replaced = slices.ContainsFunc(backups, func(id manifest.BackupID) bool { return id.Name == keptName(epoch) })
		}
		if replaced {
			p.damage = append(p.damage, fmt.Errorf("group %d: %w", g, errOutdatedRoot))
		}
	}
	return err
}

// keptName is the name of the backup in which a restore keeps the state of an epoch that it does
// not continue.
func keptName(epoch uint64) string { return fmt.Sprint(deletion.ReplacedPrefix, epoch) }

// nameKept sets Report.Kept if the store's roots may have something that the new cluster lacks.
// Lost objects count if a survivor's state replaces a root, which may have the same bytes in other
// objects.
func (p *Plan) nameKept() {
	recovered := slices.ContainsFunc(p.Groups, func(g Group) bool { return g.From != "" && g.From != TheStore })
	lacks := p.discards || len(p.damage)+len(p.Lost) > 0 || recovered && len(p.Losses) > 0
	if p.Kept == "" && p.present.hasState() && lacks {
		p.kept = manifest.BackupID{Name: keptName(p.store.id.Epoch), Request: time.Now().UTC().Format("20060102T150405Z")}
		p.Kept = p.kept.Name
	}
}

// identify determines the identity of the new cluster.
func (p *Plan) identify(c *choice) (err error) {
	p.Store, p.term = successor(p.store.id), max(p.store.term, c.term)
	if p.TakesOver {
		p.Store = p.store.id
		p.Store.Epoch++
	}
	p.Store.Copy = false
	used := max(p.store.id.Incarnation, p.present.incarnation, c.incarnation)
	for _, m := range p.groups {
		used = max(used, m.Newest())
	}
	p.Store.Incarnation, err = stream.IncarnationFloor(used, rand.Uint64())
	return err
}

func describeAll(groups []*stream.Machine) []Group {
	all := make([]Group, len(groups))
	stream.InParallel(groups, func(g int, m *stream.Machine) { all[g] = describe(m) })
	return all
}

func describe(m *stream.Machine) Group {
	g := Group{Streams: m.Streams(), Bytes: m.ListedBytes()}
	if m.Time() != 0 {
		g.LastChange = time.UnixMilli(m.Time())
	}
	return g
}
