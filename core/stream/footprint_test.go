package stream

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"ursula/core/base/feature"
)

// countExcess computes the Excess memory from all cached entries.
func (t *streamSet) countExcess() (e Excess) {
	tree(&t.cache).Scan(func(_ Name, s *state) bool {
		e.add(s, 1)
		return true
	})
	return e
}

func TestExcessFollowsWhatMakesAnEntryLarge(t *testing.T) {
	const name, parts, least = "v1/s", 100, 100 * 32
	for what, grow := range map[string]func(id uint64, i int) *Command{
		"attributes": func(_ uint64, i int) *Command {
			return &Command{Op: OpAttributes, Name: name, Attributes: bytes.Repeat([]byte{'a'}, 40*i)}
		},
		"producers": func(_ uint64, i int) *Command {
			return &Command{Op: OpAppend, Name: name, Close: i == parts-1, Producer: Producer{ID: fmt.Sprint(i)}, Limits: Limits{Producers: 60}, Now: int64(i) * producerRetention}
		},
		"Stream-Seq": func(_ uint64, i int) *Command {
			return &Command{Op: OpAppend, Name: name, Seq: strings.Repeat("a", 40*i+1)}
		},
		"forks": func(id uint64, i int) *Command { return &Command{Op: OpRetain, Name: name, ID: id, Ref: fmt.Sprint(i)} },
		"cold ranges": func(id uint64, i int) *Command {
			return &Command{Op: OpFlush, Flush: &Flush{Object: uint64(i + 1), Ranges: []FlushedRange{{Name: name, ID: id, From: uint64(i), To: uint64(i + 1)}}}}
		},
	} {
		m := NewMachine(0)
		m.featureVersion = feature.ReferenceRows - 1 // references are still inline
		m.UseIndex(newIndex(1))
		apply := func(c *Command) Result {
			r, _ := m.Apply(c, nil)
			if counted := m.streams.countExcess(); r.Err != nil || counted != m.Excess() {
				t.Fatalf("%s: the excess is %+v, counted %+v: %v", what, m.Excess(), counted, r.Err)
			}
			return r
		}
		id := apply(&Command{Op: OpCreate, Name: name, Data: make([]byte, parts+1), Expiry: Forever()}).Info.ID
		if m.Excess() != (Excess{}) {
			t.Errorf("an ordinary stream has the excess %+v", m.Excess())
		}
		for i := range parts {
			apply(grow(id, i))
		}
		if e := m.Excess(); e.Pinned < least*3/4 || e.Idle != 0 {
			t.Errorf("%s, with unflushed bytes: %+v", what, e)
		}
		s, _ := m.streams.Get(name)
		apply(&Command{Op: OpFlush, Flush: &Flush{Object: parts + 1, Ranges: []FlushedRange{{Name: name, ID: id, From: s.flushed(), To: parts + 1}}}})
		idle := m.Excess()
		if spillNow(t, m, SpillOptions{}); idle.Idle < least*3/4 || idle.Pinned != 0 || m.Excess() != (Excess{}) {
			t.Errorf("%s: %+v after a flush, %+v after a spill", what, idle, m.Excess())
		}
		if f := m.Fetch(name); f.Read() != nil || !m.Admit(f) || m.Excess() != idle {
			t.Errorf("%s: %+v after a fetch, want %+v", what, m.Excess(), idle)
		}
	}
}

func TestReadingASnapshotKeepsFewLargeEntries(t *testing.T) {
	m := NewMachine(0)
	for i := range 200 {
		m.Apply(&Command{Op: OpCreate, Name: numberedName(i), Attributes: make([]byte, MaxAttributes), Expiry: Forever()}, nil)
	}
	m, err := newIndex(1000).ReadSnapshot(bytes.NewReader(portable(t, m)))
	if err != nil {
		t.Fatal(err)
	}
	if cached, _ := m.Cached(); m.Streams() != 200 || cached > minExcess/MaxAttributes+2 {
		t.Errorf("%d of %d entries are in memory", cached, m.Streams())
	}
}

func TestTheLargestExcessIsKnownAfterASplit(t *testing.T) {
	m := NewMachine(0)
	m.UseIndex(newIndex(100))
	for i := range 20 {
		m.Apply(&Command{Op: OpCreate, Name: Name(fmt.Sprint("v1/", i)), Attributes: make([]byte, 4000), Expiry: Forever()}, nil)
	}
	if r, _ := m.Apply(&Command{Op: OpSplit, Group: 1}, nil); r.Err != nil {
		t.Fatal(r.Err)
	}
	child, err := m.Child().Machine()
	if err != nil {
		t.Fatal(err)
	}
	if m.LargestExcess() < 3000 || child.LargestExcess() < 3000 {
		t.Errorf("the largest excess is %d in the parent, and %d in the child", m.LargestExcess(), child.LargestExcess())
	}
}
