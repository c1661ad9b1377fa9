package restore_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/replication/group"
	"ursula/core/restore"
	"ursula/core/routing"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/integration/lib/scenario"
	"ursula/integration/lib/testtier"
)

// safeAfter is the age from which on everything that was acknowledged survives the loss of all
// nodes: a checkpoint each 10 s, which takes a moment.
const safeAfter = 20 * time.Second

// written is a stream as its only producer knows it.
type writtenStream struct {
	inherited string // bytes from the source of a fork
	forked    *stream.Fork
	// first is where the stream begins without a snapshot. It is not 0 if a restore has detached
	// the stream or its source.
	first   uint64
	created time.Time
	records []record
}

type record struct {
	data string
	at   time.Time // acknowledged
}

func (w *writtenStream) content(records int) string {
	var b strings.Builder
	b.WriteString(w.inherited)
	for _, r := range w.records[:records] {
		b.WriteString(r.data)
	}
	return b.String()
}

// life is a store whose nodes come and go, beside its model.
type life struct {
	t       *testing.T
	bucket  shared
	disk    *faultfs.FS
	node    *node.Node
	random  *rand.Rand
	streams map[stream.Name]*writtenStream
	deleted map[stream.Name]time.Time
	backups []keptBackup
	dropped []string // backups whose deletion has begun
	began   time.Time
	serial  int
	lost    int  // records that a restore did not have
	damaged bool // objects may be lost

	cuts            int
	splits          int
	restoredBackups int
	restoredSplit   int // restores of groups that had split
}

var histories = scenario.NewHistories()

// TestSeedsOfRestores writes, forks, deletes, splits groups, makes backups, restarts and restores
// at random. After a restore every stream has what was acknowledged some time before, whole records
// in order, and when its producer repeats everything, each record is there once.
func TestSeedsOfRestores(t *testing.T) {
	testtier.Slow(t)
	lost, split, cuts, backups := 0, 0, 0, 0
	histories.Run(t, 60, func(t *testing.T, seed uint64) {
		l := &life{
			t: t, bucket: newShared(t), disk: faultfs.New(), random: rand.New(rand.NewPCG(seed, 3)),
			streams: map[stream.Name]*writtenStream{}, deleted: map[stream.Name]time.Time{}, began: time.Now(),
		}
		l.node = open(t, l.bucket.options(t, l.disk))
		defer func() { _ = l.node.Close() }() // so that a failure ends only this seed
		for range 60 {
			l.step()
			if t.Failed() {
				t.FailNow()
			}
		}
		l.sweep()
		l.check()
		if err := l.node.Close(); err != nil {
			t.Error(err)
		}
		l.verify()
		lost, split, cuts, backups = lost+l.lost, split+l.restoredSplit, cuts+l.cuts, backups+l.restoredBackups
	})
	if histories.PlaysAllHere() && (lost == 0 || split < 10 || cuts < 100 || backups < 10) {
		t.Errorf("restores lost %d records, %d were of groups that had split, %d of backups, and there were %d snapshots: the histories are too tame", lost, split, backups, cuts)
	}
}

// sweep cuts the power, and then lets the node delete all that it takes for unneeded.
func (l *life) sweep() {
	closeNode(l.t, l.node)
	o := l.bucket.options(l.t, l.disk.CrashClone(l.random))
	o.CheckpointGrace = time.Minute
	l.node = open(l.t, o)
	time.Sleep(3 * time.Minute)
}

func (l *life) step() {
	switch l.random.IntN(22) {
	case 0, 1, 2:
		l.create()
	case 3:
		l.fork()
	case 4:
		l.delete()
	case 5, 6:
		time.Sleep(time.Duration(l.random.IntN(30)) * time.Second)
	case 7:
		l.check()
	case 8:
		if err := l.node.Close(); err != nil {
			l.t.Error(err)
		}
		l.disk = l.disk.CrashClone(l.random)
		l.node = open(l.t, l.bucket.options(l.t, l.disk))
	case 9:
		l.restore()
	case 10:
		l.split()
	case 11, 12:
		l.cut()
	case 13:
		l.backUp()
	case 14:
		l.restoreBackup()
	default:
		l.append()
	}
}

