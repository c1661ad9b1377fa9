package stream

import (
	"bytes"
	"fmt"
	"testing"
)

// applyAll applies commands that must succeed.
func applyAll(t *testing.T, m *Machine, commands ...Command) {
	t.Helper()
	for _, c := range commands {
		if r, _ := m.Apply(&c, nil); r.Err != nil {
			t.Fatalf("%+v: %v", c, r.Err)
		}
	}
}

func snapshotBytes(t *testing.T, m *Machine) []byte {
	t.Helper()
	var b bytes.Buffer
	if _, err := m.Freeze().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func reloaded(t *testing.T, m *Machine) *Machine {
	t.Helper()
	loaded, err := ReadSnapshot(bytes.NewReader(snapshotBytes(t, m)))
	if err != nil {
		t.Fatal(err)
	}
	return loaded
}

func setEntries(sets ...MetadataSet) Command {
	return Command{Op: OpMetadata, Metadata: &MetadataBatch{Sets: sets}}
}

func TestOverheadFollowsTheState(t *testing.T) {
	m := NewMachine(0)
	for _, step := range []struct {
		Command
		want Overhead
	}{
		{Command{Op: OpCreate, Name: "v1/a", Expiry: Forever(), Attributes: []byte("12345")}, Overhead{MetadataBytes: 5}},
		{Command{Op: OpAttributes, Name: "v1/a", Attributes: []byte("123")}, Overhead{MetadataBytes: 3}},
		{Command{Op: OpRetain, Name: "v1/a", ID: MaxGroups, Ref: "fork"}, Overhead{MetadataBytes: 3}},
		{Command{Op: OpDelete, Name: "v1/a"}, Overhead{DeletedStreams: 1, MetadataBytes: 3}},
		{Command{Op: OpRelease, Name: "v1/a", ID: MaxGroups, Ref: "fork"}, Overhead{}},
		{setEntries(MetadataSet{Key: "sub/s", Value: []byte("12345")}, MetadataSet{Key: "other", Value: []byte("1")}),
			Overhead{Subscriptions: 1, MetadataBytes: 10}},
		{setEntries(MetadataSet{Key: "sub/s", Value: []byte("1")}, MetadataSet{Key: "link/s/a", Value: []byte("12")}),
			Overhead{Subscriptions: 1, MetadataBytes: 16}},
		{setEntries(MetadataSet{Key: "sub/s"}, MetadataSet{Key: "link/s/a"}, MetadataSet{Key: "link/s/missing"}), Overhead{}},
	} {
		applyAll(t, m, step.Command)
		for _, m := range []*Machine{m, reloaded(t, m)} {
			if got := m.BucketUsage(DefaultBucket, 0).Overhead; got != step.want {
				t.Errorf("after %+v: %+v, want %+v", step.Command, got, step.want)
			}
		}
	}
}

func TestASplitDividesTheBuiltInBucketsUsage(t *testing.T) {
	m := NewMachine(0)
	for i := range 20 {
		applyAll(t, m,
			Command{Op: OpCreate, Name: Name(fmt.Sprint("v1/", i)), Expiry: Forever(), Data: []byte("abc"), Attributes: []byte("12")},
			setEntries(MetadataSet{Key: fmt.Sprint("sub/", i), Value: []byte("1")}))
	}
	want := m.BucketUsage(DefaultBucket, 0)
	applyAll(t, m, Command{Op: OpSplit, Group: 1})
	child, err := m.Child().Machine()
	if err != nil {
		t.Fatal(err)
	}
	got := child.BucketUsage(DefaultBucket, 0)
	if got.Streams == 0 || got.Subscriptions == 0 || got != reloaded(t, child).BucketUsage(DefaultBucket, 0) {
		t.Errorf("the child has %+v", got)
	}
	if got.Add(m.BucketUsage(DefaultBucket, 0)); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// A replica that applied the whole log and one that loaded a snapshot of feature version 1 must
// agree at feature version 2.
func TestTotalsOfTheBuiltInBucketStartAtLevel2(t *testing.T) {
	applied := NewMachine(0)
	applied.featureVersion = 1
	applyAll(t, applied, Command{Op: OpCreate, Name: "v1/a", Expiry: Forever(), Data: []byte("abc"), Now: hour})
	if got, want := applied.BucketUsage(DefaultBucket, 9*hour), (BucketUsage{Streams: 1, Bytes: 3}); got != want {
		t.Errorf("at level 1: %+v, want %+v", got, want)
	}
	loaded := reloaded(t, applied)
	if a, _ := tree(&loaded.accounts).Get(DefaultBucket); a.appends != 0 {
		t.Error("a snapshot of level 1 has an account that release 0.2 does not write")
	}
	for _, m := range []*Machine{applied, loaded} {
		applyAll(t, m, Command{Op: OpUpgrade, FeatureVersion: 2, Now: 10 * hour},
			Command{Op: OpAppend, Name: "v1/a", ContentType: DefaultContentType, Data: []byte("de"), Now: 11 * hour})
		want := BucketUsage{Streams: 1, Bytes: 5, Appends: 1, Written: 2, ByteHours: 8}
		if got := reloaded(t, m).BucketUsage(DefaultBucket, 12*hour); got != want {
			t.Errorf("at level 2: %+v, want %+v", got, want)
		}
	}
	if !bytes.Equal(snapshotBytes(t, applied), snapshotBytes(t, loaded)) {
		t.Error("the replicas differ")
	}
}

func TestRoomThatASnapshotNeeds(t *testing.T) {
	publish := func(at, size uint64) Command {
		return Command{Op: OpPublish, Name: "v1/a", ID: MaxGroups, Data: make([]byte, size), Snapshot: &Published{At: at, Size: size}}
	}
	trim := Command{Op: OpTrim, Name: "v1/a", ID: MaxGroups, Position: 600}
	for _, c := range []struct {
		name     string
		before   []Command
		at, size uint64
		want     int64
	}{
		{"first, as large as what it covers", nil, 600, 600, 0},
		{"first, larger", nil, 600, 601, 601},
		{"first, beyond the tail", nil, 5000, 1001, 1001},
		{"covers what the last one could have freed", []Command{publish(600, 1)}, 601, 500, 0},
		{"grows by what it newly covers", []Command{publish(600, 900), trim}, 700, 1000, 0},
		{"grows by more", []Command{publish(600, 900), trim}, 700, 1001, 101},
		{"counts the same bytes again", []Command{publish(600, 600)}, 601, 1200, 600},
		{"a fork keeps the bytes", []Command{{Op: OpRetain, Name: "v1/a", ID: MaxGroups, Ref: "fork"}}, 600, 1, 1},
	} {
		m := NewMachine(0)
		applyAll(t, m, Command{Op: OpCreate, Name: "v1/a", Expiry: Forever(), Data: make([]byte, 1000)})
		applyAll(t, m, c.before...)
		if got := m.Added(new(publish(c.at, c.size))); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}
