package stream

import (
	"bytes"
	"encoding/hex"
	"os"
	"reflect"
	"slices"
	"testing"

	"ursula/integration/lib/scenario"
)

// The golden files pin what is on disks: a log entry with every operation and
// every field, and the snapshot of the machine that it leads to. If one of these
// tests fails, a server that is already running somewhere cannot read its own
// data any more. Raise the version and read both, or undo the change; -rewrite
// is for formats that nobody has stored yet.

func TestBatchFormatIsPinned(t *testing.T) {
	golden(t, "testdata/batch.v2.hex", sampleBatch())
	golden(t, "testdata/splits.v2.hex", batchOf(splitCommands()))
	golden(t, "testdata/extensions.v2.hex", batchOf(extendedCommands()))
	golden(t, "testdata/publish.v2.hex", batchOf(publishCommands()))
	golden(t, "testdata/dates.v2.hex", batchOf(datedCommands()))
	golden(t, "testdata/identity.v2.hex", batchOf(identityCommands()))
}

func TestSnapshotFormatIsPinned(t *testing.T) {
	golden(t, "testdata/snapshot.v3.hex", sampleSnapshot(t))
	golden(t, "testdata/snapshot.v4.hex", splitSnapshot(t))
	golden(t, "testdata/snapshot.v5.hex", upgradedSnapshot(t))
	golden(t, "testdata/published.v5.hex", publishSnapshot(t))
	golden(t, "testdata/snapshot.v7.hex", snapshotAt(t, 2))
	golden(t, "testdata/snapshot.v9.hex", snapshotAt(t, 3))
	golden(t, "testdata/identity.v9.hex", snapshotOf(t, machineOf(t, identityCommands())))
	golden(t, "testdata/dates.v3.hex", snapshotOf(t, machineOf(t, datedCommands())))
}

func snapshotAt(t *testing.T, featureVersion uint64) []byte {
	m := machineOf(t, publishCommands())
	m.Apply(&Command{Op: OpUpgrade, FeatureVersion: featureVersion}, nil)
	return snapshotOf(t, m)
}

// The local form, and the rows of the table that it names.
func TestIndexFormatIsPinned(t *testing.T) {
	m := machineOf(t, publishCommands())
	m.UseIndex(newIndex(1))
	m.Apply(&Command{Op: OpUpgrade, FeatureVersion: 2}, nil)
	for _, name := range []Name{"v1/idle", "v1/gone"} {
		m.Apply(&Command{Op: OpCreate, Name: name, Expiry: Expiry{TTL: 60}, Now: 1000}, nil)
	}
	spillNow(t, m, SpillOptions{})
	m.Apply(&Command{Op: OpDelete, Name: "v1/gone", Now: 2000}, nil)
	var local bytes.Buffer
	if err := m.Freeze().WriteLocal(&local); err != nil {
		t.Fatal(err)
	}
	golden(t, "testdata/snapshot.v8.hex", local.Bytes())
	var rows []byte
	for _, r := range oldestTable(m).rows {
		rows = appendBytes(appendBytes(rows, r.key), r.value)
	}
	golden(t, "testdata/index.v8.hex", rows)
}

func golden(t *testing.T, file string, got []byte) {
	t.Helper()
	dump := []byte(hex.Dump(got))
	if *rewrite {
		if err := os.WriteFile(file, dump, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(dump, want) {
		t.Errorf("%s: %s", file, scenario.Difference(string(want), string(dump)))
	}
}

// TestBatchReadsBack shows that the sample leaves no field out and that every
// one of them comes back.
func TestBatchReadsBack(t *testing.T) {
	want := allCommands()
	var got []Command
	if err := EachInBatch(batchOf(want), func(c *Command) { got = append(got, *c) }); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("read back\n%+v\nwant\n%+v", got, want)
	}
	for i := range reflect.TypeFor[Command]().NumField() {
		// The listed fields are not encoded.
		if name := reflect.TypeFor[Command]().Field(i).Name; !slices.Contains([]string{"Term", "Index", "Deferred", "Idempotent"}, name) && !anySet(want, i) {
			t.Errorf("no sample sets %s", reflect.TypeFor[Command]().Field(i).Name)
		}
	}
	for op := OpCreate; op <= OpTrim; op++ {
		if !anyOp(want, op) {
			t.Errorf("no sample has operation %d", op)
		}
	}
}

func anySet(commands []Command, field int) bool {
	for _, c := range commands {
		if !reflect.ValueOf(c).Field(field).IsZero() {
			return true
		}
	}
	return false
}

func anyOp(commands []Command, op Op) bool {
	for _, c := range commands {
		if c.Op == op {
			return true
		}
	}
	return false
}

func TestSnapshotReadsBack(t *testing.T) {
	for _, want := range [][]byte{sampleSnapshot(t), splitSnapshot(t), upgradedSnapshot(t), publishSnapshot(t), snapshotAt(t, 2), snapshotAt(t, 3)} {
		m, err := ReadSnapshot(bytes.NewReader(want))
		if err != nil {
			t.Fatal(err)
		}
		if got := snapshotOf(t, m); !bytes.Equal(got, want) {
			t.Errorf("read back and written again:\n%s", hex.Dump(got))
		}
	}
}
