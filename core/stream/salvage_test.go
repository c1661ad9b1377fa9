package stream

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/testtier"
)

// lossyTables is a Salvager whose damaged tables have lost some adjacent rows.
type lossyTables struct {
	*memoryTables
	random *rand.Rand
	filter bool
}

func (s lossyTables) Salvage(id uint64, _ bool) (*Remains, error) {
	rows, r := s.all[id].rows, &Remains{File: fmt.Sprint("table ", id), Gaps: make([]Gap, 1)}
	from := s.random.IntN(len(rows))
	to := from + 1 + s.random.IntN(min(4, len(rows)-from))
	if from > 0 {
		r.Gaps[0].After = rows[from-1].key
	}
	if to < len(rows) {
		r.Gaps[0].Before = rows[to].key
	}
	if s.filter {
		r.MayHave = func(key []byte) bool {
			return slices.ContainsFunc(rows, func(r row) bool { return bytes.Equal(r.key, key) })
		}
	}
	table := &memoryTable{id: uint64(len(s.all)), refs: 1, rows: slices.Concat(rows[:from], rows[to:])}
	s.all, r.Table = append(s.all, table), table
	return r, nil
}

// history is a group under random commands, with every byte that an incarnation ever had.
type history struct {
	random  *rand.Rand
	m       *Machine
	now     int64
	log     [][]byte // by index, from 1
	objects map[uint64][]byte
	content map[Name]map[uint64][]byte
	late    *Command // a flush that is not committed yet
}

const historyNames = 12

func historyName(i int) Name { return Name(fmt.Sprintf("work/run/%02d", i)) }

func (h *history) apply(c *Command) {
	h.now += h.random.Int64N(300)
	c.Now = h.now
	batch := BeginBatch(nil)
	if c.Op == OpImport {
		batch = BeginMigratedBatch(nil)
	}
	h.log = append(h.log, AppendToBatch(batch, c))
	c.Index = uint64(len(h.log))
	_, events := h.m.Apply(c, nil)
	for _, e := range events {
		if h.content[e.Name] == nil {
			h.content[e.Name] = make(map[uint64][]byte)
		}
		h.content[e.Name][e.ID] = append(h.content[e.Name][e.ID], e.Data...)
	}
}

func (h *history) append(name Name) Command {
	c := Command{Op: OpAppend, Name: name, ContentType: DefaultContentType, Data: fmt.Appendf(nil, "<%d>", len(h.log)), Close: h.random.IntN(15) == 0}
	if h.random.IntN(4) == 0 {
		c.Seq = fmt.Sprint(h.random.IntN(9))
	}
	return c
}

func (h *history) step() {
	name := historyName(h.random.IntN(historyNames))
	c, s := h.append(name), new(state)
	if found, ok := h.m.streams.Get(name); ok {
		s = found
	}
	switch n := h.random.IntN(24); {
	case n < 6:
		c.Op, c.Seq, c.Expiry = OpCreate, "", Expiry{TTL: []int64{-1, -1, -1, 8}[h.random.IntN(4)]}
	case n < 8:
		c = Command{Op: OpDelete, Name: name}
	case n == 8:
		c = Command{Op: OpPublish, Name: name, ID: s.id, Data: c.Data, Snapshot: &Published{At: s.tail, Digest: string(c.Data), Size: uint64(len(c.Data))}}
	case n == 9:
		c = Command{Op: OpTrim, Name: name, ID: s.id, Position: s.tail / 2, Automatic: true}
	case n == 10:
		other := h.append(historyName(h.random.IntN(historyNames)))
		c = Command{Op: OpTransaction, Name: name, Data: slices.Concat(c.Data, other.Data), Appends: []Command{c, other}}
	case n == 11:
		c = Command{Op: []Op{OpRetain, OpRelease, OpRelease}[h.random.IntN(3)], Name: name, ID: s.id, Ref: "fork", First: s.readExtra().first}
		for i := range maxInlineRefs + 1 { // so that some references are rows
			sibling := c
			sibling.Ref = fmt.Sprint(i)
			h.apply(&sibling)
		}
	case n == 12:
		c = Command{Op: OpAttributes, Name: name, Attributes: c.Data}
	case n < 15:
		h.flush()
		return
	}
	h.apply(&c)
}

// flush commits the ranges that the last call has stored, and stores the unflushed bytes.
func (h *history) flush() {
	if h.late != nil {
		h.apply(h.late)
	}
	f := &Flush{Object: uint64(len(h.objects) + 1)}
	var object []byte
	h.m.streams.eachCached(func(s *state) {
		if s.unflushed() > 0 {
			f.Ranges = append(f.Ranges, FlushedRange{Name: s.name, ID: s.id, From: s.flushed(), To: s.tail, Offset: uint64(len(object))})
			object = append(object, bytes.Join(s.hot.Slice(nil, s.flushed(), s.tail), nil)...)
		}
	})
	h.objects[f.Object], h.late = object, &Command{Op: OpFlush, Flush: f}
}

