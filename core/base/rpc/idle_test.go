package rpc_test

import (
	"math"
	"testing"
	"time"

	"ursula/core/base/rpc"
)

func TestALargeStateMayPauseForLonger(t *testing.T) {
	for bytes, want := range map[int64]time.Duration{
		-1 << 40: 30 * time.Second, 35 << 20: 30 * time.Second, 1400 << 20: 330 * time.Second, math.MaxInt64: 16 * time.Minute,
	} {
		if got := rpc.StateIdle(30*time.Second, bytes); got != want {
			t.Errorf("%d bytes: %v, want %v", bytes, got, want)
		}
	}
}
