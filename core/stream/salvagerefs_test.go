package stream

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// losingTables is a Salvager whose damaged tables have lost the entry with one name.
type losingTables struct {
	*memoryTables
	lost Name
}

func (s losingTables) Salvage(id uint64, _ bool) (*Remains, error) {
	isLost := func(key []byte) bool { return bytes.Equal(key, entryKey(s.lost)) }
	rows := slices.DeleteFunc(slices.Clone(s.all[id].rows), func(r row) bool { return isLost(r.key) })
	table := &memoryTable{id: uint64(len(s.all)), refs: 1, rows: rows}
	s.all = append(s.all, table)
	return &Remains{Table: table, Gaps: make([]Gap, 1), MayHave: isLost}, nil
}

func retainNth(id uint64, i int) Command  { return Command{Op: OpRetain, ID: id, Ref: nthRef(i)} }
func releaseNth(id uint64, i int) Command { return Command{Op: OpRelease, ID: id, Ref: nthRef(i)} }

const (
	// templateDeadline is when a stream from createTemplate expires.
	templateDeadline = 100_000
	// neighbor is a stream that salvageLosing creates only if it is to be lost.
	neighbor = template + "2"
)

func createTemplate() Command { return createUntil(templateDeadline, "abc") }

func createUntil(deadline int64, data string) Command {
	return Command{Op: OpCreate, ContentType: DefaultContentType, Data: []byte(data), Expiry: Expiry{TTL: -1, ExpiresAt: deadline}}
}

// atTime makes salvageLosing apply c less than 300 ms after now.
func atTime(now int64, c Command) Command {
	c.Now = now
	return c
}

// flushTemplate is a flush or a compaction, whose object salvageLosing writes. Data overrides its
// content.
func flushTemplate(id, from, to uint64) Command {
	return Command{Op: OpFlush, Flush: &Flush{Ranges: []FlushedRange{{Name: template, ID: id, From: from, To: to}}}}
}

func trimTemplate(id, to uint64) Command {
	return Command{Op: OpTrim, ID: id, Position: to, Before: new(uint64), Automatic: true}
}

// releaseAll releases the references with which salvageLosing creates template.
func releaseAll() (commands []Command) {
	for i := range maxInlineRefs + 2 {
		commands = append(commands, releaseNth(MaxGroups, i))
	}
	return commands
}

func namesTemplate(losses []error) bool {
	return slices.ContainsFunc(losses, func(loss error) bool { return strings.HasPrefix(loss.Error(), fmt.Sprintf("stream %q", template)) })
}

// salvageTemplate is salvageLosing for the entry of template. It fails the test if the stream
// differs from the original.
func salvageTemplate(t *testing.T, early, late []Command) (losses []error) {
	t.Helper()
	got, want, losses := salvageLosing(t, template, early, late, true)
	checkSameStream(t, got, want)
	return losses
}

func checkSameStream(t *testing.T, got, want visible) {
	t.Helper()
	if want.ID == 0 || got.ID != want.ID || got.Deleted != want.Deleted || got.Bytes != want.Bytes {
		t.Errorf("got incarnation %d with %q (deleted: %t), want %d with %q (%t)", got.ID, got.Bytes, got.Deleted, want.ID, want.Bytes, want.Deleted)
	}
}

