package cold_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/backup"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/repair"
	server "ursula/core/node"
	"ursula/core/restore"
	"ursula/core/routing"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

var monthsLog = flag.Bool("months.log", false, "print the members' logs in TestSeedsOfMonths")

const (
	longestHistory = 60 * day
	restoreWork    = 20_000
)

// workBudget bounds the cost of a history. Settings that use more than the burst and the daily work
// are replaced, so that a checkpoint each nanosecond does not end the history.
type workBudget struct {
	total, burst, daily int64
	// schedules is how many members may have a schedule. Their polls are most of a quiet day's
	// work.
	schedules int
}

// budgetOf returns a budget that lasts for months, or one for some days under costlier settings.
func budgetOf(seed uint64) workBudget {
	if seed%4 == 0 {
		return workBudget{total: 5_000_000, burst: 60_000, daily: 70_000, schedules: 1}
	}
	return workBudget{total: 1_500_000, burst: 150_000, daily: 250_000, schedules: monthsMembers}
}

// reachedEvents counts what has happened in a history.
type reachedEvents struct {
	mu     sync.Mutex
	counts map[string]int
}

func (r *reachedEvents) add(event string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[event]++
}

func (r *reachedEvents) has(event string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counts[event] > 0
}

// TestSeedsOfMonths runs a cluster for up to 60 days under any accepted settings, with clients, an
// operator and faults. monthsrules_test.go has the promises that must hold throughout. Most seeds
// draw their steps, and some follow the plan in monthsplan_test.go.
func TestSeedsOfMonths(t *testing.T) {
	testtier.Slow(t)
	histories.Run(t, 8, func(t *testing.T, seed uint64) {
		reached := &reachedEvents{counts: make(map[string]int)}
		c := newMonthsCluster(t)
		c.oracle = newMonthsOracle(c, reached)
		h := &monthsHistory{
			monthsCluster: c, random: rand.New(rand.NewPCG(seed, 60)), reached: reached,
			streams: make(map[stream.Name]*monthsStream), budget: budgetOf(seed),
		}
		if isPlanned(seed) {
			h.playPlan()
		} else {
			h.play()
		}
		t.Log(reached.counts)
	})
}

// monthsHistory plays the clients, the operator and the faults of one seed.
type monthsHistory struct {
	*monthsCluster
	random  *rand.Rand
	reached *reachedEvents
	budget  workBudget

	streams  map[stream.Name]*monthsStream // those that clients can read
	serial   int
	released [monthsGroups]uint64 // references that forks have released
	outage   bool
}

type monthsStream struct {
	name    stream.Name
	group   uint32
	fork    *stream.Fork
	source  *monthsStream
	forks   int
	deleted bool
}

func (h *monthsHistory) logf(format string, args ...any) {
	h.t.Helper()
	h.t.Logf("%v: %s", time.Since(h.oracle.began).Round(time.Second), fmt.Sprintf(format, args...))
}

func (h *monthsHistory) play() {
	defer h.stopAll()
	h.restartAll()
	for range 6 {
		h.create()
	}
	for h.work.Load() < h.budget.total && h.remaining() > 0 && !h.t.Failed() {
		if h.ctx.Err() != nil {
			h.restartAll()
		}
		h.step()
		h.pass(logUniform(h.random, time.Minute, 3*time.Hour))
	}
	h.finish()
}

func (h *monthsHistory) finish() {
	if h.remaining() <= 0 {
		h.reached.add("60 days")
	}
	h.stopAll()
	h.logf("the end, after %d units of work", h.work.Load())
	for range 3 {
		h.restoreBackup()
	}
}

func (h *monthsHistory) remaining() time.Duration { return longestHistory - time.Since(h.oracle.began) }

