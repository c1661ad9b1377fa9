package server

import (
	"runtime"
	"testing"
)

func TestPprofTurnsTheMutexProfileOn(t *testing.T) {
	defer runtime.SetMutexProfileFraction(runtime.SetMutexProfileFraction(0))
	for _, want := range []bool{false, true} {
		c := plain(t)
		c.Pprof = want
		run(t, c)
		if on := runtime.SetMutexProfileFraction(-1) > 0; on != want {
			t.Errorf("with --pprof=%v, the mutex profile is on: %v", want, on)
		}
	}
}
