package restore_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/cold/repair/leader"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// TestSeedsOfRepairs rots, truncates and deletes objects, and repairs them from copies of the
// store, from backups and from other histories, while streams change, groups split and backups
// rotate. No read returns a wrong byte, and no deletion takes the last good copy of known damage. A
// repair brings back each byte with a provably good copy, and reports the rest.
func TestSeedsOfRepairs(t *testing.T) {
	testtier.Slow(t)
	reached := make(map[string]int)
	histories.Run(t, 6, func(t *testing.T, seed uint64) {
		d := newDecay(t, rand.New(rand.NewPCG(seed, 4)), reached)
		d.start()
		defer func() { d.stop() }() // so that a failure ends only this seed
		for range 4 {
			d.create()
		}
		d.diverge()
		d.loseMerged(int(seed % 3)) // few random steps come to this
		if seed%2 == 0 {
			d.repairWhatIsProvable()
		}
		for range 30 {
			d.step()
			if t.Failed() {
				t.FailNow()
			}
		}
		d.repairWhatIsProvable()
		d.repairAll()
		d.stop()
		d.verify()
	})
	t.Log(reached)
	for _, what := range []string{"put back", "rebuilt", "lost", "protected", "refused"} {
		if histories.PlaysAllHere() && reached[what] == 0 {
			t.Errorf("nothing was %s: the histories are too tame", what)
		}
	}
}

// A restore can bring the children of splits to a standalone node: with their streams, or only with
// the later backups' parts.
func TestAStandaloneNodeRepairsTheGroupsOfRestoredSplits(t *testing.T) {
	for backup := range 2 {
		synctest.Test(t, func(t *testing.T) {
			d := newDecay(t, rand.New(rand.NewPCG(1, 1)), make(map[string]int))
			d.start()
			defer d.stop()
			for range 6 {
				d.create()
			}
			d.backUp()
			split(t, d.node, 0, true)
			time.Sleep(safeAfter)
			d.appendToAll()
			d.backUp()
			d.restoreBackup(d.backups[backup])
			if got := d.node.Groups(); got != 4 {
				t.Errorf("the node knows %d groups, want 4", got)
			}
			for _, key := range d.objects(d.store.shared) {
				d.ok(d.store.shared.Delete(t.Context(), key))
			}
			d.repairAll()
			d.stop()
			d.verify()
		})
	}
}

// decay is a life whose store loses objects.
type decay struct {
	*life
	store  *versionedStore
	copies []storeCopy
	forks  map[stream.Name]*writtenStream // includes deleted forks, whose bytes others may inherit
	// past lists the backups and copies that have an earlier state of the present history.
	past    []string
	pasts   map[string][]string // the value of past at the time of each backup
	reached map[string]int

	running   bool
	stopAudit func()
	cluster   mender
	interrupt func() // ends the repair in the background, if there is one
}

// storeCopy is a store that a repair may read.
type storeCopy struct {
	name  string
	store shared
}

func newDecay(t *testing.T, random *rand.Rand, reached map[string]int) *decay {
	store := &versionedStore{shared: newShared(t), versions: newShared(t)}
	return &decay{
		life: &life{
			t: t, bucket: shared{store}, disk: faultfs.New(), random: random,
			streams: map[stream.Name]*writtenStream{}, deleted: map[stream.Name]time.Time{},
		},
		store: store, forks: map[stream.Name]*writtenStream{}, pasts: map[string][]string{}, reached: reached, interrupt: func() {},
	}
}

