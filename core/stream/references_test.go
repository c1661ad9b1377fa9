package stream

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"ursula/core/base/feature"
	"ursula/integration/lib/testtier"
)

// meteredTables counts the bytes of the rows that are written or looked up.
type meteredTables struct {
	memoryTables
	bytes int
}

type meteredTable struct {
	Table
	of *meteredTables
}

func (s *meteredTables) Write(rows int, fill func(func(key, value []byte) error) error) (Table, error) {
	t, err := s.memoryTables.Write(rows, fill)
	s.count(int(t.ValueBytes()))
	return meteredTable{t, s}, err
}

func (t meteredTable) Get(key []byte) ([]byte, bool, error) {
	value, found, err := t.Table.Get(key)
	t.of.count(len(value))
	return value, found, err
}

func (s *meteredTables) count(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes += bytes
}

// rowsRead returns the number of lookups and scanned rows so far.
func (s *meteredTables) rowsRead() (n int) {
	for _, t := range s.all {
		n += t.reads
	}
	return n
}

// metered returns a copy of m with all its idle entries in metered tables.
func metered(t *testing.T, m *Machine) (*Machine, *meteredTables) {
	t.Helper()
	tables := new(meteredTables)
	m, err := (&Index{Tables: tables, Batch: 64}).ReadSnapshot(bytes.NewReader(portable(t, m)))
	if err != nil {
		t.Fatal(err)
	}
	spillNow(t, m, SpillOptions{Rewrite: true})
	return m, tables
}

const template = Name("v1/template-0")

func nthRef(i int) string { return fmt.Sprintf("%026d", i) }