func (h *monthsHistory) step() {
	steps := []struct {
		weight int
		take   func()
	}{
		{8, h.create}, {20, h.append}, {4, h.fork}, {9, h.delete},
		{5, h.backUp}, {4, h.deleteBackup}, {2, h.restoreBackup}, {1, h.scrub}, {1, h.repair},
		{4, h.changeLeader}, {3, h.restartOne}, {1, h.stopOne}, {1, h.restartAll},
		{3, h.suffer}, {5, h.endure}, {4, h.healObjects}, {1, h.rest}, {2, h.churn},
	}
	total := 0
	for _, s := range steps {
		total += s.weight
	}
	drawn := h.random.IntN(total)
	for _, s := range steps {
		if drawn < s.weight {
			s.take()
			return
		}
		drawn -= s.weight
	}
}

// sleep lets time pass, and reports whether the members still have work left to spend.
func (h *monthsHistory) sleep(d time.Duration) bool {
	saved := min(h.limit.Load(), h.work.Load()+h.budget.burst)
	earned := int64(float64(h.budget.daily) * d.Hours() / 24)
	h.limit.Store(min(saved+earned, h.budget.total))
	select {
	case <-time.After(d):
	case <-h.ctx.Done():
	}
	synctest.Wait()
	return h.ctx.Err() == nil
}

// pass lets time pass, and checks the rules ever less often.
func (h *monthsHistory) pass(d time.Duration) {
	end := time.Now().Add(min(d, h.remaining()))
	for pause := 15 * time.Minute; h.check() && time.Now().Before(end); pause = min(2*pause, 3*time.Hour) {
		if h.sleep(min(pause, time.Until(end))) {
			h.audit()
		}
	}
}

// check applies the rules, and reports whether the history can go on.
func (h *monthsHistory) check() bool {
	synctest.Wait()
	if h.ctx.Err() == nil {
		h.oracle.check(h.outage)
	}
	return h.ctx.Err() == nil && !h.t.Failed()
}

// audit runs the auditors for long enough to list what is suspected, and to recheck the list.
func (h *monthsHistory) audit() {
	if len(h.store.faults())+len(h.listedDamage()) == 0 || !h.check() {
		return
	}
	for _, m := range h.members {
		defer m.startAuditor()()
	}
	h.sleep(4 * time.Second)
}

// rest leaves the cluster alone for long enough to meet a deadline for erasure.
func (h *monthsHistory) rest() {
	h.delete()
	h.restFor(logUniform(h.random, 7*day, 20*day))
}

// restFor lets time pass after a deletion.
func (h *monthsHistory) restFor(d time.Duration) {
	began := time.Now()
	h.logf("rest")
	h.pass(d)
	if time.Since(began) > h.members[0].eraseWithin {
		h.reached.add("a whole deadline after a deletion")
	}
}

// churn makes garbage, and waits for its deletion unless that takes more than days.
func (h *monthsHistory) churn() {
	m := h.leaders[h.random.IntN(monthsGroups)].Load()
	checkpoint := min(m.interval, 12*time.Hour) + time.Minute
	before := maps.Clone(h.streams)
	for range 4 {
		h.create()
	}
	h.pass(checkpoint)
	for _, name := range slices.Sorted(maps.Keys(h.streams)) {
		if before[name] == nil {
			h.deleteStream(h.streams[name])
		}
	}
	h.pass(3*checkpoint + min(m.grace, 2*day) + 3*sweepSlack)
}

func pickOne[T any](random *rand.Rand, from []T) T { return from[random.IntN(len(from))] }

func (h *monthsHistory) pickStream() *monthsStream {
	return h.streams[pickOne(h.random, slices.Sorted(maps.Keys(h.streams)))]
}

func (h *monthsHistory) pickMember() *monthsMember {
	running := slices.DeleteFunc(slices.Clone(h.members[:]), func(m *monthsMember) bool { return !m.up() })
	if len(running) == 0 {
		return h.members[0]
	}
	return pickOne(h.random, running)
}

