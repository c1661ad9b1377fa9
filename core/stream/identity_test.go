package stream

import (
	"bytes"
	"errors"
	"maps"
	"testing"

	"ursula/core/base/feature"
)

// identityCommands leave a stream with a given identity, and one that stores an identity because of
// its predecessor.
func identityCommands() []Command {
	create := Command{Op: OpCreate, Name: "v1/again", Now: 1000, Expiry: Forever()}
	return []Command{
		{Op: OpUpgrade, FeatureVersion: feature.Identity},
		{Op: OpCreate, Name: "v1/given", Now: 1000, Expiry: Forever(), Identity: "doc-1"},
		{Op: OpAppend, Name: "v1/given", Now: 1000, ContentType: DefaultContentType, Data: []byte("a"), Identity: "doc-1"},
		create,
		{Op: OpDelete, Name: "v1/again", Now: 1000, Identity: deriveIdentity("v1/again", 1000, 0)},
		create,
	}
}

func identitiesOf(m *Machine) map[Name]string {
	all := make(map[Name]string)
	m.Each("", 1000, func(i Info) bool { all[i.Name] = i.Identity(); return true })
	return all
}

func TestDerivedIdentitiesArePinned(t *testing.T) {
	if got, want := (&Info{Name: "v1/doc", ID: 7, Created: 1_800_000_000_000}).Identity(), "84aac2f2719a9e54b18962663d59df16"; got != want {
		t.Errorf("identity %s, want %s", got, want)
	}
}