func (d *decay) ok(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// dice returns a source for a number of draws that depends on timing, so that it does not change
// the later steps.
func (d *decay) dice() *rand.Rand { return rand.New(rand.NewPCG(d.random.Uint64(), 5)) }

// decayGrace is the time for which an unneeded object stays.
const decayGrace = 15 * time.Second

// start opens the node, and adds the audit and the steps of repairs as a server does.
func (d *decay) start() {
	auditor := new(audit.Auditor)
	d.store.auditor = auditor
	o := d.bucket.options(d.t, d.disk)
	o.CheckpointGrace = decayGrace
	d.node, d.running = open(d.t, o), true
	audited, repairs := d.node.Cold().Audit, d.node.Cold().Repair
	audited.Every, audited.Log, repairs.Documents = o.CheckpointEvery, slog.New(slog.DiscardHandler), d.bucket
	repairs.Record = auditor.Record
	d.cluster = mender{leader.New(repairs), auditor}
	d.stopAudit = d.background(func(ctx context.Context) { auditor.Run(ctx, audited) })
}

func (d *decay) stop() {
	if d.running {
		d.running = false
		d.interrupt()
		d.stopAudit()
		closeNode(d.t, d.node)
	}
}

// restart begins new terms, and empties the caches.
func (d *decay) restart() {
	d.stop()
	d.disk = d.disk.CrashClone(d.dice())
	d.start()
}

func (d *decay) background(run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(d.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		run(ctx)
	}()
	return func() {
		cancel()
		<-done
	}
}

func (d *decay) step() {
	switch d.random.IntN(32) {
	case 0, 1:
		d.create()
	case 2:
		d.fork()
	case 3, 4:
		d.delete()
	case 5:
		d.cut()
	case 6:
		d.split()
	case 7:
		d.restart()
	case 8, 9, 10:
		time.Sleep(time.Duration(d.random.IntN(40)) * time.Second)
	case 11, 12:
		d.backUp()
	case 13:
		d.copyStore()
	case 14:
		d.copyBackup()
	case 15:
		d.diverge()
	case 16:
		if len(d.backups) > 0 {
			d.restoreBackup(d.backups[d.random.IntN(len(d.backups))])
		}
	case 17, 18, 19:
		d.damage()
	case 20:
		d.beginRepair()
	case 21:
		d.unreadable()
	case 22:
		d.rotate()
	case 23:
		d.loseMerged(d.random.IntN(3))
	case 24:
		d.repairWhatIsProvable()
	default:
		if name, s := d.pick(); s != nil {
			d.append(name, []int{1, 1, 1, 2, 2, 3, 3, 150}[d.random.IntN(8)])
		}
	}
}

// create uses the names again that a restore has undone.
func (d *decay) create() {
	name := stream.Name(fmt.Sprint("v1/s", len(d.streams)+len(d.deleted)))
	d.streams[name] = new(writtenStream)
	d.make(name)
	d.append(name, 1)
}

// append appends a record of so many units of 512 bytes. Other histories thus have other bytes
// between the same positions.
func (d *decay) append(name stream.Name, units int) {
	data := []byte{'"'}
	for len(data) < 512*units {
		data = fmt.Appendf(data, "%016x", d.random.Uint64())
	}
	s := d.streams[name]
	s.records = append(s.records, record{data: string(data[:512*units-3]) + "\",\n"})
	d.send(name, len(s.records)-1)
}

func (d *decay) appendToAll() {
	for _, name := range slices.Sorted(maps.Keys(d.streams)) {
		d.append(name, 1)
	}
}

// fork forks a stream at its tail, unless that needs lost bytes.
func (d *decay) fork() {
	source, s := d.pick()
	if s == nil {
		return
	}
	info, err := d.node.Head(d.t.Context(), source)
	d.ok(err)
	d.serial++
	name, at := stream.Name(fmt.Sprint("v1/f", d.serial)), stream.Fork{Source: source, Requested: info.At(info.Tail)}
	_, err = d.node.Create(d.t.Context(), &stream.Command{Name: name, ContentType: "application/json", Expiry: stream.Forever(), Fork: new(at)})
	if !manifest.IsLost(err) {
		d.ok(err)
		d.streams[name] = &writtenStream{inherited: s.content(len(s.records)), forked: &at}
		d.forks[name] = d.streams[name]
	}
}

// backUp makes a backup, which may be a damaged one.
func (d *decay) backUp() {
	d.serial++
	name := fmt.Sprint("b", d.serial)
	d.ok(d.node.Cold().Backups.CreateBackup(d.t.Context(), name, "r-"+name))
	for range 120 {
		time.Sleep(time.Second)
		all, err := d.node.Cold().Backups.Backups(d.t.Context())
		d.ok(err)
		for _, b := range all {
			if b.Name == name && b.Groups+b.Failed == b.Of {
				d.backups = append(d.backups, keptBackup{name, cloneStreams(d.streams), maps.Clone(d.deleted)})
				d.past = append(d.past, name)
				d.pasts[name] = slices.Clone(d.past)
				return
			}
		}
	}
	d.t.Fatalf("backup %s is not made", name)
}

// compact writes small objects until some are merged. Their bytes are then still under the former
// keys: in the store for a while, and in whatever keep has made meanwhile.
func (d *decay) compact(keep func()) {
	live := func() (n int) {
		for group := range uint32(d.node.Groups()) {
			n += len(d.node.Cold().Audit.Groups.Objects(group))
		}
		return n
	}
	for i, before := 0, 0; i < 16 && len(d.streams) > 0 && live() >= before; i++ {
		if before = live(); i == 6 {
			keep()
		}
		d.append(slices.Min(slices.Collect(maps.Keys(d.streams))), 1)
		time.Sleep(11 * time.Second)
	}
}

// loseMerged rots the larger objects after a compaction, and lets the older copies become due for
// deletion.
func (d *decay) loseMerged(kind int) {
	d.compact([]func(){func() {}, d.backUp, d.copyStore}[kind])
	if kind > 0 {
		time.Sleep(4 * decayGrace)
	}
	// A missing object would stop all deletions. Rot leaves it to the protection of the older
	// copies.
	synctest.Wait()
	objects := d.contents(d.store.shared)
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		if content := objects[key]; d.needed(key) && len(content) > 2500 {
			content[100]++
			d.damaged = true
			d.ok(d.store.shared.Put(d.t.Context(), key, content))
		}
	}
	d.rotate()
}