// apply applies a client's command.
func (h *monthsHistory) apply(group uint32, c stream.Command) stream.Result {
	result := h.groups[group].do(c)
	if result.Err != nil {
		h.t.Fatalf("operation %d on %s: %v", c.Op, c.Name, result.Err)
	}
	return result
}

// change runs a client's commands together with their change of the model.
func (h *monthsHistory) change(do func(contents *[monthsGroups]map[stream.Name]string)) {
	synctest.Wait()
	h.oracle.locked(func() { do(&h.oracle.contents) })
	h.kick()
}

func (h *monthsHistory) newStream() *monthsStream {
	h.serial++
	name := stream.Name(fmt.Sprint("v1/s", h.serial))
	return &monthsStream{name: name, group: routing.NewMap(monthsGroups).Group(name)}
}

func (h *monthsHistory) create() { h.createStream(h.newStream()) }

func (h *monthsHistory) createStream(s *monthsStream) {
	h.streams[s.name] = s
	h.change(func(contents *[monthsGroups]map[stream.Name]string) {
		h.apply(s.group, stream.Command{Op: stream.OpCreate, Name: s.name, Expiry: stream.Forever()})
		contents[s.group][s.name] = ""
	})
	h.appendTo(s)
}

func (h *monthsHistory) append() {
	for range 3 {
		h.appendTo(h.pickStream())
	}
}

func (h *monthsHistory) appendTo(s *monthsStream) {
	h.serial++
	data := markedRecord(s.name, h.serial, h.random.IntN(500))
	h.change(func(contents *[monthsGroups]map[stream.Name]string) {
		h.apply(s.group, stream.Command{
			Op: stream.OpAppend, Name: s.name, Data: []byte(data), ContentType: stream.DefaultContentType,
		})
		contents[s.group][s.name] += data
	})
	h.reached.add("a write")
}

// fork forks a stream within its group, so that one part of a backup has both.
func (h *monthsHistory) fork() {
	source, s := h.pickStream(), h.newStream()
	if source.fork != nil {
		return
	}
	for s.group != source.group {
		s = h.newStream()
	}
	var info stream.Info
	h.groups[s.group].view(func(m *stream.Machine) { info, _ = m.Stat(source.name, 1) })
	s.source = source
	s.fork = &stream.Fork{
		Source: source.name, SourceID: info.ID, At: info.Tail, Depth: 1, Requested: info.At(info.Tail), Ref: string(s.name),
	}
	h.change(func(contents *[monthsGroups]map[stream.Name]string) {
		h.apply(s.group, stream.Command{Op: stream.OpCreate, Name: s.name, Expiry: stream.Forever(), Fork: s.fork})
		h.apply(s.group, stream.Command{
			Op: stream.OpRetain, Name: source.name, ID: info.ID, Position: info.Tail, Ref: s.fork.Ref,
		})
		h.apply(s.group, stream.Command{Op: stream.OpActivate, Name: s.name, Ref: s.fork.Ref})
		contents[s.group][s.name] = contents[s.group][source.name]
	})
	source.forks++
	h.streams[s.name] = s
	h.reached.add("a fork")
}

func (h *monthsHistory) delete() {
	if len(h.streams) < 4 {
		h.create()
	}
	h.deleteStream(h.pickStream())
}

func (h *monthsHistory) deleteStream(s *monthsStream) {
	h.logf("delete %s of group %d", s.name, s.group)
	delete(h.streams, s.name)
	s.deleted = true
	h.change(func(contents *[monthsGroups]map[stream.Name]string) {
		h.apply(s.group, stream.Command{Op: stream.OpDelete, Name: s.name})
		delete(contents[s.group], s.name)
		h.noteIfUnneeded(s)
		if f := s.fork; f != nil {
			h.released[s.group]++
			h.apply(s.group, stream.Command{Op: stream.OpRelease, Name: f.Source, ID: f.SourceID, Ref: f.Ref})
			h.apply(s.group, stream.Command{Op: stream.OpSettle, Outbox: h.released[s.group]})
			s.source.forks--
			h.noteIfUnneeded(s.source)
		}
	})
	h.reached.add("a deletion")
}

