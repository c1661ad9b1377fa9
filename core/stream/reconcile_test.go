package stream

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"ursula/integration/lib/testtier"
)

// pair is two groups, of which a stream's last letter names one.
type pair struct {
	t      *testing.T
	groups []*Machine
	random *rand.Rand
	forks  int
	newest uint64 // incarnation so far
}

func placeOf(name Name) int { return int(name[len(name)-1]-'0') % 2 }

func (p *pair) apply(name Name, c Command) Result {
	c.Name, c.Now = name, 1
	r, _ := p.groups[placeOf(name)].Apply(&c, nil)
	if r.Info != nil {
		p.newest = max(p.newest, r.Info.ID)
	}
	return r
}

func (p *pair) name() Name { return Name(fmt.Sprintf("v1/s%d", p.random.IntN(8))) }

// step does something to a stream; a fork takes three steps, and may stop after each.
func (p *pair) step() {
	name, source := p.name(), p.name()
	switch p.random.IntN(7) {
	case 0, 1:
		p.apply(name, Command{Op: OpCreate, Expiry: Forever(), Data: []byte("begin")})
	case 2, 3:
		p.apply(name, Command{Op: OpAppend, Data: []byte("more"), ContentType: DefaultContentType})
	case 4:
		p.delete(name)
	case 5:
		p.trim(name)
	default:
		p.fork(name, source)
	}
}

// delete also gives the reference of a fork back, unless the stream is kept for forks of its own.
func (p *pair) delete(name Name) {
	info, err := p.groups[placeOf(name)].Stat(name, 1)
	if err != nil || p.apply(name, Command{Op: OpDelete}).Err != nil || info.Fork == nil {
		return
	}
	if _, kept := p.groups[placeOf(name)].incarnation(name, info.ID); !kept {
		p.apply(info.Fork.Source, Command{Op: OpRelease, ID: info.Fork.SourceID, Ref: info.Fork.Ref})
	}
}

// trim cuts a stream somewhere, as the settings of a bucket do.
func (p *pair) trim(name Name) {
	if info, err := p.groups[placeOf(name)].Stat(name, 1); err == nil {
		p.apply(name, Command{Op: OpTrim, ID: info.ID, Position: uint64(p.random.IntN(int(info.Tail) + 1)), Automatic: true})
	}
}

func (p *pair) fork(name, source Name) {
	info, err := p.groups[placeOf(source)].Stat(source, 1)
	if err != nil || name == source {
		return
	}
	p.forks++
	c := Command{Op: OpCreate, Expiry: Forever(), Fork: &Fork{Source: source, Ref: fmt.Sprint(p.forks)}}
	if c.Diverge(&info, info.Tail) != nil || p.apply(name, c).Err != nil || p.random.IntN(5) == 0 {
		return
	}
	if p.apply(source, Command{Op: OpRetain, ID: info.ID, Position: info.Tail, Ref: c.Fork.Ref, First: c.First}).Err == nil && p.random.IntN(5) > 0 {
		p.apply(name, Command{Op: OpActivate, Ref: c.Fork.Ref})
	}
}

// read returns the bytes of a stream, with those that it inherits.
func read(t *testing.T, groups []*Machine, name Name, id, from, to uint64) (all []byte) {
	t.Helper()
	plan, err := groups[placeOf(name)].InheritedPlan(name, id, from, to)
	if err != nil || plan.To != to {
		t.Fatalf("%s, incarnation %d, [%d, %d): to %d, %v", name, id, from, to, plan.To, err)
	}
	for _, s := range plan.Spans {
		if s.Inherited != nil {
			all = append(all, read(t, groups, s.Inherited.Source, s.Inherited.SourceID, s.From, s.To)...)
			continue
		}
		all = append(all, bytes.Join(s.Hot, nil)...)
	}
	return all
}