func (d *decay) clone() shared {
	synctest.Wait()
	clone := newShared(d.t)
	for key, content := range d.contents(d.store.shared) {
		d.ok(clone.Put(d.t.Context(), key, content))
	}
	return clone
}

func (d *decay) copyStore() {
	d.serial++
	name := fmt.Sprint("copy", d.serial)
	d.copies, d.past = append(d.copies, storeCopy{name, d.clone()}), append(d.past, name)
}

// copyBackup copies the newest backup, as far as damage allows.
func (d *decay) copyBackup() {
	if len(d.backups) == 0 {
		return
	}
	name, to := d.backups[len(d.backups)-1].name, newShared(d.t)
	if _, err := restore.CopyBackup(d.t.Context(), d.store.shared, to, name); err != nil && !d.damaged {
		d.t.Errorf("copy the backup %s: %v", name, err)
	}
	d.copies = append(d.copies, storeCopy{"copy of " + name, to})
}

// diverge rolls back disk and store, and keeps the store of the abandoned history as the first
// place to search. It has the same identity, terms, incarnations and offsets, and other bytes.
func (d *decay) diverge() {
	d.stop()
	other := newDecay(d.t, d.random, d.reached)
	other.store.shared, other.disk, other.streams = d.clone(), d.disk.CrashClone(d.dice()), cloneStreams(d.streams)
	other.start()
	defer other.stop()
	other.appendToAll()
	other.appendToAll()
	time.Sleep(safeAfter)
	other.stop()
	d.copies = slices.Insert(d.copies, 0, storeCopy{"another history", other.store.shared})
	d.start()
	d.appendToAll()
}