func (h *monthsHistory) noteIfUnneeded(s *monthsStream) {
	if s.deleted && s.forks == 0 {
		h.oracle.unneeded["["+string(s.name)+"]"] = time.Now()
	} else if s.deleted {
		h.reached.add("a deleted source of a fork")
	}
}

func (h *monthsHistory) backUp() { h.backUpByName() }

// backUpByName does what `backup create` does, and returns the name. It applies rule 5 to the
// answer.
func (h *monthsHistory) backUpByName() string {
	h.serial++
	m, name := h.pickMember(), fmt.Sprint("manual-", h.serial)
	err := m.backups.CreateBackup(m.ctx, name, backup.NewRequest(time.Now()))
	h.logf("create %s: %v", name, err)
	if err != nil || !h.sleep(time.Second) {
		return name
	}
	all, _ := m.backups.CheckedBackups(m.ctx) // it fails only if the work is spent
	for _, b := range all {
		if b.Name == name && b.Complete() {
			h.reached.add("a manual backup")
		} else if b.Name == name && b.Damaged() {
			h.reached.add("a damaged backup")
			h.wantListed(b)
		}
	}
	return name
}

func (h *monthsHistory) wantListed(b backup.Status) {
	if !slices.ContainsFunc(h.listedDamage(), func(n cold.DamageNote) bool { return n.Key == b.FirstMissing }) {
		h.oracle.failf("rule 5: %s is reported as damaged, but %s is not on the list of damage", b.Name, b.FirstMissing)
	}
}

func (h *monthsHistory) deleteBackup() {
	var kept []*trackedBackup
	h.oracle.locked(func() { kept = h.oracle.keptBackups() })
	if len(kept) == 0 {
		return
	}
	// The names of manual backups come first, and the newest scheduled one is last.
	b := pickOne(h.random, []*trackedBackup{kept[0], kept[0], kept[len(kept)-1], pickOne(h.random, kept)})
	h.deleteBackupByName(b.id.Name)
}

func (h *monthsHistory) deleteBackupByName(name string) {
	m := h.pickMember()
	defer m.backups.StopChecks()
	err := backup.ErrVerifying
	for errors.Is(err, backup.ErrVerifying) {
		err = m.backups.DeleteUnlessLastCopy(m.ctx, name)
	}
	h.logf("delete %s: %v", name, err)
	if err == nil {
		h.reached.add("a manual deletion of a backup")
	} else if errors.Is(err, audit.ErrLastCopy) {
		h.reached.add("a refusal to delete the last copy")
	}
}

// restoreBackup restores an intact backup into another store, and compares its streams with those
// that clients had written when its parts were.
func (h *monthsHistory) restoreBackup() {
	var intact []*trackedBackup
	var name string
	want, faults := make(map[stream.Name]string), h.store.faults()
	h.oracle.locked(func() {
		intact = slices.DeleteFunc(h.oracle.keptBackups(), func(b *trackedBackup) bool { return !b.intact(faults) })
		if len(intact) > 0 {
			b := pickOne(h.random, intact)
			name = b.id.Name
			for _, part := range b.parts {
				maps.Copy(want, part.contents)
			}
		}
	})
	if name == "" || h.t.Failed() {
		return
	}
	h.limit.Add(restoreWork) // it is no cost of the settings
	h.work.Add(restoreWork)
	got, err := h.readRestored(name)
	if err != nil {
		h.oracle.failf("rules 2 and 3: restore %s: %v", name, err)
	} else if !maps.Equal(got, want) {
		h.oracle.failf("rule 2: %s restores %q, want %q", name, got, want)
	}
	h.reached.add("a restore")
}