func (l *life) pick() (stream.Name, *writtenStream) {
	if len(l.streams) == 0 {
		return "", nil
	}
	names := slices.Sorted(maps.Keys(l.streams))
	name := names[l.random.IntN(len(names))]
	return name, l.streams[name]
}

func (l *life) create() {
	l.serial++
	name := stream.Name(fmt.Sprintf("v1/s%d", l.serial))
	l.streams[name] = &writtenStream{created: time.Now()}
	l.make(name)
}

// make creates a stream, or confirms that it is there.
func (l *life) make(name stream.Name) {
	s := l.streams[name]
	c := &stream.Command{Name: name, ContentType: "application/json", Expiry: stream.Forever()}
	if s.forked != nil {
		f := *s.forked
		c.Fork = &f
	}
	if _, err := l.node.Create(l.t.Context(), c); err != nil {
		l.t.Errorf("create %s: %v", name, err)
	}
}

func (l *life) fork() {
	source, s := l.pick()
	if s == nil {
		return
	}
	l.serial++
	name := stream.Name(fmt.Sprintf("v1/f%d", l.serial))
	at := l.random.IntN(len(s.records) + 1)
	info, err := l.node.Head(l.t.Context(), source)
	if err != nil {
		l.t.Errorf("head of %s: %v", source, err)
		return
	}
	inherited := s.content(at)
	if p := info.Inherited(); p != nil && uint64(len(inherited)) < p.At {
		return // it lacks what came before
	}
	l.streams[name] = &writtenStream{
		inherited: inherited, first: s.first, created: time.Now(),
		forked: &stream.Fork{Source: source, Requested: info.At(uint64(len(inherited)))},
	}
	l.make(name)
}

func (l *life) delete() {
	if name, s := l.pick(); s != nil {
		if err := l.node.Delete(l.t.Context(), name); err != nil {
			l.t.Errorf("delete %s: %v", name, err)
		}
		delete(l.streams, name)
		l.deleted[name] = time.Now()
	}
}

// split splits one of the groups that there are, or may be.
func (l *life) split() {
	_, err := l.node.Splitter().Split(l.t.Context(), l.random.Uint32N(uint32(3+l.splits)), l.random.IntN(4) == 0)
	switch {
	case err == nil:
		l.splits++
	case !errors.Is(err, routing.ErrFull) && !errors.Is(err, stream.ErrSplitting) && !errors.Is(err, group.ErrNoLeader):
		l.t.Errorf("split: %v", err)
	}
}

func (l *life) append() {
	name, s := l.pick()
	if s == nil {
		return
	}
	data := fmt.Sprintf("%q,\n", strings.Repeat("x", l.random.IntN(6000))+fmt.Sprint(len(s.records)))
	s.records = append(s.records, record{data: data})
	if l.send(name, len(s.records)-1) {
		l.t.Errorf("%s takes record %d for a duplicate", name, len(s.records)-1)
	}
	s.records[len(s.records)-1].at = time.Now()
}

// send appends a record as the stream's producer, and reports whether it was there already.
func (l *life) send(name stream.Name, i int) (duplicate bool) {
	c := &stream.Command{
		Name: name, ContentType: "application/json", Data: []byte(l.streams[name].records[i].data),
		Producer: stream.Producer{ID: "p", Epoch: 1, Seq: uint64(i)},
	}
	r, err := l.node.Append(l.t.Context(), c)
	if err != nil || r.Err != nil {
		l.t.Errorf("record %d of %s: %v, %v", i, name, err, r.Err)
	}
	return r.Duplicate
}

// check compares all streams with the model.
func (l *life) check() {
	for name, s := range l.streams {
		if got, err := l.read(name); err != nil || got != s.content(len(s.records)) {
			l.t.Errorf("%s has %d bytes, want %d: %v", name, len(got), len(s.content(len(s.records))), err)
		}
	}
}