// Two groups that were cut at different moments fit together: every fork can be read, every
// source knows its forks, and tokens are good for the bytes that are there.
func TestReconciledGroupsFitTogether(t *testing.T) {
	testtier.Large(t)
	forks, lost := 0, 0
	for seed := range uint64(500) {
		p := &pair{t: t, groups: []*Machine{NewMachine(0), NewMachine(1)}, random: rand.New(rand.NewPCG(seed, 1))}
		cuts := make([]*Machine, 2)
		for i := range 60 {
			p.step()
			if i == 30+p.random.IntN(30) || i == 59 && cuts[0] == nil {
				cuts[0] = p.copy(0)
			}
			if i == 30+p.random.IntN(30) || i == 59 && cuts[1] == nil {
				cuts[1] = p.copy(1)
			}
		}
		before := [2][]Info{}
		for g, m := range cuts {
			before[g], _ = m.List("", "", 1, 1<<20)
		}
		gone := Reconcile(cuts, placeOf, 5)
		floor, err := IncarnationFloor(max(cuts[0].Newest(), cuts[1].Newest()), seed)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range cuts {
			m.Renew(floor, nil, 0)
		}
		lost += len(gone.Forks)
		for g, m := range cuts {
			forks += len(m.forks())
			for _, old := range before[g] {
				checkGoesOn(t, m, &old, p.newest)
			}
			now, _ := m.List("", "", 1, 1<<20)
			for _, i := range now {
				read(t, cuts, i.Name, i.ID, i.First, i.Tail)
			}
			checkReferences(t, cuts, m)
			var b bytes.Buffer
			if _, err := m.Freeze().WriteTo(&b); err != nil {
				t.Fatal(err)
			}
			if _, err := ReadSnapshot(&b); err != nil {
				t.Fatalf("seed %d: the state cannot be read back: %v", seed, err)
			}
		}
	}
	if forks == 0 || lost == 0 {
		t.Errorf("%d forks, %d lost ones: the histories are too tame", forks, lost)
	}
}

func (p *pair) copy(group int) *Machine {
	return indexed(p.t, p.groups[group], 1+100*p.random.IntN(2))
}

// checkGoesOn wants the old tokens of a stream to be good up to its tail, and no further.
func checkGoesOn(t *testing.T, m *Machine, old *Info, newest uint64) {
	t.Helper()
	now, err := m.Stat(old.Name, 1)
	if err != nil {
		return // a fork that was lost
	}
	if now.ID != old.ID || now.CurrentIncarnation() <= newest {
		t.Errorf("%s: incarnation %d goes on as %d, and there were %d", old.Name, old.ID, now.CurrentIncarnation(), newest)
	}
	if err := now.Check(old.At(old.Tail)); err != nil {
		t.Errorf("%s: the token of the tail: %v", old.Name, err)
	}
	if lost := (Offset{old.Tail + 1, old.ID}); now.Check(lost) == nil {
		t.Errorf("%s: a token of a lost byte is taken", old.Name)
	}
}

func (m *Machine) retained() (found []*state) {
	m.streams.eachRetained(func(s *state) bool { found = append(found, s); return true })
	return found
}

func (m *Machine) forks() []*state {
	return slices.DeleteFunc(m.retained(), func(s *state) bool { return !s.isFork() })
}