func (h *monthsHistory) readRestored(name string) (map[stream.Name]string, error) {
	ctx, to := h.t.Context(), storeView{store: &faultyStore{objects: make(map[string]*storedObject)}}
	options := server.Options{
		FS: faultfs.New(), Dir: "data", Engine: server.RaftWAL, Groups: monthsGroups, Shards: 1, SegmentBytes: 64 << 10,
		Watermarks: testWatermarks, CheckpointEvery: time.Minute,
		Objects: func() (server.Objects, error) { return to, nil },
		OnFatal: func(err error) { h.oracle.failf("the restored node: %v", err) },
	}
	from := storeView{store: h.store}
	if _, err := restore.Restore(ctx, from, restore.Options{Node: options, To: to, Backup: name}); err != nil {
		return nil, err
	}
	n, err := server.Open(ctx, options)
	if err != nil {
		return nil, err
	}
	defer n.Close()
	contents := make(map[stream.Name]string)
	for serial := range h.serial + 1 {
		name := stream.Name(fmt.Sprint("v1/s", serial))
		content, err := readToTail(ctx, n, name)
		if err == nil {
			contents[name] = content
		} else if !errors.Is(err, stream.ErrNotFound) && !errors.Is(err, stream.ErrGone) {
			return nil, err
		}
	}
	return contents, nil
}

func readToTail(ctx context.Context, n *server.Node, name stream.Name) (content string, _ error) {
	for request := (store.ReadRequest{Max: 1 << 20}); ; {
		page, err := n.Read(ctx, name, request)
		if err != nil {
			return "", err
		}
		data, err := storetest.ReadPage(ctx, page)
		content += string(data)
		if err != nil || page.AtTail {
			return content, err
		}
		request.From = page.Info.At(page.Next)
	}
}

// scrub scrubs a store without bad objects, where that must end soon.
func (h *monthsHistory) scrub() {
	m := h.leaders[h.random.IntN(monthsGroups)].Load()
	if len(h.store.faults())+len(h.listedDamage()) > 0 {
		return
	}
	h.logf("scrub member %d", m.index)
	h.oracle.locked(func() { h.oracle.scrubbing = true })
	ticket := m.flusher.Scrub()
	for began := time.Now(); h.sleep(10*time.Second) && len(m.flusher.Scrubbed(ticket)) < len(m.Led()); {
		if time.Since(began) > time.Hour {
			h.oracle.failf("rule 5: a scrub has not ended after an hour")
			break
		}
	}
	h.oracle.locked(func() { h.oracle.scrubbing, h.oracle.scrubbed = false, time.Now() })
}

// repair puts back the lost objects that streams need, from a copy. By rule 3, other bad objects
// must not be in the way.
func (h *monthsHistory) repair() {
	faults := h.store.faults()
	for _, key := range slices.Sorted(maps.Keys(faults)) {
		id, ok := coldobject.ParseKey(key)
		if !ok || faults[key] != faultLost || !h.groups[id.Group].Refers(id.Object) || !h.check() {
			continue
		}
		m := h.leaders[id.Group].Load()
		lost, _ := h.store.peek(key)
		page, err := m.repairs.Objects(m.ctx, repair.Query{Group: id.Group, Suspects: []string{key}})
		if err == nil && !slices.ContainsFunc(page.Objects, func(o repair.Object) bool { return o.Key == key }) {
			err = errors.New("the survey does not find it")
		}
		if err == nil {
			_, err = m.repairs.Put(m.ctx, id.Group, key, lost.content)
		}
		h.logf("repair %s: %v", key, err)
		if m.up() && (err != nil || h.store.faults()[key] != "") {
			h.oracle.failf("rule 3: %s is not repaired beside the faults %v: %v", key, faults, err)
		}
		h.reached.add("a repair")
		if slices.ContainsFunc(slices.Collect(maps.Values(faults)), func(f objectFault) bool { return !f.destroys() }) {
			h.reached.add("a repair beside an unreadable object")
		}
	}
}