// read reads a stream in small pages, which end where records do. What the stream no longer retains
// is taken as written, if it has a snapshot instead.
func (l *life) read(name stream.Name) (string, error) {
	var all strings.Builder
	info, err := l.node.Head(l.t.Context(), name)
	if err == nil {
		err = l.checkSnapshot(&info)
	}
	if err != nil {
		return "", err
	}
	all.WriteString(l.streams[name].content(len(l.streams[name].records))[:info.First])
	from := info.At(info.First)
	for {
		page, err := l.node.Read(l.t.Context(), name, store.ReadRequest{From: from, Max: 5000})
		if err != nil {
			return all.String(), err
		}
		part, err := storetest.ReadPage(l.t.Context(), page)
		all.Write(part)
		next, tail := page.Info.At(page.Next), page.AtTail
		switch {
		case err != nil:
			return all.String(), err
		case all.Len() > 0 && !strings.HasSuffix(all.String(), ",\n"):
			return all.String(), errors.New("a page ends within a record")
		case tail:
			return all.String(), nil
		}
		from = next
	}
}

// restore loses all nodes with their disks, and goes on from the bucket.
func (l *life) restore() {
	synctest.Wait() // the bucket is claimed
	crash := time.Now()
	if err := l.node.Close(); err != nil {
		l.t.Error(err)
	}
	l.disk = faultfs.New()
	o, lacking := restore.Options{Node: l.bucket.options(l.t, l.disk), Force: true}, l.withoutCheckpoint()
	if len(lacking) > 0 {
		if _, err := restore.Restore(l.t.Context(), l.bucket, o); !errors.Is(err, restore.ErrIncomplete) {
			l.t.Fatalf("groups %v have no checkpoint, and are restored with %v", lacking, err)
		}
	}
	doubtful := l.unsavedSincePartial()
	o.Partial = len(lacking)+len(doubtful) > 0
	from := l.bucket
	if slices.ContainsFunc(lacking, l.hasObjects) {
		if _, err := restore.Restore(l.t.Context(), from, o); !errors.Is(err, restore.ErrIncomplete) {
			l.t.Fatalf("groups %v have objects and no checkpoint, and are restored in place with %v", lacking, err)
		}
		l.bucket, l.backups = newShared(l.t), nil
		o.Node, o.To = l.bucket.options(l.t, l.disk), l.bucket
		// Until the new store has checkpoints, a restore would need the former one.
		defer time.Sleep(safeAfter)
	}
	report, err := restore.Restore(l.t.Context(), from, o)
	if err != nil {
		l.t.Fatal(err)
	}
	losses := slices.DeleteFunc(report.Losses, func(loss error) bool {
		return slices.ContainsFunc(doubtful, func(g uint32) bool {
			return strings.HasPrefix(loss.Error(), fmt.Sprintf("group %d: its checkpoint has a state that an earlier restore may", g))
		})
	})
	if !slices.EqualFunc(losses, lacking, func(loss error, g uint32) bool {
		return strings.HasPrefix(loss.Error(), fmt.Sprintf("group %d: all of its streams: it has no checkpoint", g))
	}) {
		l.t.Errorf("groups %v have no checkpoint, and the losses are %v", lacking, losses)
	}
	l.detach(report.Detached, crash)
	if len(report.Groups) > 3 {
		l.restoredSplit++
	}
	l.node = open(l.t, l.bucket.options(l.t, l.disk))
	l.list()
	for name, at := range l.deleted {
		l.stayGone(name, crash.Sub(at))
	}
	for _, name := range slices.Sorted(maps.Keys(l.streams)) {
		l.resume(name, crash)
	}
	l.check()
}

// list returns the names of all streams, and fails if one occurs twice.
func (l *life) list() map[stream.Name]bool {
	listed := make(map[stream.Name]bool)
	var cursor subscription.Cursor
	for more := true; more; more = len(cursor.Groups) > 0 {
		found, next, err := l.node.Streams().List(l.t.Context(), "v1/", cursor)
		if cursor = next; err != nil {
			l.t.Error(err)
		}
		for _, i := range found {
			if listed[i.Name] {
				l.t.Errorf("%s is there twice", i.Name)
			}
			listed[i.Name] = true
		}
	}
	return listed
}

