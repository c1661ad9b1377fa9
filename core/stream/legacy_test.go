package stream

import (
	"errors"
	"fmt"
	"testing"
)

func legacyToken(position uint64) string { return fmt.Sprintf("%016d_%016d", 0, position) }

// migrated applies commands to a group with one imported stream of 42 bytes.
type migrated struct {
	t *testing.T
	m *Machine
}

func newMigrated(t *testing.T) migrated {
	g := migrated{t, NewMachine(1)}
	g.apply(&Command{Op: OpImport, Name: "v1/old", ID: 3, History: LegacyHistory(), Expiry: Forever(), Data: make([]byte, 42)})
	return g
}

func (g migrated) apply(c *Command) Result {
	g.t.Helper()
	r, _ := g.m.Apply(c, nil)
	if r.Err != nil {
		g.t.Fatalf("operation %d: %v", c.Op, r.Err)
	}
	return r
}

func (g migrated) info(name Name) *Info {
	s, _ := g.m.streams.Get(name)
	return s.infoPointer()
}

func (g migrated) fork(name, source Name, at uint64) *Info {
	g.t.Helper()
	c := &Command{Op: OpCreate, Name: name, Expiry: Forever(), Data: make([]byte, 5), Fork: &Fork{Source: source}}
	if err := c.Diverge(g.info(source), at); err != nil {
		g.t.Fatal(err)
	}
	return g.apply(c).Info
}

// positionOf returns what a token means for a stream.
func positionOf(t *testing.T, info *Info, token string) (uint64, error) {
	t.Helper()
	o, err := ParseOffset(token)
	if err != nil || o.String() != token && o.Position == 0 {
		t.Fatalf("%s is parsed as %s: %v", token, o, err)
	}
	return info.Resolve(o).Position, info.Check(o)
}

func TestMigratedStreamsAndTheirForksKeepLegacyTokens(t *testing.T) {
	g := newMigrated(t)
	streams := []*Info{g.info("v1/old"), g.fork("v1/fork", "v1/old", 7), g.fork("v1/deep", "v1/fork", 9)}
	for i, info := range streams {
		if info.CurrentIncarnation() != info.ID || i > 0 && info.ID <= streams[i-1].ID {
			t.Errorf("%s has incarnation %d, and %d in events", info.Name, info.ID, info.CurrentIncarnation())
		}
		for position := range info.Tail + 1 {
			token := info.At(position).String()
			if got, err := positionOf(t, info, token); token != legacyToken(position) || got != position || err != nil {
				t.Errorf("%s: position %d has token %s, which means %d (%v)", info.Name, position, token, got, err)
			}
		}
	}
}

func TestARecreatedStreamRefusesLegacyTokens(t *testing.T) {
	g := newMigrated(t)
	g.apply(&Command{Op: OpDelete, Name: "v1/old"})
	first := g.apply(&Command{Op: OpCreate, Name: "v1/old", Expiry: Forever()}).Next.String()
	g.apply(&Command{Op: OpDelete, Name: "v1/old"})
	info := g.apply(&Command{Op: OpCreate, Name: "v1/old", Expiry: Forever(), Data: make([]byte, 50)}).Info
	for position := uint64(1); position <= 60; position++ {
		if _, err := positionOf(t, info, legacyToken(position)); !errors.Is(err, ErrForeignOffset) {
			t.Errorf("legacy position %d: %v, want ErrForeignOffset", position, err)
		}
	}
	for _, token := range []string{legacyToken(0), first, info.At(0).String()} {
		if got, err := positionOf(t, info, token); got != 0 || err != nil {
			t.Errorf("%s means %d (%v), want the beginning", token, got, err)
		}
	}
}

func TestWithoutAMigrationEveryTokenOfPositionZeroIsTheBeginning(t *testing.T) {
	info := migrated{t, NewMachine(1)}.apply(&Command{Op: OpCreate, Name: "v1/a", Expiry: Forever(), Data: make([]byte, 50)}).Info
	for _, n := range []uint64{0, 1, 42, 40970, MaxOffset} {
		if got, err := positionOf(t, info, legacyToken(n)); got != 0 || err != nil {
			t.Errorf("%s means %d (%v), want the beginning", legacyToken(n), got, err)
		}
	}
}

func TestARestoreRefusesLegacyTokensOfLostBytes(t *testing.T) {
	g := newMigrated(t)
	floor, err := IncarnationFloor(g.m.Newest(), 1)
	if err != nil {
		t.Fatal(err)
	}
	g.m.Renew(floor, nil, 0)
	g.apply(&Command{Op: OpAppend, Name: "v1/old", ContentType: DefaultContentType, Data: make([]byte, 10)})
	for kept, info := range map[uint64]*Info{42: g.info("v1/old"), 7: g.fork("v1/fork", "v1/old", 7)} {
		previous := ""
		for position := range info.Tail + 1 {
			token := info.At(position).String()
			if got, err := positionOf(t, info, token); token <= previous || got != position || err != nil {
				t.Errorf("%s: token %s of position %d follows %s, and means %d (%v)", info.Name, token, position, previous, got, err)
			}
			if _, err := positionOf(t, info, legacyToken(position)); (err == nil) != (position <= kept) {
				t.Errorf("%s: legacy position %d: %v; %d bytes were restored", info.Name, position, err, kept)
			}
			previous = token
		}
		lost, _ := ParseOffset(legacyToken(kept + 3))
		if got := info.Resume(lost).String(); got != legacyToken(kept) {
			t.Errorf("%s: a client resumes at %s, want position %d", info.Name, got, kept)
		}
	}
}