func (h *monthsHistory) changeLeader() {
	group, m := h.random.Uint32N(monthsGroups), h.pickMember()
	h.logf("member %d leads group %d", m.index, group)
	h.elect(group, m)
	h.reached.add("a change of leader")
}

func (h *monthsHistory) startMember(index int, settings memberSettings) {
	if index >= h.budget.schedules {
		settings.schedule = backup.Schedule{}
	}
	h.logf("start member %d with %v", index, settings)
	h.start(index, settings)
	settings.noteEnds(h.reached)
	if s := settings.schedule; s.Interval != 0 && s.Interval < settings.grace {
		h.reached.add("backups within the grace period")
	}
}

// stopMember stops a member, and has others take over its groups.
func (h *monthsHistory) stopMember(m *monthsMember) {
	m.stop()
	for _, group := range m.Led() {
		successor := h.pickMember()
		h.logf("member %d leads group %d", successor.index, group)
		h.elect(group, successor)
	}
}

// restartOne restarts a member that is down, or else any. The deadline for erasure stays, because
// it must be the same on all.
func (h *monthsHistory) restartOne() {
	m := h.pickMember()
	if i := slices.IndexFunc(h.members[:], func(m *monthsMember) bool { return !m.up() }); i >= 0 {
		m = h.members[i]
	}
	h.stopMember(m)
	settings := drawSettings(h.random)
	settings.eraseWithin = m.eraseWithin
	h.startMember(m.index, settings)
	h.reached.add("a restart with other settings")
}

func (h *monthsHistory) stopOne() {
	if slices.ContainsFunc(h.members[:], func(m *monthsMember) bool { return !m.up() }) {
		return
	}
	m := h.pickMember()
	h.logf("stop member %d", m.index)
	h.stopMember(m)
	h.reached.add("a member that is down")
}

func (h *monthsHistory) stopAll() {
	for _, m := range h.members {
		if m != nil {
			m.stop()
		}
	}
}

// restartAll restarts all members with the same new settings, except perhaps for their schedules.
func (h *monthsHistory) restartAll() {
	h.stopAll()
	h.allow(h.budget.burst)
	shared := drawSettings(h.random)
	if former := h.members[0]; former != nil && h.random.IntN(3) > 0 {
		shared.eraseWithin = former.eraseWithin
	} else {
		h.oracle.locked(func() { h.oracle.newDeadline = time.Now() })
	}
	for index := range h.members {
		settings := shared
		switch h.random.IntN(3) {
		case 0:
			settings.schedule = drawSchedule(h.random)
		case 1:
			if settings.schedule.Interval != 0 {
				settings.schedule.Keep = int(backupKeeps.draw(h.random))
			}
		}
		if settings != shared && index < h.budget.schedules {
			h.reached.add("members with different schedules")
		}
		h.startMember(index, settings)
	}
	for group := range uint32(monthsGroups) {
		m := h.pickMember()
		h.logf("member %d leads group %d", m.index, group)
		h.elect(group, m)
	}
}

// suffer has an outage of up to ten days.
func (h *monthsHistory) suffer() {
	group := h.random.Uint32N(monthsGroups)
	kind := pickOne(h.random, []string{"the store", "a group", "a group's writes", "a group's writes"})
	switch kind {
	case "the store":
		h.store.locked(func() { h.store.down = true })
	case "a group":
		h.elect(group, nil)
	default:
		h.store.locked(func() { h.store.stalled = coldobject.Prefix(group) })
		h.append()
		h.beginStalledBackup()
	}
	length := logUniform(h.random, 10*time.Minute, 10*day)
	if interval := h.members[0].schedule.Interval; interval < 4*day && h.random.IntN(2) == 0 {
		length = 5*interval/2 + time.Hour // a backup becomes due, and then too old
	}
	h.passOutage(kind, group, length)
}

