package stream

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"ursula/integration/lib/testtier"
	"ursula/integration/lib/testtier/property"
)

const _ = testtier.RaceSkipsSlow

// TestMachineBehavesLikeItsModel runs random commands against a machine, a twin
// that gets the same log, and a model, and compares what can be seen of them.
// The twin is replaced by a restored snapshot now and then; the machine evicts
// memory and has an index, and the twin does not: none of that may make a difference.
func TestMachineBehavesLikeItsModel(t *testing.T) {
	testtier.Slow(t)
	property.Check(t, func(t *rapid.T) {
		x := newExperiment(rapid.SampledFrom([]string{"text/plain", "application/json"}).Draw(t, "type"))
		for range 5 { // long histories: an object needs many steps to become garbage
			t.Repeat(x.steps())
		}
		x.snapshot(t)
	})
}

func newExperiment(contentType string) *experiment {
	first := &replicas{machine: NewMachine(0), twin: NewMachine(0)}
	first.machine.UseIndex(newIndex(1))
	for _, m := range []*Machine{first.machine, first.twin} {
		m.Apply(&Command{Op: OpBucket, Bucket: "work", BucketEpoch: 1, Fence: FenceOpen}, nil)
	}
	return &experiment{contentType: contentType, replicas: first, groups: []*replicas{first}, model: newModel(), cold: map[objectKey][]byte{}}
}

func (x *experiment) steps() map[string]func(*rapid.T) {
	return map[string]func(*rapid.T){
		"create":   x.create,
		"append":   x.append,
		"append2":  x.append,
		"append3":  x.append,
		"fork":     x.fork,
		"fork2":    x.fork,
		"copy":     x.copyFork,
		"publish":  x.publish,
		"trim":     x.trim,
		"delete":   x.delete,
		"touch":    x.touch,
		"expire":   x.expire,
		"release":  x.release,
		"transact": x.transact,
		"describe": x.describe,
		"flush":    x.flush,
		"late":     x.flushLate,
		"pieces":   x.beginPieces,
		"piece":    x.nextPiece,
		"piece2":   x.nextPiece,
		"anyPiece": x.anyPiece,
		"sweep":    x.sweep,
		"cut":      x.cut,
		"compact":  x.compact,
		"record":   x.record,
		"evict":    func(t *rapid.T) { x.machine.Evict(rapid.Int64Range(1, 500).Draw(t, "target")) },
		"shrink":   func(t *rapid.T) { x.machine.Shrink(rapid.Int64Range(1, 500).Draw(t, "target")) },
		"spill":    x.spill,
		"spill2":   x.spill,
		"merge":    x.merge,
		"restart":  x.restart,
		"jump":     x.jump,
		"correct":  x.correct,
		"clock":    func(t *rapid.T) { x.now += rapid.Int64Range(1, 4000).Draw(t, "by") },
		"snapshot": x.snapshot,
		"":         x.compare,
	}
}

// experiment is one run of the property test.
type experiment struct {
	*replicas             // the group that steps are about
	groups    []*replicas // all groups

	contentType string // content type of all streams

	model *model
	now   int64
	ahead int64 // how far the clock is ahead of the true time
	last  int64 // the latest that it ever was
	refs  int
	cold  map[objectKey][]byte
}

// replicas are the two machines of a group, and what happened to it.
type replicas struct {
	machine  *Machine
	twin     *Machine
	flushes  []*Command      // flush commands so far
	pieces   []*Command      // of the last object that was divided
	proposed int             // pieces that nextPiece has applied
	objects  uint64          // numbered so far
	entries  map[Name][]byte // stream entries in the manifest
	base     Base            // checkpoint that the manifest holds
	spilling *Spill          // written, and not yet taken over
	merging  *Merge          // a merge that is written, but not yet installed

	preparing *SplitPreparation // begun, and not yet scanned

	frozen  *Snapshot // taken some time ago
	written []byte    // encoding of frozen when it was taken
}