// salvageLosing creates template with two reference rows and the incarnation MaxGroups, and loses
// one entry. It then replays the commands early and late. Unless early is nil, a checkpoint between
// them is the Fallback. Unless complete is true, it lacks the entry of template. In got,
// the bytes of an object that the original does not keep are question marks.
func salvageLosing(t *testing.T, lost Name, early, late []Command, complete bool) (got, want visible, losses []error) {
	t.Helper()
	index := &Index{Tables: losingTables{new(memoryTables), lost}, Batch: 4}
	h := &history{random: rand.New(rand.NewPCG(1, 1)), m: NewMachine(0), objects: map[uint64][]byte{}, content: map[Name]map[uint64][]byte{}}
	h.m.UseIndex(index)
	apply := func(commands ...Command) {
		for _, c := range commands {
			if c.Flush == nil {
				c.Name = cmp.Or(c.Name, template)
			} else {
				r := c.Flush.Ranges[0]
				c.Flush.Object = cmp.Or(h.m.unfinished(), uint64(len(h.objects)+1))
				if c.Data == nil {
					c.Data = h.content[template][r.ID][r.From:r.To]
				}
				h.objects[c.Flush.Object], c.Data = c.Data, nil
			}
			h.now = cmp.Or(c.Now, h.now)
			h.apply(&c)
		}
	}
	apply(createTemplate())
	if lost == neighbor {
		apply(Command{Op: OpCreate, Name: neighbor, Expiry: Forever()})
	}
	for i := range maxInlineRefs + 2 {
		apply(retainNth(MaxGroups, i))
	}
	h.checkpoint()
	spillNow(t, h.m, SpillOptions{})
	var local bytes.Buffer
	snapshot := h.m.Freeze()
	_ = snapshot.WriteLocal(&local)

	var fallback *Fallback
	if early != nil {
		apply(early...)
		entries, at := h.checkpoint(), uint64(len(h.log))
		if !complete {
			at, entries = 0, slices.DeleteFunc(entries, func(entry []byte) bool {
				e, _ := DecodeEntry(entry)
				return e.state.name == template
			})
		}
		fallback = NewFallback(at, at, h.m.share, func(add func([]byte) error) error {
			for _, e := range entries {
				_ = add(e)
			}
			return nil
		})
	}
	apply(late...)
	want, _ = h.read(h.m, template)

	snapshot.Tables()[0].(*memoryTable).damaged = true
	m, _ := index.ReadSnapshot(&local)
	salvage, err := NewSalvage(m, nil, fallback)
	if err != nil {
		t.Fatal(err)
	}
	m.local.dropFlushed = true // so that reads show which objects the replay refers to
	for i := snapshot.logIndex; i < uint64(len(h.log)); i++ {
		_ = EachInBatch(h.log[i], func(c *Command) { c.Index = i + 1; salvage.Apply(c, nil) })
	}
	out, err := salvage.Finish()
	if err != nil {
		t.Fatal(err)
	}
	for id, object := range h.objects {
		if _, kept := tree(&h.m.objects).Get(id); !kept {
			h.objects[id] = bytes.Repeat([]byte("?"), len(object))
		}
	}
	got, _ = h.read(m, template)
	return got, want, out.Losses
}

// The source's entry comes from a checkpoint that is newer than its intact reference rows. If the
// two disagreed, the replay would remove the source at another moment than the original did.
func TestASalvagedSourceAgreesWithItsReferenceRows(t *testing.T) {
	release := func(i int) Command { return releaseNth(MaxGroups, i) }
	for name, c := range map[string]struct{ early, late []Command }{
		"the name is used again": {
			[]Command{retainNth(MaxGroups, 4)},
			[]Command{{Op: OpDelete}, release(0), release(1), release(2), release(3), release(4), createTemplate()},
		},
		"a release is repeated": {
			[]Command{release(2)},
			[]Command{{Op: OpDelete}, release(0), release(1), release(2)},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if losses := salvageTemplate(t, c.early, c.late); len(losses) > 0 {
				t.Errorf("listed are %q", losses)
			}
		})
	}
}

func TestASalvageKnowsTheReferenceRowsOfASourceThatItCreates(t *testing.T) {
	var commands []Command
	for i := range maxInlineRefs + 2 {
		commands = append(commands, releaseNth(MaxGroups, i))
	}
	commands = append(commands, Command{Op: OpDelete}, createTemplate())
	for i := range maxInlineRefs + 2 {
		commands = append(commands, retainNth(2*MaxGroups, 10+i))
	}
	salvageTemplate(t, nil, append(commands, Command{Op: OpAppend, ContentType: DefaultContentType, Data: []byte("d")}))
}

func TestALostReferenceRowDoesNotFreezeItsSource(t *testing.T) {
	retain := func(i int) Command { return retainNth(MaxGroups, i) }
	release := func(i int) Command { return releaseNth(MaxGroups, i) }
	add, remove := Command{Op: OpAppend, ContentType: DefaultContentType, Data: []byte("d")}, Command{Op: OpDelete}
	for name, c := range map[string]struct {
		commands []Command
		listed   bool // the replay cannot know whether the name was free
	}{
		"release":            {commands: []Command{release(2), add}},
		"repeated retain":    {commands: []Command{retain(2), add}},
		"repeated release":   {commands: []Command{release(2), release(2), add, remove, release(0), release(1)}},
		"only the row reads": {commands: []Command{release(2), retain(2), add, remove, release(0), release(1), release(3)}},
		"the stream exists":  {commands: []Command{release(2), release(0), release(1), release(3), createTemplate(), add}},
		"the name is taken":  {commands: []Command{release(2), add, remove, createTemplate()}},
		"the name is free":   {[]Command{remove, release(0), release(1), release(2), release(3), createTemplate(), add}, true},
	} {
		// The checkpoint follows that many commands. There is none for 0.
		for n := range len(c.commands) + 1 {
			t.Run(fmt.Sprint(name, "/", n), func(t *testing.T) {
				early := append([]Command(nil), c.commands[:n]...)
				got, want, losses := salvageLosing(t, template.refRow(nthRef(2)), early, c.commands[n:], true)
				named := namesTemplate(losses)
				if named && c.listed {
					return
				}
				if checkSameStream(t, got, want); named || n > 0 && len(losses) > 0 {
					t.Errorf("listed are %q", losses)
				}
			})
		}
	}
}