// restoreBackup goes back or forward to a backup. The later backups and copies are then from
// another history.
func (d *decay) restoreBackup(b keptBackup) {
	d.repairAll()
	d.copyStore()
	d.stop()
	d.disk = faultfs.New()
	_, err := restore.Restore(d.t.Context(), d.bucket, restore.Options{Backup: b.name, Force: true, Node: d.bucket.options(d.t, d.disk)})
	d.ok(err)
	d.streams, d.deleted, d.past = cloneStreams(b.streams), maps.Clone(b.deleted), slices.Clone(d.pasts[b.name])
	d.start()
	d.check()
	d.appendToAll()
	time.Sleep(safeAfter)
	d.reached["restored"]++
}

func (d *decay) needed(key string) bool {
	return slices.ContainsFunc(d.node.Cold().Audit.Groups.Replicas(), func(r audit.Replica) bool { return cold.StreamsNeed(r, key) })
}

// damage rots, truncates or deletes some objects with stream bytes or tables, mostly those that
// streams need.
func (d *decay) damage() {
	synctest.Wait()
	random := d.dice()
	objects := d.contents(d.store.shared)
	for _, key := range d.objects(d.store.shared) {
		odds, content := 8, objects[key]
		if d.needed(key) {
			odds = 2
		}
		if random.IntN(odds) > 0 || len(content) == 0 {
			continue
		}
		d.damaged = true
		switch at := random.IntN(len(content)); random.IntN(3) {
		case 0:
			content[at] ^= 1 << random.IntN(8)
			d.ok(d.store.shared.Put(d.t.Context(), key, content))
		case 1:
			d.ok(d.store.shared.Put(d.t.Context(), key, content[:at]))
		case 2:
			d.ok(d.store.shared.Delete(d.t.Context(), key))
		}
	}
}

// rotate lets reads find the damage, deletes old backups until that needs consent, and waits for
// the sweeps.
func (d *decay) rotate() {
	d.restart()
	d.unreadable()
	time.Sleep(5 * time.Second)
	synctest.Wait()
	before := d.sparesOfKnownDamage()
	for keep := d.random.IntN(max(len(d.backups), 1)); len(d.backups) > keep; {
		name, backups := d.backups[0].name, d.node.Cold().Backups
		err := backups.CheckDeletion(d.t.Context(), name)
		if errors.Is(err, audit.ErrLastCopy) {
			d.reached["refused"]++
			break
		}
		d.ok(err)
		d.ok(backups.DeleteBackup(d.t.Context(), name))
		d.dropped, d.backups = append(d.dropped, name), d.backups[1:]
	}
	time.Sleep(6 * decayGrace)
	synctest.Wait()
	after := d.goodBytes()
	for _, p := range before {
		d.reached["protected"]++
		if left := p.without(after); len(left) > 0 {
			d.t.Errorf("%v is known to be damaged, and has lost its last good copy", left)
		}
	}
}

// mender is the servers' side of a repair. Its changes take a while, so that other steps come
// between them.
type mender struct {
	*leader.Node
	auditor *audit.Auditor
}

func (m mender) Put(ctx context.Context, group uint32, key string, content []byte) (repair.Outcome, error) {
	time.Sleep(3 * time.Second)
	return m.Node.Put(ctx, group, key, content)
}

func (m mender) Salvage(ctx context.Context, group uint32, key string) (int64, error) {
	time.Sleep(3 * time.Second)
	return m.Node.Salvage(ctx, group, key)
}

func (m mender) Replace(ctx context.Context, group uint32, with []repair.Replacement) ([]repair.Outcome, error) {
	time.Sleep(3 * time.Second)
	return m.Node.Replace(ctx, group, with)
}

func (m mender) Finish(ctx context.Context) error {
	return errors.Join(m.auditor.Recheck(ctx), m.Node.Finish(ctx), m.auditor.Recheck(ctx))
}

