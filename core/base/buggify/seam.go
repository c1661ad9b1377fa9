package buggify

import (
	"errors"
	"time"
)

// Seam intercepts every call through an interface of one server, and decides what happens to it.
// Unlike points, seams also cover the calls that are added later. Use one only if
// invariants.Enabled is true. Its methods are called concurrently.
type Seam interface {
	// Before is called before a call, and may sleep for tens of seconds. It returns one of the
	// call's possible faults, or 0. The duration is the time until a Late call takes effect.
	Before(Call) (Fault, time.Duration)
	// After is called when a call has taken effect, and may sleep as long.
	After(Call)
	// Crash stops the server as a panic would. Its goroutines keep running, but have no visible
	// effect.
	Crash(cause error)
}

// Call describes a call at a Seam.
type Call struct {
	Name     string // shared by all calls of a kind
	Group    uint32
	Possible Fault // the ways in which the real call can fail
}

// Fault is a set of ways in which a call fails.
type Fault uint8

// The faults of a call.
const (
	Refused     Fault = 1 << iota // the call has no effect
	Broken                        // an I/O error without effect, after which the server may exit
	Unconfirmed                   // the call has taken effect
	Late                          // the call takes effect after it has returned
)

// ErrInjected is part of the errors of calls that a Seam has failed.
var ErrInjected = errors.New("injected fault")
