//go:build invariants

package buggify

import (
	"sync/atomic"
	"time"
)

var injector atomic.Pointer[Injector]

// Install sets the injector of the process.
func Install(i Injector) { injector.Store(&i) }

// Delay sleeps for as long as the injector says.
func Delay(point string) {
	if i := injector.Load(); i != nil {
		time.Sleep((*i).Delay(point))
	}
}

// Fail reports whether the operation at a point should fail.
func Fail(point string) bool {
	i := injector.Load()
	return i != nil && (*i).Fail(point)
}
