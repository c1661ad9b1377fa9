// Package pacertest puts a pacer under load, for tests in virtual time.
package pacertest

import (
	"testing"
	"time"

	"ursula/core/base/pacer"
)

// Load reports 100 journal writes per second to p, totalling bytesPerSecond, until the test ends.
// It returns once p is active.
func Load(t *testing.T, p *pacer.Pacer, bytesPerSecond int) {
	done := make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		for t.Context().Err() == nil {
			p.Appended(bytesPerSecond / 100)
			time.Sleep(10 * time.Millisecond)
		}
	}()
	time.Sleep(2 * time.Second)
}