// apply applies commands to both machines of the group that each belongs to. Commands that follow
// each other there come in one log entry.
func (x *experiment) apply(t *rapid.T, commands ...*Command) (results []Result) {
	for len(commands) > 0 {
		p, n := x.groupOf(t, commands[0]), 1
		for n < len(commands) && x.groupOf(t, commands[n]) == p {
			n++
		}
		results = append(results, x.applyTo(t, p, commands[:n])...)
		commands = commands[n:]
	}
	return results
}

// applyTo puts commands into one log entry, which is spoiled afterwards.
func (x *experiment) applyTo(t *rapid.T, p *replicas, commands []*Command) []Result {
	entry := BeginBatch(nil)
	for _, c := range commands {
		c.Now = x.now
		entry = AppendToBatch(entry, c)
	}
	results := x.applyEntry(t, p.machine, entry)
	if twin := x.applyEntry(t, p.twin, entry); !reflect.DeepEqual(twin, results) {
		t.Fatalf("the twin says %v, the machine %v", twin, results)
	}
	return results
}

// groupOf returns the only group that has the slot of a command, or the present one if the command
// is about no slot.
func (x *experiment) groupOf(t *rapid.T, c *Command) *replicas {
	if c.Name == "" && c.Metadata == nil {
		return x.replicas
	}
	var found *replicas
	for _, p := range x.groups {
		if p.machine.moved(c) != nil {
			continue
		}
		if found != nil {
			t.Fatalf("two groups have the slot of %+v", c)
		}
		found = p
	}
	return found
}

// at returns the machine that has a stream's slot.
func (x *experiment) at(t *rapid.T, name Name) *Machine {
	return x.groupOf(t, &Command{Name: name}).machine
}

func (x *experiment) applyEntry(t *rapid.T, m *Machine, entry []byte) (results []Result) {
	own := bytes.Clone(entry)
	err := EachInBatch(own, func(c *Command) {
		expiryEvents := expiryChanges(m, c)
		r, events := m.Apply(c, nil)
		// Skip the expiry events, which report that a stream is gone, or back.
		events = events[min(expiryEvents, len(events)):]
		for _, e := range events {
			if uint64(len(e.Data)) != e.To-e.From && !e.Gone && c.Op != OpActivate {
				t.Fatalf("event %+v has %d bytes", e, len(e.Data))
			}
		}
		results = append(results, r)
	})
	if err != nil {
		t.Fatal(err)
	}
	copy(own, bytes.Repeat([]byte{'#'}, len(own)))
	return results
}

func drawName(t *rapid.T, label string) Name {
	return rapid.SampledFrom([]Name{"v1/a", "v1/b", "v1/i", "v1/g", "v1/u", "work/run/a", "work/run/b"}).Draw(t, label)
}

func (x *experiment) drawData(t *rapid.T) []byte {
	if IsJSON(x.contentType) {
		return bytes.Repeat([]byte(rapid.SampledFrom([]string{"7,\n", "\"seven\",\n"}).Draw(t, "message")), rapid.SampledFrom([]int{0, 1, 3, 9}).Draw(t, "messages"))
	}
	return bytes.Repeat([]byte{rapid.Byte().Draw(t, "byte")}, rapid.SampledFrom([]int{0, 1, 3, 40}).Draw(t, "size"))
}

func drawExpiry(t *rapid.T) Expiry {
	return Expiry{TTL: rapid.SampledFrom([]int64{-1, -1, -1, 0, 2, 8}).Draw(t, "ttl")}
}

func (x *experiment) create(t *rapid.T) {
	c := &Command{
		Op: OpCreate, Name: drawName(t, "name"), ContentType: x.contentType, Data: x.drawData(t),
		Close: rapid.IntRange(0, 5).Draw(t, "close") == 0, Expiry: drawExpiry(t), Attributes: drawAttributes(t),
	}
	if id := rapid.SampledFrom([]string{"", "p", "q"}).Draw(t, "producer"); id != "" {
		c.Producer = Producer{ID: id, Epoch: rapid.Uint64Range(0, 2).Draw(t, "epoch")}
	}
	r := x.apply(t, c)[0]
	s, err := x.modelled(t, c)
	agree(t, r.Err, err)
	if err == nil && r.Next.Position != uint64(len(s.data)) {
		t.Fatalf("create says %d, want %d", r.Next, len(s.data))
	}
}