// checkpoint returns the entries of all streams, whose bytes it flushes.
func (h *history) checkpoint() (entries [][]byte) {
	h.flush()
	h.flush()
	_ = h.m.Cut(Base{}).Each(func(c Changed) bool { entries = append(entries, c.Entry(nil, nil)); return true })
	return entries
}

// visible is what clients and writers can tell of a stream.
type visible struct {
	Info
	Deleted              bool
	Seq, Attributes      string
	Bytes, SnapshotBytes string
}

func (h *history) read(m *Machine, name Name) (v visible, found bool) {
	s, found := m.streams.Get(name)
	if !found {
		return v, false
	}
	v = visible{Info: s.info(), Deleted: s.deleted, Seq: s.readWriters().seq, Attributes: s.attributes()}
	plan, _ := s.plan(0, v.First, s.tail, 1<<20)
	for _, span := range plan.Spans {
		if v.Bytes += string(bytes.Join(span.Hot, nil)); span.Cold != nil {
			v.Bytes += string(h.objects[span.Cold.Object][span.Cold.Offset:][:span.To-span.From])
		}
	}
	if v.Snapshot != nil {
		content, _ := h.read(m, name.Snapshot())
		v.Snapshot, v.SnapshotBytes = v.Snapshot.clone(), content.Bytes
		v.Snapshot.ID = 0 // clients do not see it
	}
	return v, true
}

// isListed reports whether a loss names a stream, or a range with it.
func isListed(losses []error, name Name) bool {
	gap := regexp.MustCompile(`^streams(?: after "([^"]*)")?(?: (before|up to and including) "([^"]*)")? may`)
	return slices.ContainsFunc(losses, func(loss error) bool {
		bounds := gap.FindStringSubmatch(loss.Error())
		return strings.HasPrefix(loss.Error(), fmt.Sprintf("stream %q", name)) ||
			bounds != nil && string(name) > bounds[1] &&
				(bounds[3] == "" || string(name) < bounds[3] || string(name) == bounds[3] && bounds[2] != "before")
	})
}

// A table loses some rows, and the log is replayed with no checkpoint, or with one from any moment.
// Each stream is then as it was, or listed, and no offset names other bytes.
func TestSalvagedStreamsAreWholeOrListed(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	var whole, renumbered, all int
	for seed := range uint64(600) {
		random := rand.New(rand.NewPCG(seed, 0))
		tables := lossyTables{new(memoryTables), random, seed%2 == 0}
		index := &Index{Tables: tables, Batch: 4}
		h := &history{random: random, m: NewMachine(0), objects: map[uint64][]byte{}, content: map[Name]map[uint64][]byte{}}
		h.m.UseIndex(index)
		h.apply(&Command{Op: OpBucket, Bucket: "work", BucketEpoch: 1, Fence: FenceOpen})

		var local bytes.Buffer
		var fallback *Fallback
		var snapshot *Snapshot
		snapshotAt, checkpointAt := 80+random.IntN(20), 60+random.IntN(100)
		for step := range 130 {
			if h.step(); step%16 == 0 {
				spillNow(t, h.m, SpillOptions{})
			}
			if step == checkpointAt {
				entries, at := h.checkpoint(), uint64(len(h.log))
				fallback = NewFallback(at-random.Uint64N(3), at+random.Uint64N(3), h.m.share, func(add func([]byte) error) error {
					for _, e := range entries {
						if err := add(e); err != nil {
							return err
						}
					}
					return nil
				})
			}
			if step == snapshotAt {
				snapshot = h.m.Freeze()
				_ = snapshot.WriteLocal(&local)
			}
		}
		want := make(map[Name]visible)
		for i := range historyNames {
			if v, ok := h.read(h.m, historyName(i)); ok {
				want[v.Name] = v
			}
		}

		named := snapshot.Tables()
		if len(named) == 0 {
			continue
		}
		named[random.IntN(len(named))].(*memoryTable).damaged = true
		m, _ := index.ReadSnapshot(&local)
		salvage, err := NewSalvage(m, nil, fallback)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for i := snapshot.logIndex; i < uint64(len(h.log)); i++ {
			_ = EachInBatch(h.log[i], func(c *Command) { c.Index = i + 1; salvage.Apply(c, nil) })
		}
		out, err := salvage.Finish()
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		m.Settle(m.share, nil)
		var kept []Name // deleted sources that only references of unknown state keep
		for i := range historyNames {
			name := historyName(i)
			got, found := h.read(m, name)
			if found && got.ID != want[name].ID && got.Created == want[name].Created {
				if renumbered++; got.Identity() != new(want[name].Info).Identity() {
					t.Fatalf("seed %d: %s has another identity with the incarnation %d", seed, name, got.ID)
				}
			}
			if all++; reflect.DeepEqual(got, want[name]) {
				whole++
			} else if got.Deleted && want[name].ID == 0 && salvage.overcount[got.ID] > 0 {
				kept = append(kept, name)
			} else if !isListed(out.Losses, name) {
				t.Fatalf("seed %d: got %+v, want %+v; listed are %q", seed, got, want[name], out.Losses)
			}
		}
		h.checkOffsets(t, seed, m, out)
		Reconcile([]*Machine{m}, func(Name) int { return 0 }, h.now)
		for _, name := range kept {
			if _, found := h.read(m, name); found {
				t.Fatalf("seed %d: the restore keeps %s, which was removed", seed, name)
			}
		}
	}
	if renumbered == 0 {
		t.Error("no stream got another incarnation")
	}
	if whole < all*3/4 {
		t.Errorf("only %d of %d streams are whole after losing up to 4 rows", whole, all)
	}
}

