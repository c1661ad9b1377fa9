package backoff

import (
	"testing"
	"time"
)

func TestPausesDoubleUpToTheLongest(t *testing.T) {
	for failures, want := range map[int]time.Duration{1: 1, 2: 2, 5: 16, 6: 30, 1 << 40: 30} {
		if got := (Schedule{}).Pause(failures); got != want*time.Second {
			t.Errorf("after %d failures %v, want %d s", failures, got, want)
		}
	}
}

func TestBackoffVariesByAFifth(t *testing.T) {
	b := Backoff{First: 100, Longest: 150}
	for range 100 {
		b.Reset()
		for _, want := range []time.Duration{100, 150, 150} {
			if got := b.Next(); got < want*4/5 || got > want*6/5 {
				t.Fatalf("paused %d, want %d more or less a fifth", got, want)
			}
		}
	}
}

func TestGateRemembersFailuresUntilASuccess(t *testing.T) {
	var g Cooldown
	now := time.Unix(0, 0)
	if g.Paused(now) || !g.Fail(now) || !g.Paused(now.Add(time.Second-1)) || g.Paused(now.Add(time.Second)) {
		t.Fatal("the first failure must close the gate for a second")
	}
	g.Resume()
	if g.Paused(now) || g.Fail(now) || g.Until.Sub(now) != 2*time.Second {
		t.Fatal("a gate that was opened must go on with the series")
	}
	if !g.Succeed() || g.Succeed() || g.Paused(now) || !g.Fail(now) {
		t.Fatal("a success must start the series again")
	}
}