// withRefs returns a machine in which template has n references, and the incarnation of template.
func withRefs(t *testing.T, featureVersion uint64, n int) (*Machine, uint64) {
	t.Helper()
	m := NewMachine(0)
	m.featureVersion = featureVersion
	r, _ := m.Apply(&Command{Op: OpCreate, Name: template, Expiry: Forever()}, nil)
	for i := range n {
		if r, _ := m.Apply(&Command{Op: OpRetain, Name: template, ID: r.Info.ID, Ref: nthRef(i)}, nil); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	return m, r.Info.ID
}

func TestAForkTouchesNoReferenceOfItsSiblings(t *testing.T) {
	cost := func(siblings int) (indexBytes, checkpointBytes int) {
		m, id := withRefs(t, feature.ReferenceRows, siblings)
		m, tables := metered(t, m)
		m.At(1)
		base, before := m.Cut(Base{}).Next(), tables.bytes
		for _, c := range []Command{{Op: OpRetain, Ref: nthRef(siblings)}, {Op: OpRetain, Ref: nthRef(7)}, {Op: OpRelease, Ref: nthRef(8)}} {
			c.Name, c.ID = template, id
			f := m.FetchEntry(AppendToBatch(BeginBatch(nil), &c))
			if f.Read() != nil || !m.Admit(f) {
				t.Fatalf("operation %d fetches nothing", c.Op)
			}
			fetched := tables.rowsRead()
			if r, _ := m.Apply(&c, nil); r.Err != nil || tables.rowsRead() != fetched {
				t.Errorf("operation %d reads %d rows after its fetch: %v", c.Op, tables.rowsRead()-fetched, r.Err)
			}
		}
		if s, _ := m.streams.Get(template); s.refCount() != siblings || m.Streams() != 1 {
			t.Errorf("%d references and %d streams, want %d and 1", s.refCount(), m.Streams(), siblings)
		}
		spillNow(t, m, SpillOptions{})
		_ = m.Cut(base).Each(func(c Changed) bool {
			if !c.Gone {
				checkpointBytes += len(c.Entry(nil, nil))
			}
			return true
		})
		return tables.bytes - before, checkpointBytes
	}
	fewIndex, fewCheckpoint := cost(200)
	if index, checkpoint := cost(2000); index > fewIndex*11/10 || checkpoint != fewCheckpoint {
		t.Errorf("bytes of the index and the checkpoint: %d and %d with 2000 siblings, %d and %d with 200", index, checkpoint, fewIndex, fewCheckpoint)
	}
}

func TestListingsSeekPastReferenceRows(t *testing.T) {
	cost := func(refs int) int {
		m, _ := withRefs(t, feature.ReferenceRows, refs)
		m.Apply(&Command{Op: OpCreate, Name: template + "0", Expiry: Forever()}, nil)
		m.Apply(&Command{Op: OpDelete, Name: template}, nil)
		cached := m
		m, tables := metered(t, m)
		before := tables.rowsRead()
		for _, m := range []*Machine{cached, m} {
			listed, next := m.List("v1/", "v1/", 0, 3)
			charged, nextCharged := m.ListCharged(AllCharged, "v1/", "v1/", 0, 3)
			_, nextFork := m.ListForks("v1/", "v1/", 3)
			if len(listed) != 1 || len(charged) != 2 || charged[0].Charge.ForkCount != refs || next+nextCharged+nextFork != "" {
				t.Fatalf("listed %+v and %+v, to be continued at %q", listed, charged, next+nextCharged+nextFork)
			}
			_, next = m.ListChanged("v1/", "", 0, 1)
			if changed, _ := m.ListChanged("v1/", next, 0, 1); len(changed) != 1 {
				t.Errorf("the second step of changes, from %q, lists %+v", next, changed)
			}
			if left := m.Freeze().Leftovers(DefaultBucket, 0, 5, func() bool { return true }); len(left) != 1 {
				t.Errorf("leftovers: %+v", left)
			}
			m.Each("", 0, func(Info) bool { return true })
		}
		return tables.rowsRead() - before
	}
	if few, many := cost(200), cost(2000); many != few {
		t.Errorf("listings read %d rows with 2000 references, and %d with 200", many, few)
	}
}

func TestReferenceRowsKeepNoBucketFromBeingDeleted(t *testing.T) {
	m, _ := withRefs(t, feature.ReferenceRows, 2*maxExamined)
	m.Apply(&Command{Op: OpDelete, Name: template}, nil)
	m.Apply(&Command{Op: OpCreate, Name: "v1/unrecorded", Expiry: Expiry{TTL: 1}}, nil)
	if !m.bucketHasStreams(DefaultBucket, 0) || m.bucketHasStreams(DefaultBucket, hour) {
		t.Error("the bucket must be empty exactly after its last stream has expired")
	}
}

func TestReferenceRowsHaveTheSlotOfTheirSource(t *testing.T) {
	for _, source := range []Name{"v1/a", "v1/a/b", "work/a", "work/a/b", "work/a/b/c"} {
		if row := source.refRow("a/b"); row.Affinity() != source.Affinity() || !row.isInternal() || row.pastRefRows() > source.Snapshot() {
			t.Errorf("%q has the affinity %q, and is followed by %q", row, row.Affinity(), row.pastRefRows())
		}
	}
}

func TestInlineReferencesBecomeRowsStepByStep(t *testing.T) {
	const refs = 10 * movedRefs
	m, id := withRefs(t, feature.ReferenceRows-1, refs)
	if m.streams.Len() != 1 {
		t.Fatalf("%d entries at an earlier feature version", m.streams.Len())
	}
	m.Apply(&Command{Op: OpUpgrade, FeatureVersion: feature.ReferenceRows}, nil)
	m.Apply(&Command{Op: OpDelete, Name: template}, nil)
	for released, i := range rand.New(rand.NewPCG(1, 1)).Perm(refs) {
		s, ok := m.streams.Get(template)
		if !ok || s.refCount() != refs-released || len(s.refs()) > max(maxInlineRefs, refs-released*movedRefs) {
			t.Fatalf("after %d releases the source is %+v", released, s)
		}
		for _, op := range []Op{OpRetain, OpRelease, OpRelease} {
			before := m.streams.Len()
			if r, _ := m.Apply(&Command{Op: op, Name: template, ID: id, Ref: nthRef(i)}, nil); r.Err != nil || m.streams.Len() > before+movedRefs {
				t.Fatalf("operation %d adds %d entries: %v", op, m.streams.Len()-before, r.Err)
			}
		}
	}
	if m.streams.Len() != 0 || m.local.internal != 0 {
		t.Errorf("%d entries are left, and %d count as internal", m.streams.Len(), m.local.internal)
	}
}

// Releases up to 0.8 ignore an unknown flag. So they decode the entry as if it did not have one.
func TestEarlierReleasesTakeTheNumberOfRowsForAReference(t *testing.T) {
	m, id := withRefs(t, feature.ReferenceRows, maxInlineRefs+1)
	for i := range maxInlineRefs {
		m.Apply(&Command{Op: OpRelease, Name: template, ID: id, Ref: nthRef(i)}, nil)
	}
	s, _ := m.streams.Get(template)
	for _, s.extra.identity = range []string{"", "stored"} {
		d, old := Decoder{buf: s.appendRefs(nil)}, new(state)
		old.decodeRefs(&d, s.flags()&^flagRefRows)
		if d.end() != nil || len(old.refs()) != 1 || old.storedIdentity() != s.extra.identity {
			t.Errorf("decoded %+v: %v", old.extra, d.end())
		}
	}
}

// The groups disagree: the source has references of forks that are lost, and lacks those of later
// ones. A third of the forks are deleted by the restore.
func TestRestoreIsLinearInTheForksOfOneSource(t *testing.T) {
	testtier.Large(t)
	for _, featureVersion := range []uint64{feature.ReferenceRows - 1, feature.ReferenceRows} {
		cost := func(forks int) int {
			sources, id := withRefs(t, featureVersion, forks)
			m := NewMachine(1)
			name := func(i int) Name { return Name(fmt.Sprintf("v1/chat%05d-1", i)) }
			for i := range forks {
				f := &Fork{Source: template, SourceID: id, Ref: nthRef(forks/2 + i)}
				m.Apply(&Command{Op: OpCreate, Name: name(i), Expiry: Forever(), Fork: f}, nil)
				m.Apply(&Command{Op: OpActivate, Name: name(i), Ref: f.Ref}, nil)
				if i%3 == 0 {
					m.Tombstone(name(i), MaxIncarnation)
				}
			}
			sources.Tombstone(template, id)
			sources, tables := metered(t, sources)
			groups, before := []*Machine{sources, indexed(t, m, 64)}, tables.bytes
			SeverForks(groups, placeOf, nil)
			detached, lost := DetachForks(groups, placeOf), Reconcile(groups, placeOf, 5)
			spent := tables.bytes - before
			if err := errors.Join(groups[0].Err(), groups[1].Err()); err != nil || len(detached)+len(lost.Forks) > 0 {
				t.Fatalf("detached %q, lost %q: %v", detached, lost.Forks, err)
			}
			checkReferences(t, groups, sources)
			if rows := sources.streams.Len() - 1; (rows > 0) != sources.usesRefRows() || tree(&sources.streams.cache).Len() > 3*64 {
				t.Errorf("feature version %d: %d rows, %d entries in memory", featureVersion, rows, tree(&sources.streams.cache).Len())
			}
			for _, f := range slices.Backward(groups[1].forks()) {
				sources.Apply(&Command{Op: OpRelease, Name: template, ID: id, Ref: f.fork.Ref}, nil)
			}
			if sources.streams.Len() != 0 {
				t.Errorf("feature version %d: %d entries outlive the forks", featureVersion, sources.streams.Len())
			}
			return spent / forks
		}
		if few, many := cost(150), cost(1200); many > 2*few {
			t.Errorf("feature version %d: a fork costs %d bytes among 1200, and %d among 150", featureVersion, many, few)
		}
	}
}

func TestRestoreDropsReferenceRowsWithoutASource(t *testing.T) {
	m, _ := withRefs(t, feature.ReferenceRows, 10)
	s, _ := m.streams.Get(template)
	m.streams.remove(s, m.generation, m.logIndex)
	if Reconcile([]*Machine{m}, placeOf, 5); m.streams.Len() != 0 {
		t.Errorf("%d entries are left", m.streams.Len())
	}
}

// After a split both groups have the tables with a source's rows. A listing holds its replica's
// lock, also in the group that must ignore them.
func TestAListingSkipsTheReferencesOfASourceInAnotherGroup(t *testing.T) {
	const forks, others = 2000, 20
	m := NewMachine(0)
	created, _ := m.Apply(&Command{Op: OpCreate, Name: template, Expiry: Forever()}, nil)
	for i := range forks {
		m.Apply(&Command{Op: OpRetain, Name: template, ID: created.Info.ID, Ref: nthRef(i)}, nil)
	}
	for i := range others {
		m.Apply(&Command{Op: OpCreate, Name: template + Name(fmt.Sprint(i)), Expiry: Forever()}, nil)
	}
	m, tables := metered(t, m)
	m.Apply(&Command{Op: OpSplit, Group: 1}, nil)
	child, err := m.Child().Machine()
	if err != nil {
		t.Fatal(err)
	}
	listed := 0
	for _, group := range []*Machine{m, child} {
		before := tables.rowsRead()
		found, _ := group.List("", "", 0, 256)
		listed += len(found)
		if rows := tables.rowsRead() - before; rows > others+2*scannedRefRows {
			t.Errorf("group %d reads %d rows to list %d streams", group.Group(), rows, len(found))
		}
	}
	if listed != 1+others {
		t.Errorf("the groups list %d streams, want %d", listed, 1+others)
	}
}