// repairOptions has a repair search the given stores, the copies and the cluster's own store. It
// names the rotten objects, as an operator does after a verification.
func (d *decay) repairOptions(sources ...repair.Source) repair.Options {
	for _, c := range d.copies {
		sources = append(sources, repair.Source{Name: c.name, Stores: []objstore.Store{c.store}})
	}
	sources = append(sources, repair.Source{Name: "the store", Stores: []objstore.Store{d.store.shared}, Own: true})
	return repair.Options{
		Suspects: d.rotten(), Open: func(context.Context, repair.Description) []repair.Source { return sources },
	}
}

// beginRepair starts a repair beside the next steps. It is interrupted by a restart, by the next
// repair, or after a while.
func (d *decay) beginRepair() {
	d.interrupt()
	cluster, o, limit := d.cluster, d.repairOptions(), time.Duration(1+d.random.IntN(20))*time.Second
	var err error
	stop := d.background(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		if _, err = repair.Run(ctx, cluster, o); ctx.Err() != nil {
			err = context.Canceled
		}
	})
	d.interrupt = func() {
		stop()
		d.interrupt = func() {}
		if errors.Is(err, context.Canceled) {
			d.reached["interrupted"]++
		} else if err != nil && !errors.Is(err, repair.ErrLacking) {
			d.t.Errorf("repair: %v", err)
		}
	}
	synctest.Wait()
}

// repair runs a whole repair, and returns the bytes that it reports as lost.
func (d *decay) repair(sources ...repair.Source) (lost []piece) {
	d.interrupt()
	o := d.repairOptions(sources...)
	var events []repair.Event
	o.Report = func(e repair.Event) { events = append(events, e) }
	summary, err := repair.Run(d.t.Context(), d.cluster, o)
	if lacks := summary.LostBytes > 0 || summary.LostObjects > 0; lacks != errors.Is(err, repair.ErrLacking) || !lacks && err != nil {
		d.t.Fatalf("repair: %+v, %v", summary, err)
	}
	names := map[repair.Kind]string{repair.PutBack: "put back", repair.Salvaged: "salvaged", repair.Rebuilt: "rebuilt", repair.LostBytes: "lost"}
	for _, e := range events {
		if what, ok := names[e.Kind]; ok {
			d.reached[what]++
		}
		switch {
		case e.Kind == repair.LostBytes:
			from, err := stream.ParseOffset(e.Span.From)
			d.ok(err)
			lost = append(lost, piece{stream.Name(e.Span.Name), from.Position, from.Position + uint64(e.Bytes)})
		case e.Err != nil && e.Kind != repair.Waiting:
			// The leader must never have to refuse what the search has proven.
			d.t.Errorf("repair: %+v", e)
		}
	}
	return lost
}

// repairWhatIsProvable repairs from the copies and backups. It must report all that stays
// unreadable, and nothing that has a provably good copy.
func (d *decay) repairWhatIsProvable() {
	lost := d.repair()
	synctest.Wait()
	provable := d.provableBytes()
	for _, p := range lost {
		// The messages in the middle of a lost range have unknown numbers, so a repair works from
		// both ends.
		left := p.without(provable)
		if len(left) == 0 || left[0].from != p.from || left[len(left)-1].to != p.to {
			d.t.Errorf("%v is reported as lost, but only %v has no provably good copy", p, left)
		}
	}
	d.restart()
	for _, read := range d.unreadable() {
		if !slices.ContainsFunc(read.needs, func(p piece) bool { return slices.ContainsFunc(lost, p.overlaps) }) {
			d.t.Errorf("%v cannot be read, and the repair has reported only %v: %v", read.needs, lost, read.err)
		}
	}
}

// repairAll repairs from the old versions too, which have everything.
func (d *decay) repairAll() {
	if lost := d.repair(repair.Source{Name: "versions", Stores: []objstore.Store{d.store.versions}, Own: true, Versions: true}); len(lost) > 0 {
		d.t.Fatalf("the versions have everything, and %v is reported as lost", lost)
	}
	d.damaged = false
	d.restart()
	d.check()
	// Wait for the checkpoints, and for the deletion of what the repair has replaced.
	time.Sleep(4 * decayGrace)
}