// checkOffsets renews a salvaged state, and compares the bytes before each offset that stays valid
// with those of the history.
func (h *history) checkOffsets(t *testing.T, seed uint64, m *Machine, out *Salvaged) {
	t.Helper()
	unsure := make(map[Name]uint64)
	for _, name := range out.Unconfirmed {
		unsure[name] = AllOffsets
	}
	m.Renew(1<<40, unsure, 0)
	for name, incarnations := range h.content {
		got, found := h.read(m, name)
		before, known := incarnations[got.At(got.Tail).Incarnation]
		if found && known && (uint64(len(before)) < got.Tail || string(before[got.First:got.Tail]) != got.Bytes) {
			t.Fatalf("seed %d: the offsets of %s named %q, and now name %q", seed, name, before, got.Bytes)
		}
	}
}

// After a wrong guess, the replay gives a stream the incarnation that the original gave to a later
// stream of the same name. The commands of the later stream must not reach the earlier one.
func TestASalvageDoesNotMistakeALaterStreamOfTheSameName(t *testing.T) {
	const late = templateDeadline + 1
	assumed, again := createUntil(0, "old"), atTime(late, createUntil(0, "new"))
	for name, c := range map[string]struct {
		lost     Name
		commands []Command
		id       uint64 // incarnation of the original's last stream
	}{
		"the create finds an assumed stream": {template, []Command{assumed, again}, 2 * MaxGroups},
		"the create is skipped":              {template, []Command{assumed, appendToBoth(), again}, 2 * MaxGroups},
		"a retain was refused": {neighbor, []Command{
			{Op: OpDelete}, {Op: OpCreate, Name: neighbor, Expiry: Forever()},
			createTemplate(), retainNth(3*MaxGroups, 0), {Op: OpDelete}, assumed, releaseNth(3*MaxGroups, 0),
			createTemplate(), again,
		}, 5 * MaxGroups},
	} {
		t.Run(name, func(t *testing.T) {
			commands := slices.Concat(releaseAll(), c.commands, []Command{flushTemplate(c.id, 0, 3), trimTemplate(c.id, 1)})
			got, want, losses := salvageLosing(t, c.lost, nil, commands, true)
			if want.ID != c.id || want.Bytes != "ew" {
				t.Fatalf("the original has the incarnation %d with %q", want.ID, want.Bytes)
			}
			if got.ID <= want.ID || got.Bytes != "old" || !strings.Contains(fmt.Sprint(losses), fmt.Sprintf("stream %q: its offsets", template)) {
				t.Errorf("got incarnation %d with %q; listed are %q", got.ID, got.Bytes, losses)
			}
		})
	}
}

// appendToBoth is a transaction, which the replay skips if it has assumed one stream to be new.
func appendToBoth() Command {
	add := func(name Name) Command {
		return Command{Op: OpAppend, Name: name, ContentType: DefaultContentType, Data: []byte("d")}
	}
	return Command{Op: OpTransaction, Data: []byte("dd"), Appends: []Command{add(template), add(neighbor)}}
}

func TestASalvageDoesNotMistakeALaterSnapshot(t *testing.T) {
	publish := func(at uint64, data string) Command {
		return Command{Op: OpPublish, ID: MaxGroups, Data: []byte(data), Snapshot: &Published{At: at, Digest: data, Size: 3}}
	}
	flush := flushTemplate(4*MaxGroups, 0, 3)
	flush.Flush.Ranges[0].Name, flush.Data = template.Snapshot(), []byte("new")
	got, want, _ := salvageLosing(t, neighbor, nil, []Command{
		{Op: OpCreate, Name: neighbor, Expiry: Forever()}, publish(2, "old"), appendToBoth(), publish(3, "new"), flush,
	}, true)
	if want.SnapshotBytes != "new" || got.Snapshot.At != 2 || got.SnapshotBytes != "old" {
		t.Errorf("the snapshot at %d has %q, and the original's has %q", got.Snapshot.At, got.SnapshotBytes, want.SnapshotBytes)
	}
}