func TestIdentitiesSurviveEveryFormOfAState(t *testing.T) {
	read := func(m *Machine, err error) *Machine {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	for form, change := range map[string]func(*Machine) *Machine{
		"snapshot": func(m *Machine) *Machine { return read(ReadSnapshot(bytes.NewReader(snapshotOf(t, m)))) },
		"index": func(m *Machine) *Machine {
			index := newIndex(1)
			m.UseIndex(index)
			spillNow(t, m, SpillOptions{})
			var local bytes.Buffer
			if err := m.Freeze().WriteLocal(&local); err != nil {
				t.Fatal(err)
			}
			return read(index.ReadSnapshot(&local))
		},
		"manifest": func(m *Machine) *Machine {
			cut := m.Cut(Base{})
			r, err := NewRebuild(nil, cut.State(), cut.Metadata())
			if err != nil {
				t.Fatal(err)
			}
			if err := cut.Each(func(s Changed) bool { return r.Add(s.Entry(nil, nil)) == nil }); err != nil {
				t.Fatal(err)
			}
			m = r.Machine(func(uint64) int64 { return 1 })
			m.Renew(1<<40, nil, 0)
			return m
		},
		"split": func(m *Machine) *Machine {
			m.Apply(&Command{Op: OpSplit, Group: 1, AllSlots: true}, nil)
			return read(m.Child().Machine())
		},
		"trim": func(m *Machine) *Machine {
			info, _ := m.Stat("v1/given", 1000)
			r, _ := m.Apply(&Command{Op: OpTrim, Name: info.Name, ID: info.ID, Position: 1, Automatic: true, Now: 1000}, nil)
			return read(m, r.Err)
		},
	} {
		m := machineOf(t, append(identityCommands(), Command{Op: OpCreate, Name: "v1/derived", Now: 1001, Expiry: Forever()}))
		given, _ := m.Stat("v1/given", 1000)
		m.Apply(&Command{Op: OpFlush, Flush: &Flush{Object: 1, Size: 1, Ranges: []FlushedRange{{Name: given.Name, ID: given.ID, To: 1}}}}, nil)
		want := identitiesOf(m)
		m = change(m)
		if got := identitiesOf(m); len(want) != 3 || want["v1/given"] != "doc-1" || !maps.Equal(got, want) {
			t.Errorf("%s: identities %v, want %v", form, got, want)
		}
		m.Apply(&Command{Op: OpDelete, Name: "v1/again", Now: 1000}, nil)
		r, _ := m.Apply(&Command{Op: OpCreate, Name: "v1/again", Now: 1000, Expiry: Forever()}, nil)
		if got := r.Info.Identity(); got == want["v1/again"] || got == deriveIdentity("v1/again", 1000, 0) {
			t.Errorf("%s: a new stream has the identity of an earlier one", form)
		}
	}
}

func TestANameNeverRepeatsAnIdentity(t *testing.T) {
	m, seen := NewMachine(0), make(map[string]bool)
	for i, c := range []struct {
		now     int64
		expires bool // the stream expires at once, instead of being deleted
		stores  bool
	}{{1000, false, false}, {1000, false, true}, {2000, true, false}, {2000, false, true}, {1000, false, true}, {2001, false, false}} {
		create := &Command{Op: OpCreate, Name: "v1/s", Now: c.now, Expiry: Forever()}
		if c.expires {
			create.Expiry.TTL = 0
		}
		r, _ := m.Apply(create, nil)
		if !r.Created || seen[r.Info.Identity()] || (r.Info.StoredIdentity != "") != c.stores {
			t.Fatalf("stream %d: %+v, %v", i, r.Info, r.Err)
		}
		if seen[r.Info.Identity()] = true; !c.expires {
			m.Apply(&Command{Op: OpDelete, Name: "v1/s", Now: c.now}, nil)
		}
	}
}

// Members of release 0.3 must arrive at the same state.
func TestNoIdentityIsStoredBeforeTheUpgrade(t *testing.T) {
	create := Command{Op: OpCreate, Name: "v1/s", Now: 1000, Expiry: Forever()}
	m := OldestMachine(0)
	for _, c := range []Command{{Op: OpUpgrade, FeatureVersion: feature.Identity - 1}, create, {Op: OpDelete, Name: "v1/s", Now: 1000}, create} {
		m.Apply(&c, nil)
	}
	before, err := m.Stat("v1/s", 1000)
	if err != nil || before.StoredIdentity != "" || m.removed != 0 {
		t.Fatalf("%+v, %v, and a stream was removed at %d", before, err, m.removed)
	}
	m.Apply(&Command{Op: OpUpgrade, FeatureVersion: feature.Identity}, nil)
	if r, _ := m.Apply(&Command{Op: OpAppend, Name: "v1/s", Now: 1000, Close: true, Identity: before.Identity()}, nil); r.Err != nil {
		t.Error(r.Err)
	}
}

func TestAnotherIdentityChangesNothing(t *testing.T) {
	m := machineOf(t, identityCommands())
	m.Apply(&Command{Op: OpCreate, Name: "v1/pending", Now: 1000, Expiry: Forever(), Fork: &Fork{Source: "v1/given", Ref: "r"}}, nil)
	add := Command{Op: OpAppend, Name: "v1/given", ContentType: DefaultContentType, Data: []byte("b"), Producer: Producer{ID: "p"}, Identity: "other"}
	before := snapshotOf(t, m)
	for _, c := range []struct {
		Command
		want error
	}{
		{add, ErrIdentity},
		{Command{Op: OpTransaction, Name: add.Name, Data: add.Data, Appends: []Command{add}}, ErrIdentity},
		{Command{Op: OpDelete, Name: add.Name, Identity: "other"}, ErrIdentity},
		{Command{Op: OpDelete, Name: "v1/pending", Identity: "other"}, ErrPending},
		{Command{Op: OpDelete, Name: "v1/missing", Identity: "other"}, ErrNotFound},
		{Command{Op: OpCreate, Name: add.Name, Expiry: Forever(), Identity: "other"}, ErrExists},
	} {
		c.Now = 2000
		if r, _ := m.Apply(&c.Command, nil); !errors.Is(r.Err, c.want) || !bytes.Equal(snapshotOf(t, m), before) || c.MinFeatureVersion() != feature.Identity {
			t.Errorf("operation %d of level %d on %s: %v, want %v and no change", c.Op, c.MinFeatureVersion(), c.Name, r.Err, c.want)
		}
	}
}
