package stats

import (
	"sync"
	"testing"
)

func TestSnapshotCopiesOnlyCountersWhileTheyChange(t *testing.T) {
	type calls struct{ Count Counter }
	type all struct {
		Total  Counter
		ByKind [2]calls
		Open   int
	}
	live := all{Open: 1}
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for range 100 {
				live.Total.Add(1)
				live.ByKind[1].Count.Add(2)
				if Snapshot(&live).Total == 0 {
					t.Error("a snapshot lacks an earlier addition")
				}
			}
		})
	}
	writers.Wait()
	if got, want := Snapshot(&live), (all{Total: 400, ByKind: [2]calls{1: {800}}}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}
