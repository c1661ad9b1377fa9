package group

import (
	"testing"

	"ursula/core/stream"
	"ursula/core/stream/slot"
)

func requireStored(t *testing.T, got StorePosition, index uint64, oldest int64) {
	t.Helper()
	if want := (StorePosition{index, oldest}); got != want {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}

func TestBacklogOfALeader(t *testing.T) {
	var b Backlog
	b.add(1, 1000)
	b.add(2, 5000)
	requireStored(t, b.stored(), 0, 1000)
	b.beginCheckpoint() // this checkpoint fails
	b.add(3, 9000)
	b.beginCheckpoint()
	b.add(4, 9001)
	requireStored(t, b.stored(), 0, 1000)
	b.Checkpointed(2) // the root's index was read before the cut
	requireStored(t, b.stored(), 3, 9001)
	b.beginCheckpoint()
	b.Checkpointed(7)
	requireStored(t, b.stored(), 7, 0)
}

func TestBacklogLearnsFromOthers(t *testing.T) {
	var b Backlog
	b.add(20, 50_000) // entries up to 19 came in a snapshot
	b.add(21, 60_000)
	b.Learn(StorePosition{10, 3000})
	requireStored(t, b.stored(), 10, 3000)
	b.Learn(StorePosition{9, 0})
	b.Learn(StorePosition{10, 0}) // a report from before that change
	requireStored(t, b.stored(), 10, 3000)
	b.Learn(StorePosition{20, 0})
	requireStored(t, b.stored(), 20, 60_000)
	b.Learn(StorePosition{30, 0})
	b.add(25, 70_000) // replayed
	requireStored(t, b.stored(), 30, 0)
}

func TestBacklogIsBoundedAndNeverUnderstates(t *testing.T) {
	var b Backlog
	for i := range uint64(10_000) {
		b.add(i+1, int64(i+1)*periodMillis)
	}
	if len(b.changes) > maxPeriods {
		t.Errorf("%d periods", len(b.changes))
	}
	requireStored(t, b.stored(), 0, periodMillis)
	b.Learn(StorePosition{Index: 5000})
	if oldest := b.stored().Oldest; oldest == 0 || oldest > 5001*periodMillis {
		t.Errorf("change 5001 is dated %d", oldest)
	}
	b.Learn(StorePosition{Index: 9990})
	requireStored(t, b.stored(), 9990, 9991*periodMillis)
}

type noObserver struct{}

func (noObserver) Applied([]stream.Event, int64) {}
func (noObserver) Restored(int64)                {}
func (noObserver) Led(bool)                      {}

// TestOnlyChangesEnterTheBacklog ignores refused commands and the flusher's own.
func TestOnlyChangesEnterTheBacklog(t *testing.T) {
	r := NewReplica(0, slot.All(), noObserver{})
	for i, step := range []struct {
		command stream.Command
		oldest  int64
	}{
		{stream.Command{Op: stream.OpDelete, Name: "default/none", Now: 1000}, 0},
		{stream.Command{Op: stream.OpSweep, Objects: []uint64{1}, Now: 2000}, 0},
		{stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{Sets: []stream.MetadataSet{{Key: "k", Value: []byte("v")}}}, Now: 3000}, 3000},
	} {
		if _, err := r.ApplyEntry(uint64(i+1), 1, stream.AppendToBatch(stream.BeginBatch(nil), &step.command), nil); err != nil {
			t.Fatal(err)
		}
		requireStored(t, r.Stored(), 0, step.oldest)
	}
}