func (x *experiment) drawAppend(t *rapid.T, name Name) *Command {
	c := &Command{
		Op: OpAppend, Name: name, ContentType: x.contentType, Data: x.drawData(t),
		Close: rapid.IntRange(0, 9).Draw(t, "close") == 0,
		Seq:   rapid.SampledFrom([]string{"", "", "", "1", "2", "3"}).Draw(t, "seq"),
	}
	if id := rapid.SampledFrom([]string{"", "p", "q", "r"}).Draw(t, "producer"); id != "" {
		c.Producer = Producer{id, rapid.Uint64Range(0, 2).Draw(t, "epoch"), rapid.Uint64Range(0, 3).Draw(t, "pseq")}
	}
	if s := x.model.streams[c.Name]; s != nil && rapid.IntRange(0, 3).Draw(t, "conditional") == 0 {
		c.Match = new(CountRecords(s.data) + rapid.Uint64Range(0, 1).Draw(t, "more"))
	}
	return c
}

func (x *experiment) append(t *rapid.T) {
	c := x.drawAppend(t, drawName(t, "name"))
	r := x.apply(t, c)[0]
	duplicate, err := x.model.append(c)
	agree(t, r.Err, err)
	if r.Duplicate != duplicate {
		t.Fatalf("duplicate is %v, want %v", r.Duplicate, duplicate)
	}
	x.checkRecords(t, c, r)
	if s := x.model.streams[c.Name]; err == nil && !duplicate && r.Next.Position != uint64(len(s.data)) {
		t.Fatalf("append says %d, want %d", r.Next, len(s.data))
	}
}

// modelled carries out a creation in the model. The new stream has the group's next incarnation.
func (x *experiment) modelled(t *rapid.T, c *Command) (*modelStream, error) {
	x.model.lastID = x.at(t, c.Name).Newest() - MaxGroups
	if c.Snapshot != nil { // it has the newest incarnation
		x.model.lastID -= MaxGroups
	}
	return x.model.create(c)
}

// fork forks a stream once, or often enough to give it reference rows.
func (x *experiment) fork(t *rapid.T) {
	source := drawName(t, "source")
	for range rapid.SampledFrom([]int{1, 1, 4 * maxInlineRefs}).Draw(t, "forks") {
		x.forkOnce(t, source)
	}
}

// forkOnce plays a whole saga, in which any step may come twice.
func (x *experiment) forkOnce(t *rapid.T, source Name) {
	from, err := x.model.find(source, x.now)
	if err != nil {
		return
	}
	x.refs++
	f := &Fork{Source: from.name, Ref: fmt.Sprintf("ref-%d", x.refs), Requested: Offset{Position: CurrentTail}}
	c := &Command{Op: OpCreate, Name: drawName(t, "name"), Data: x.drawData(t), Expiry: drawExpiry(t), Fork: f}
	if c.ContentType = x.contentType; x.model.streams[c.Name] == from {
		return
	}
	info, err := x.at(t, from.name).Stat(from.name, x.now)
	agree(t, err, nil)
	at, least := rapid.IntRange(0, len(from.data)).Draw(t, "at"), from.first
	if info.Counted {
		at = CutJSON(from.data[:at])
		c.Before = new(CountRecords(from.data[:at]))
	}
	if from.first > 0 && from.snapshot != nil {
		least = int(from.snapshot.At)
	}
	if err = c.Diverge(&info, uint64(at)); at < least {
		agree(t, err, ErrTrimmed)
		return
	}
	agree(t, err, nil)
	c.Inherit(info.Inherited(), from.content)
	existed := x.model.streams[c.Name]
	r := x.apply(t, c)[0]
	s, err := x.modelled(t, c)
	if existed == s && errors.Is(r.Err, ErrExists) {
		return // the model does not compare where forks come from
	}
	agree(t, r.Err, err)
	if err == nil && r.Created {
		x.drive(t, c)
		x.model.attach(s, from, f)
	}
}