// Forks and their sources stay in the index, whether they are kept, lost or hidden.
func TestReconcileKeepsFewEntriesInMemory(t *testing.T) {
	const forks, batch = 600, 16
	p := &pair{t: t, groups: []*Machine{NewMachine(0), NewMachine(1)}, random: rand.New(rand.NewPCG(1, 1))}
	var cuts [2]*Machine
	for i := range forks {
		if i == forks*2/3 {
			cuts[0] = indexed(t, p.groups[0], batch) // lacks the later sources
		}
		source, fork := Name(fmt.Sprintf("v1/s%d-0", i)), Name(fmt.Sprintf("v1/f%d-1", i))
		info := p.apply(source, Command{Op: OpCreate, Expiry: Forever()}).Info
		c := Command{Op: OpCreate, Expiry: Forever(), Fork: &Fork{Source: source, Ref: "ref"}}
		err := errors.Join(c.Diverge(info, 0), p.apply(fork, c).Err,
			p.apply(source, Command{Op: OpRetain, ID: info.ID, Ref: "ref"}).Err, p.apply(fork, Command{Op: OpActivate, Ref: "ref"}).Err,
			p.apply(source, Command{Op: OpDelete}).Err)
		if i%2 == 0 {
			// The fork's source is not notified of this deletion.
			err = errors.Join(err, p.apply(fork, Command{Op: OpDelete}).Err)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	cuts[1] = indexed(t, p.groups[1], batch)
	most := 0
	lost := Reconcile(cuts[:], func(name Name) int {
		most = max(most, tree(&cuts[0].streams.cache).Len(), tree(&cuts[1].streams.cache).Len())
		return placeOf(name)
	}, 5)
	if most > 3*batch || len(lost.Forks) != forks/6 || len(cuts[0].retained()) != forks/3 || len(cuts[1].forks()) != forks/3 {
		t.Errorf("%d entries in memory; %d forks are lost, and %d have %d sources", most, len(lost.Forks), len(cuts[1].forks()), len(cuts[0].retained()))
	}
	checkReferences(t, cuts[:], cuts[0])
}

// indexed returns a copy of a machine that has its idle entries in an index.
func indexed(t *testing.T, m *Machine, batch int) *Machine {
	t.Helper()
	var b bytes.Buffer
	if _, err := m.Freeze().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	m, err := newIndex(batch).ReadSnapshot(&b)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// checkReferences wants each source to have the references of its forks, and no others.
func checkReferences(t *testing.T, groups []*Machine, m *Machine) {
	t.Helper()
	refs := 0
	for _, s := range m.retained() {
		if refs += s.refCount(); s.deleted && s.refCount() == 0 {
			t.Errorf("%s is hidden, and no fork reads it", s.name)
		}
	}
	for _, other := range groups {
		for _, f := range other.forks() {
			if groups[placeOf(f.fork.Source)] == m {
				refs--
				if s, ok := m.incarnation(f.fork.Source, f.fork.SourceID); !ok || !m.hasRef(s, f.fork.Ref) {
					t.Errorf("%s lacks the reference of %s", f.fork.Source, f.name)
				}
			}
		}
	}
	if refs != 0 || m.Unsettled() {
		t.Errorf("%d references too many, unsettled %v", refs, m.Unsettled())
	}
}

// forkWholly creates a fork at the tail of its source.
func (p *pair) forkWholly(name, source Name) {
	p.t.Helper()
	info, err := p.groups[placeOf(source)].Stat(source, 1)
	c := Command{Op: OpCreate, Expiry: Forever(), Fork: &Fork{Source: source, Ref: string(name)}}
	if err := errors.Join(err, c.Diverge(&info, info.Tail), p.apply(name, c).Err,
		p.apply(source, Command{Op: OpRetain, ID: info.ID, Position: info.Tail, Ref: c.Fork.Ref, First: c.First}).Err,
		p.apply(name, Command{Op: OpActivate, Ref: c.Fork.Ref}).Err); err != nil {
		p.t.Fatal(err)
	}
}

func (p *pair) trimAt(name Name, position uint64) {
	p.t.Helper()
	info, err := p.groups[placeOf(name)].Stat(name, 1)
	if err := errors.Join(err, p.apply(name, Command{Op: OpTrim, ID: info.ID, Position: position, Automatic: true}).Err); err != nil {
		p.t.Fatal(err)
	}
}

// A stream keeps its trimmed bytes until its last fork releases it. A fork that the restored state
// lacks never does.
func TestReconcileFreesTrimmedBytesThatNoForkReads(t *testing.T) {
	for _, forked := range []bool{false, true} {
		p := &pair{t: t, groups: []*Machine{NewMachine(0), NewMachine(1)}, random: rand.New(rand.NewPCG(1, 1))}
		p.apply("v1/s0", Command{Op: OpCreate, Expiry: Forever(), Data: []byte("0123456789")})
		p.forkWholly("v1/s1", "v1/s0")
		p.trimAt("v1/s0", 8)
		cuts, want := []*Machine{p.copy(0), p.copy(1)}, int64(10)
		if !forked {
			p.delete("v1/s1")
			cuts[1], want = p.copy(1), 2
		}
		Reconcile(cuts, placeOf, 0)
		if got := cuts[0].BucketUsage(DefaultBucket, 1).Bytes; got != want {
			t.Errorf("with a fork: %v: the source stores %d bytes, want %d", forked, got, want)
		}
	}
}

// A trimmed fork passes on bytes that it no longer needs itself. Its own source may lack them.
func TestReconcileFollowsInheritedBytesToTheirOwner(t *testing.T) {
	p := &pair{t: t, groups: []*Machine{NewMachine(0), NewMachine(1)}, random: rand.New(rand.NewPCG(1, 1))}
	p.apply("v1/s0", Command{Op: OpCreate, Expiry: Forever(), Data: []byte("0123456789")})
	p.forkWholly("v1/s1", "v1/s0")
	p.forkWholly("v1/s3", "v1/s1")
	p.trimAt("v1/s0", 8)
	p.trimAt("v1/s1", 8)
	forks := p.copy(1)
	p.delete("v1/s3")
	p.delete("v1/s1")
	cuts := []*Machine{p.copy(0), forks}
	if lost := Reconcile(cuts, placeOf, 0).Forks; !slices.Equal(lost, []Name{"v1/s3"}) {
		t.Errorf("lost %q, want the fork that cannot be read", lost)
	}
	left, _ := forks.List("", "", 1, 10)
	for _, i := range left {
		read(t, cuts, i.Name, i.ID, i.First, i.Tail)
	}
}
