package stream

import (
	"bytes"
	"errors"
	"testing"

	"ursula/core/base/feature"
)

const foldedName Name = "v1/state"

// foldCommands leave a stream that is folded up to position 9 and trimmed up to 6, and a fork that
// has inherited its fold.
func foldCommands() []Command {
	fork := Command{
		Op: OpCreate, Name: "v1/heir", Expiry: Forever(), ContentType: "application/json", Data: []byte("5,\n"), First: Mark{6, 2},
		Before: new(uint64(4)), Fork: &Fork{Source: foldedName, SourceID: MaxGroups, At: 12, Depth: 1, Ref: "r"},
	}
	fork.InheritFold(&Fold{At: 9, Records: 3, Size: 3}, []byte("3,\n"))
	return []Command{
		{Op: OpUpgrade, FeatureVersion: feature.Applications},
		{Op: OpCreate, Name: foldedName, Now: 1000, Expiry: Expiry{TTL: 60}, ContentType: "application/json", Data: []byte("1,\n2,\n3,\n4,\n")},
		{Op: OpFold, Name: foldedName, Now: 2000, ID: MaxGroups, Fold: &Fold{At: 9, Records: 3, Size: 3}, Data: []byte("3,\n")},
		{Op: OpTrim, Name: foldedName, ID: MaxGroups, Position: 6, Before: new(uint64(2)), Automatic: true, Fold: &Fold{}},
		fork,
		{Op: OpActivate, Name: "v1/heir", Ref: "r"},
	}
}

func TestFoldFormatsArePinned(t *testing.T) {
	golden(t, "testdata/fold.v2.hex", batchOf(foldCommands()))
	want := snapshotOf(t, machineOf(t, foldCommands()))
	golden(t, "testdata/fold.v10.hex", want)
	m, err := ReadSnapshot(bytes.NewReader(want))
	if err != nil || !bytes.Equal(snapshotOf(t, m), want) {
		t.Fatalf("the snapshot does not read back: %v", err)
	}
	plan, _ := m.ReadPlan(foldedName, 0, 9, 3)
	encoded := AppendPlan(nil, &plan)
	golden(t, "testdata/plan.v2.hex", encoded)
	if got, err := DecodePlan(0, encoded); err != nil || *got.Info.Fold != *plan.Info.Fold {
		t.Errorf("%+v, %v", got.Info.Fold, err)
	}
}

func TestRulesOfFolds(t *testing.T) {
	fold := func(at uint64) Command {
		return Command{Op: OpFold, Fold: &Fold{At: at, Size: 3}, Data: []byte("4,\n")}
	}
	var (
		remove   = Command{Op: OpFold}
		upgrade  = Command{Op: OpUpgrade, FeatureVersion: feature.Recovery}
		tooLarge = Command{Op: OpFold, Fold: &Fold{TooLarge: true}}
		retain   = Command{Op: OpTrim, Position: 12, Before: new(uint64(4)), Automatic: true}
		relying  = Command{Op: OpTrim, Position: 12, Before: new(uint64(4)), Automatic: true, Fold: &Fold{}}
		publish  = Command{Op: OpPublish, Snapshot: &Published{At: 9, Records: 3}}
		trim     = Command{Op: OpTrim, Position: 3, Before: new(uint64(1))}
	)
	for name, test := range map[string]struct {
		commands  []Command
		err       error
		first, at uint64 // at is 0 without content
	}{
		"a later fold replaces it":           {[]Command{fold(12)}, nil, 0, 12},
		"an earlier one does not":            {[]Command{fold(6)}, ErrStaleFold, 0, 9},
		"nor one beyond the tail":            {[]Command{fold(15)}, ErrStaleFold, 0, 9},
		"nor one longer than its messages":   {[]Command{fold(2)}, errIncomplete, 0, 9},
		"retention stops at the fold":        {[]Command{retain}, nil, 9, 9},
		"an untrimmed stream may lose it":    {[]Command{remove, retain}, nil, 12, 0},
		"a trimmed one may not":              {[]Command{retain, remove}, ErrStaleFold, 9, 9},
		"a trim that relies on it needs it":  {[]Command{remove, relying}, ErrStaleFold, 0, 0},
		"the last fold stays":                {[]Command{tooLarge, retain, fold(12)}, ErrStaleFold, 9, 9},
		"until feature version 5":            {[]Command{tooLarge, retain, upgrade, fold(12)}, nil, 9, 12},
		"no retention if none was made":      {[]Command{remove, tooLarge, retain}, nil, 0, 0},
		"a snapshot leaves it alone":         {[]Command{publish, retain, fold(12)}, nil, 9, 12},
		"a client's trim replaces it wholly": {[]Command{publish, trim, fold(12)}, ErrStaleFold, 3, 0},
	} {
		m := machineOf(t, foldCommands()[:3])
		var r Result
		for _, c := range test.commands {
			c.Name, c.ID = foldedName, MaxGroups
			r, _ = m.Apply(&c, nil)
		}
		info, _ := m.Stat(foldedName, 0)
		content, missing := m.Stat(foldedName.Fold(), 0)
		at := uint64(0)
		if info.Fold.HasContent() && info.Fold.ID == content.ID {
			at = info.Fold.At
		}
		if !errors.Is(r.Err, test.err) || info.First != test.first || at != test.at || (missing != nil) != (at == 0) {
			t.Errorf("%s: %v, first %d, fold %+v, content %v", name, r.Err, info.First, info.Fold, missing)
		}
	}
}

func TestAFoldIsStoredButNoStreamAndNoUse(t *testing.T) {
	m := machineOf(t, foldCommands()[:3])
	if u := m.BucketUsage(DefaultBucket, 0); u.Streams != 1 || u.Bytes != 15 || u.Written != 12 || u.Appends != 1 {
		t.Errorf("usage %+v", u)
	}
	if listed, _ := m.List("", "", 0, 10); len(listed) != 1 || listed[0].Touched != 1000 {
		t.Errorf("listed %+v", listed)
	}
	m.Apply(&Command{Op: OpDelete, Name: foldedName}, nil)
	if u := m.Usage(); u != (Usage{}) {
		t.Errorf("after the deletion: %+v", u)
	}
}

func TestSalvageReportsALostFold(t *testing.T) {
	m := machineOf(t, foldCommands())
	// These hold the content of one fold, and the description of another.
	for _, name := range []Name{foldedName.Fold(), "v1/heir"} {
		s, _ := m.streams.Get(name)
		m.streams.remove(s, m.generation, m.logIndex)
	}
	var lost []Name
	m.dropUnpairedFolds(func(name Name) { lost = append(lost, name) })
	if info, _ := m.Stat(foldedName, 0); len(lost) != 1 || lost[0] != foldedName || !info.NeedsFold() || m.streams.Len() != 1 {
		t.Errorf("lost %q, fold %+v, %d streams", lost, info.Fold, m.streams.Len())
	}
}