// passOutage lets an outage that has just begun last, ends it, and lets the cluster recover.
func (h *monthsHistory) passOutage(kind string, group uint32, length time.Duration) {
	h.logf("an outage of %s (%d) begins", kind, group)
	h.reached.add("an outage of " + kind)
	h.outage = true
	h.pass(length)
	h.logf("the outage ends")
	h.outage = false
	h.oracle.locked(func() { h.oracle.outage = time.Now() })
	h.store.locked(func() { h.store.down, h.store.stalled = false, "" })
	if kind == "a group" {
		h.elect(group, h.pickMember())
	}
	h.sleep(pollSlack)
	h.pass(3 * time.Hour)
}

// beginStalledBackup asks for a backup of which a group may be unable to write its part.
func (h *monthsHistory) beginStalledBackup() {
	m, name := h.leaders[0].Load(), fmt.Sprint("manual-stalled-", h.serial)
	h.logf("create %s: %v", name, m.backups.CreateBackup(m.ctx, name, backup.NewRequest(time.Now())))
}

// endure spoils an object of a backup, of the root or of both, and has the cluster work beside
// them.
func (h *monthsHistory) endure() {
	group := h.random.Uint32N(monthsGroups)
	switch h.random.IntN(4) {
	case 0:
		var keys []string
		h.oracle.locked(func() { keys = h.oracle.roots[group].needs })
		h.spoil(keys, faultArchived, faultDenied, faultLost, faultTruncated)
	case 1:
		h.spoil(h.keysOfABackup(group), faultArchived, faultDenied, faultLost, faultTruncated)
		h.churn()
	case 2:
		h.spoil(h.keysOfStreams(group), faultLost, faultTruncated)
	default:
		h.spoil(h.keysOfABackup(group), faultArchived, faultDenied)
		h.churn()
		h.spoil(h.keysOfStreams(group), faultLost)
	}
	for _, take := range []func(){h.backUp, h.deleteBackup, h.repair, h.healObjects} {
		if h.random.IntN(3) > 0 && h.check() {
			take()
		}
	}
}

func (h *monthsHistory) keysOfStreams(group uint32) (keys []string) {
	for _, id := range h.members[0].Objects(group) {
		keys = append(keys, id.Key())
	}
	return keys
}

// keysOfABackup returns the part, the tables or all objects of some backup, except for those that
// the root needs.
func (h *monthsHistory) keysOfABackup(group uint32) (keys []string) {
	h.oracle.locked(func() {
		kept := h.oracle.keptBackups()
		if len(kept) == 0 {
			return
		}
		p := pickOne(h.random, []*trackedBackup{pickOne(h.random, kept), kept[len(kept)-1]}).parts[group]
		if p == nil {
			return
		}
		keys = slices.Clone(pickOne(h.random, [][]string{p.tables, p.tables, p.tables, p.needs}))
		keys = slices.DeleteFunc(keys, func(key string) bool { return slices.Contains(h.oracle.roots[group].needs, key) })
		if len(keys) == 0 || h.random.IntN(4) == 0 {
			keys = []string{p.key}
		}
	})
	return keys
}

// spoil gives one of the objects one of the faults.
func (h *monthsHistory) spoil(keys []string, faults ...objectFault) {
	if len(keys) == 0 || !h.check() {
		return
	}
	key, fault := pickOne(h.random, keys), pickOne(h.random, faults)
	h.logf("%s is %s", key, fault)
	h.store.setFault(key, fault)
	h.reached.add("an object that is " + string(fault))
}

// healObjects ends all faults of objects, as an operator would from the archive or from old
// versions.
func (h *monthsHistory) healObjects() {
	h.check() // the oracle must see how long the faults have lasted
	h.logf("all objects are readable")
	for key := range h.store.faults() {
		h.store.setFault(key, "")
	}
}