// The Fallback has a row that the replay has yet to add. If the OpRetain took it for a repetition,
// the OpRelease would use up the reference of another fork.
func TestARowFromTheFallbackDoesNotRemoveItsSourceEarly(t *testing.T) {
	var early []Command
	for i := range maxInlineRefs + 2 {
		early = append(early, releaseNth(MaxGroups, i))
	}
	early = append(early, Command{Op: OpDelete}, createTemplate())
	for i := range maxInlineRefs + 2 {
		early = append(early, retainNth(2*MaxGroups, 10+i))
	}
	late := []Command{{Op: OpDelete}, releaseNth(2*MaxGroups, 10), releaseNth(2*MaxGroups, 11), releaseNth(2*MaxGroups, 13)}
	got, want, _ := salvageLosing(t, template, early, late, false)
	checkSameStream(t, got, want)
}

// The original frees the name of a source with its last reference, which the replay cannot see. If
// the replay applied the command, the new stream would be missing and not listed.
func TestANameThatOnlyLostReferencesMayHoldIsListed(t *testing.T) {
	create := createUntil(0, "xyz")
	imported := Command{Op: OpImport, ID: 2 * MaxGroups, History: LegacyHistory(), Expiry: Forever(), Data: []byte("xyz")}
	expire := atTime(templateDeadline+1, Command{Op: OpExpire, Grace: templateDeadline})
	for name, commands := range map[string][]Command{
		"create after the deadline":      {atTime(templateDeadline+1, create)},
		"create after a recorded expiry": {expire, atTime(templateDeadline-400, create)},
		"import after the deadline":      {atTime(templateDeadline+1, imported)},
		"import after a deletion":        {{Op: OpDelete}, imported},
	} {
		t.Run(name, func(t *testing.T) {
			lost := template.refRow(nthRef(2))
			_, want, losses := salvageLosing(t, lost, nil, append(releaseAll(), commands...), true)
			if want.Bytes != "xyz" || !namesTemplate(losses) {
				t.Errorf("the original has %q, and listed are %q", want.Bytes, losses)
			}
			// A reference of known state keeps the name taken.
			got, want, losses := salvageLosing(t, lost, nil, append(releaseAll()[1:], commands...), true)
			if checkSameStream(t, got, want); namesTemplate(losses) {
				t.Errorf("listed are %q", losses)
			}
		})
	}
}

// The original frees trimmed bytes with the last reference, and compacts from the trim point. It
// then deletes the older objects.
func TestASalvageFollowsACompactionFromATrimPoint(t *testing.T) {
	add := Command{Op: OpAppend, ContentType: DefaultContentType, Data: []byte("def")}
	trim := func(to uint64) Command { return trimTemplate(MaxGroups, to) }
	flush := func(from, to uint64) Command { return flushTemplate(MaxGroups, from, to) }
	fork := retainNth(MaxGroups, 9)
	fork.First.Position = 1
	for name, commands := range map[string][]Command{
		"trim after the releases":  append(releaseAll(), trim(1), add, flush(3, 6), flush(1, 6)),
		"trim before the releases": slices.Concat([]Command{trim(1)}, releaseAll(), []Command{add, flush(3, 6), flush(1, 6)}),
		"two trims":                append(releaseAll(), trim(1), flush(1, 3), trim(2), flush(2, 3)),
		"a new fork keeps a trim":  append(releaseAll(), trim(1), fork, trim(2), flush(1, 3)),
		"trim of unflushed bytes":  append(releaseAll(), add, trim(4), flush(4, 6), add, flush(6, 9), flush(4, 9)),
		"an old fork keeps a trim": append(releaseAll()[:3], trim(1), add, flush(3, 6), flush(0, 6)),
	} {
		t.Run(name, func(t *testing.T) {
			got, want, losses := salvageLosing(t, template.refRow(nthRef(2)), nil, commands, true)
			if checkSameStream(t, got, want); want.First == 0 || got.First != want.First || namesTemplate(losses) {
				t.Errorf("the stream starts at %d, want %d; listed are %q", got.First, want.First, losses)
			}
		})
	}
}
