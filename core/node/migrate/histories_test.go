package migrate

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"flag"
	"os"
	"testing"

	"ursula/core/stream"
)

var historiesFile = flag.String("histories", "testdata/histories.json.gz", "random histories that 0.1 has applied")

// step is a log entry of 0.1, and for some entries that release's snapshot after it. The histories
// have every operation, refusals of every kind, clocks that go back, and replaced producers.
type step struct {
	Term     uint64
	Batch    []byte
	Snapshot []byte
}

func histories(t testing.TB) (all [][]step) {
	t.Helper()
	packed, err := os.ReadFile(*historiesFile)
	must(t, err)
	content, err := gzip.NewReader(bytes.NewReader(packed))
	must(t, err)
	must(t, json.NewDecoder(content).Decode(&all))
	return all
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const testGroup = 3

func converted(t *testing.T, snapshot []byte) (*oldState, *stream.Machine) {
	t.Helper()
	if snapshot == nil {
		return newOldState(), stream.OldestMachine(testGroup)
	}
	old, out := newOldState(), new(bytes.Buffer)
	must(t, convertSnapshot(out, bytes.NewReader(snapshot), testGroup, old))
	m, err := stream.ReadSnapshot(out)
	must(t, err)
	return old, m
}

func encoded(t *testing.T, m *stream.Machine) []byte {
	t.Helper()
	var out bytes.Buffer
	_, err := m.Freeze().WriteTo(&out)
	must(t, err)
	return out.Bytes()
}

// Members have their snapshots at different indexes. Each must translate an entry to the same
// bytes, and reach the state that 0.1 had after it.
func TestMembersAgreeWhereverTheirSnapshotIs(t *testing.T) {
	for seed, history := range histories(t) {
		translated := make(map[int][]byte)
		for start := -1; start < len(history); start++ {
			var snapshot []byte
			if start >= 0 {
				if snapshot = history[start].Snapshot; snapshot == nil {
					continue
				}
			}
			old, m := converted(t, snapshot)
			for i := start + 1; i < len(history); i++ {
				batch, err := old.translate(history[i].Term, history[i].Batch)
				must(t, err)
				if start < 0 {
					translated[i] = batch
				} else if !bytes.Equal(batch, translated[i]) {
					t.Fatalf("history %d: entry %d has another translation after snapshot %d", seed, i, start)
				}
				must(t, replay(m, history[i].Term, batch))
				if history[i].Snapshot == nil {
					continue
				}
				if _, want := converted(t, history[i].Snapshot); !bytes.Equal(encoded(t, m), encoded(t, want)) {
					t.Fatalf("history %d from %d: after entry %d the state is\n%q, want\n%q", seed, start, i, encoded(t, m), encoded(t, want))
				}
			}
		}
	}
}

func TestTruncatedInputIsRefused(t *testing.T) {
	last := histories(t)[0][119]
	for size := range len(last.Snapshot) {
		if convertSnapshot(new(bytes.Buffer), bytes.NewReader(last.Snapshot[:size]), testGroup, newOldState()) == nil {
			t.Errorf("a snapshot of %d of %d bytes is accepted", size, len(last.Snapshot))
		}
	}
	if _, err := newOldState().translate(last.Term, last.Batch[:len(last.Batch)-1]); err == nil {
		t.Error("a truncated batch is accepted")
	}
}