// unsavedSincePartial returns the groups whose checkpoint is older than a restore that has kept the
// state before it. The next restore cannot tell that the earlier one continued them.
func (l *life) unsavedSincePartial() (groups []uint32) {
	backups, err := manifest.Backups(l.t.Context(), l.bucket, 1)
	if err != nil {
		l.t.Fatal(err)
	}
	for g := range uint32(3 + l.splits) {
		root, err := manifest.ReadRoot(l.t.Context(), l.bucket, g)
		if err == nil && root.State != nil && slices.ContainsFunc(backups, func(b manifest.BackupID) bool {
			epoch, _ := strconv.ParseUint(strings.TrimPrefix(b.Name, "before-restore-"), 10, 64)
			return epoch >= root.AsCheckpointed().Epoch
		}) {
			groups = append(groups, g)
		}
	}
	return groups
}

// withoutCheckpoint returns the initial groups that have no checkpoint yet. One that splits before
// its first checkpoint waits for a heartbeat, so only a young store has any. A restore cannot tell
// it from a store that a cluster is moving to.
func (l *life) withoutCheckpoint() (groups []uint32) {
	for g := range uint32(3) {
		root, err := manifest.ReadRoot(l.t.Context(), l.bucket, g)
		if err != nil {
			l.t.Fatal(err)
		}
		if root.State == nil {
			groups = append(groups, g)
		}
	}
	if age := time.Since(l.began); len(groups) > 0 && (l.splits == 0 || age > safeAfter) {
		l.t.Errorf("groups %v have no checkpoint after %v and %d splits", groups, age, l.splits)
	}
	return groups
}

// hasObjects reports whether the store has a cold object of a group. A flush leaves one before the
// first checkpoint, and so does a restart that interrupts that checkpoint.
func (l *life) hasObjects(g uint32) bool {
	for object, err := range l.bucket.List(l.t.Context(), coldobject.Prefix(g)) {
		if err != nil {
			l.t.Fatal(err)
		}
		if _, ok := coldobject.ParseKey(object.Key); ok {
			return true
		}
	}
	return false
}

// detach notes the forks that a partial restore has trimmed at their fork point. Only a young one
// can lack its source's bytes.
func (l *life) detach(forks []stream.Name, crash time.Time) {
	for _, name := range forks {
		s := l.streams[name]
		if s == nil { // its deletion was lost
			continue
		}
		if age := crash.Sub(s.created); s.forked == nil || age > safeAfter {
			l.t.Errorf("%s is detached, and was created %v before as the fork %v", name, age, s.forked)
		}
		s.first = uint64(len(s.inherited))
	}
}

// stayGone deletes a stream again whose deletion was lost.
func (l *life) stayGone(name stream.Name, age time.Duration) {
	_, err := l.node.Head(l.t.Context(), name)
	switch {
	case errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrGone):
		return
	case err != nil || age > safeAfter:
		l.t.Errorf("%s was deleted %v ago: %v", name, age, err)
	}
	if err := l.node.Delete(l.t.Context(), name); err != nil {
		l.t.Errorf("delete %s again: %v", name, err)
	}
}

// resume checks what a restored stream has, and repeats everything that was written.
func (l *life) resume(name stream.Name, crash time.Time) {
	s := l.streams[name]
	got, err := l.read(name)
	if errors.Is(err, stream.ErrNotFound) && crash.Sub(s.created) <= safeAfter {
		if !l.remake(name) {
			return
		}
		got, err = l.read(name)
	}
	kept := 0
	for kept < len(s.records) && s.content(kept) != got {
		kept++
	}
	if err != nil || s.content(kept) != got {
		l.t.Errorf("%s has %d bytes, which are no whole records of its own: %v", name, len(got), err)
		return
	}
	for i, r := range s.records {
		if i >= kept && crash.Sub(r.at) > safeAfter {
			l.t.Errorf("%s lost record %d, which was acknowledged %v before", name, i, crash.Sub(r.at))
		}
		if duplicate := l.send(name, i); duplicate != (i < kept) {
			l.t.Errorf("%s has %d records, and takes %d for a duplicate: %v", name, kept, i, duplicate)
		}
	}
	l.lost += len(s.records) - kept
}

// remake creates a stream again that was too young to survive. A fork whose source lost the
// bytes, or is gone, is given up.
func (l *life) remake(name stream.Name) bool {
	if l.streams[name].forked != nil {
		delete(l.streams, name)
		return false
	}
	l.make(name)
	return true
}