func (x *experiment) drive(t *rapid.T, c *Command) {
	retain := &Command{Op: OpRetain, Name: c.Fork.Source, ID: c.Fork.SourceID, Position: c.Fork.At, Ref: c.Fork.Ref, First: c.First}
	activate := &Command{Op: OpActivate, Name: c.Name, Ref: c.Fork.Ref}
	steps := []*Command{retain}
	for range rapid.IntRange(1, 2).Draw(t, "steps") {
		steps = append(steps, retain, activate)
	}
	for _, r := range x.apply(t, steps...) {
		agree(t, r.Err, nil)
	}
}

// copyFork copies a chunk for a fork across buckets, or detaches it. Each command comes twice.
func (x *experiment) copyFork(t *rapid.T) {
	for _, name := range x.model.names() {
		s := x.model.streams[name]
		progress, needed := x.at(t, name).Copying(name, s.ref)
		if want := s.source != nil && s.source.name.Bucket() != name.Bucket() && !s.detached; needed != want {
			t.Fatalf("%s needs a copy: %v, want %v", name, needed, want)
		}
		for steps := rapid.IntRange(0, 3).Draw(t, "steps"); needed && steps > 0; steps-- {
			c := &Command{Op: OpDetach, Name: name, Ref: s.ref}
			if progress.From < progress.To {
				c = x.drawChunk(t, s, progress)
			} else {
				s.detached, x.model.owed[s.ref] = true, s.source
			}
			for _, r := range x.apply(t, c, c) {
				agree(t, r.Err, nil)
			}
			progress, needed = x.at(t, name).Copying(name, s.ref)
		}
	}
}

func (x *experiment) drawChunk(t *rapid.T, s *modelStream, progress Copying) *Command {
	chunk := Chunk{Copying: progress}
	for !chunk.Full(1) {
		to := min(chunk.End()+rapid.Uint64Range(1, 60).Draw(t, "piece"), progress.To)
		chunk.Add([][]byte{s.data[chunk.End():to]}, []uint64{to})
	}
	return chunk.Command(s.name, s.ref)
}

func (x *experiment) delete(t *rapid.T) {
	c := &Command{Op: OpDelete, Name: drawName(t, "name")}
	r := x.apply(t, c)[0]
	s, err := x.model.use(c.Name, c.Now)
	agree(t, r.Err, err)
	if err == nil {
		x.model.retire(s)
	}
}

func (x *experiment) publish(t *rapid.T) {
	name, data := drawName(t, "name"), bytes.Repeat([]byte{rapid.Byte().Draw(t, "byte")}, rapid.SampledFrom([]int{0, 1, 40}).Draw(t, "size"))
	c := &Command{Op: OpPublish, Name: name, Data: data, Snapshot: &Published{
		At: rapid.Uint64Range(0, 200).Draw(t, "at"), ContentType: "text/x", Digest: string(data), Size: uint64(len(data)),
	}}
	if s := x.model.streams[name]; s != nil {
		c.ID, c.Snapshot.At = s.id, min(c.Snapshot.At, uint64(len(s.data))+1)
		c.Snapshot.At = x.boundary(s, c.Snapshot.At)
		c.Snapshot.Records = CountRecords(s.data[:min(c.Snapshot.At, uint64(len(s.data)))])
		if s.snapshot != nil && rapid.IntRange(0, 3).Draw(t, "match") == 0 {
			c.Replaces = s.snapshot.Digest
		}
	}
	r := x.apply(t, c)[0]
	agree(t, r.Err, x.model.publish(c))
}

// boundary returns the last end of a message up to a position of a JSON stream, and positions of
// others unchanged.
func (x *experiment) boundary(s *modelStream, at uint64) uint64 {
	if !IsJSON(x.contentType) || at > uint64(len(s.data)) {
		return at
	}
	return uint64(CutJSON(s.data[:at]))
}

