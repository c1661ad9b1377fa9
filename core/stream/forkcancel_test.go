package stream

import (
	"errors"
	"testing"
)

// Old log entries replay under the old rule, which leaves a pending fork as it is.
func TestADeletionCancelsAPendingForkFromVersion3(t *testing.T) {
	for version, want := range map[uint64]error{2: ErrPending, 3: ErrNotFound} {
		m := OldestMachine(0)
		m.Apply(&Command{Op: OpUpgrade, FeatureVersion: version}, nil)
		m.Apply(&Command{Op: OpCreate, Name: "v1/f", Expiry: Forever(), Fork: &Fork{Source: "v1/s", SourceID: 1, Ref: "r"}}, nil)
		_, err := m.Stat("v1/f", 0)
		if sent, _ := DecodeResult(AppendResult(nil, &Result{Err: err})); !errors.Is(sent.Err, ErrIncompleteFork) || !errors.Is(sent.Err, ErrNotFound) {
			t.Errorf("another node learns %v", sent.Err)
		}
		r, _ := m.Apply(&Command{Op: OpDelete, Name: "v1/f"}, nil)
		if pending := len(m.PendingForks()) > 0; r.Err != want || pending != (version < 3) {
			t.Errorf("feature version %d: %v, and the fork is pending: %v", version, r.Err, pending)
		}
	}
}