func (x *experiment) trim(t *rapid.T) {
	c := &Command{Op: OpTrim, Name: drawName(t, "name"), Position: rapid.Uint64Range(0, 200).Draw(t, "at"), Automatic: rapid.Bool().Draw(t, "all")}
	if s := x.model.streams[c.Name]; s != nil {
		c.ID = s.id
		if s.snapshot != nil && rapid.Bool().Draw(t, "whole") {
			c.Position = s.snapshot.At
		}
		c.Position = x.boundary(s, c.Position)
		c.Before = new(CountRecords(s.data[:min(c.Position, uint64(len(s.data)))]))
	}
	r := x.apply(t, c)[0]
	agree(t, r.Err, x.model.trim(c, IsJSON(x.contentType)))
}

func (x *experiment) touch(t *rapid.T) {
	c := &Command{Op: OpTouch, Name: drawName(t, "name")}
	r := x.apply(t, c)[0]
	s, err := x.model.use(c.Name, c.Now)
	agree(t, r.Err, err)
	if err == nil {
		s.touched = max(s.touched, c.Now)
	}
}

// jump sets the clock far ahead, or further.
func (x *experiment) jump(t *rapid.T) {
	by := rapid.SampledFrom([]int64{clockCorrection / 2, 2 * clockCorrection, 1 << 40}).Draw(t, "by")
	x.now, x.ahead = x.now+by, x.ahead+by
}

func (x *experiment) correct(*rapid.T) { x.last, x.now, x.ahead = max(x.last, x.now), x.now-x.ahead, 0 }

// expire proposes what is due, as a leader does. Whatever there is something to do for must
// be among it: a deadline that was lost would show here.
func (x *experiment) expire(t *rapid.T) {
	x.now += dueAgain
	grace := rapid.SampledFrom([]int64{0, 3000, 1 << 20}).Draw(t, "grace")
	fetch := x.machine.FetchDue(x.now, grace, 100)
	agree(t, fetch.Read(), nil)
	x.machine.Admit(fetch)
	due, _ := x.machine.Due(x.now, grace, 100)
	for _, name := range x.model.names() {
		if x.model.streams[name].due(x.now, grace) && x.at(t, name) == x.machine && !slices.Contains(due, name) {
			t.Fatalf("%s is due and was not reported", name)
		}
	}
	for _, name := range due {
		x.apply(t, &Command{Op: OpExpire, Name: name, Grace: grace})
		if s := x.model.streams[name]; s != nil {
			x.model.expire(s, x.now, grace)
		}
	}
}

func (x *experiment) release(t *rapid.T) {
	owed := 0
	for _, p := range x.groups {
		owed += len(p.machine.Releases())
	}
	if owed != len(x.model.owed) {
		t.Fatalf("outboxes have %d entries, want %d", owed, len(x.model.owed))
	}
	releases := x.machine.Releases()
	for _, id := range slices.Sorted(maps.Keys(releases)) {
		f := releases[id]
		back := &Command{Op: OpRelease, Name: f.Source, ID: f.SourceID, Ref: f.Ref}
		x.apply(t, back, back, &Command{Op: OpSettle, Outbox: id})
		x.model.giveBack(f.Ref)
	}
}

func (x *experiment) record(t *rapid.T) {
	key := rapid.SampledFrom([]string{"sub/k", "sub/l", "link/k/one", "link/l/two", "__ds/keys"}).Draw(t, "key")
	b := &MetadataBatch{Sets: []MetadataSet{{key, x.drawData(t)}}}
	_, version := x.groupOf(t, &Command{Metadata: b}).machine.Metadata(key)
	stale := rapid.Bool().Draw(t, "stale")
	if stale {
		version++
	}
	b.Checks = []MetadataCheck{{key, version}}
	r := x.apply(t, &Command{Op: OpMetadata, Metadata: b})[0]
	if errors.Is(r.Err, ErrMetadataConflict) != stale {
		t.Fatalf("record: %v, stale=%v", r.Err, stale)
	}
}

func agree(t *rapid.T, got, want error) {
	if !errors.Is(got, want) {
		t.Fatalf("got error %v, want %v", got, want)
	}
}
