package exact

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"time"
)

// Holds make goroutines sleep before locks, selects and sends, as if the operating system did not
// run them. Code takes no simulated time, so another order alone mixes only the goroutines of one
// instant. A hold lets later events overtake.
type Holds struct {
	// Longest bounds a hold. Each of the three orders of magnitude below it is equally likely.
	Longest time.Duration
	// Allows reports whether a goroutine may be held, given its functions from the innermost on.
	// See InProduct.
	Allows func(stack []string) bool
	// Report is called before each hold.
	Report func(place string, d time.Duration)
}

// Hold applies h until stop is called. The n-th visit to a place is held with a chance of about
// 4/n, so the steps of rare procedures are preferred.
func (s *Schedule) Hold(h Holds) (stop func()) {
	s.holds = &h
	return func() { s.holds = nil }
}

func (s *Schedule) visit(pc uintptr) {
	n := s.visits[pc]
	if n == 0 && dependsOnOutsiders(pc) {
		return
	}
	s.visits[pc] = n + 1
	if s.random.IntN(n+9) >= 4 {
		return
	}
	h := s.holds
	place, stack := callers()
	if len(stack) == 0 || !h.Allows(stack) {
		return
	}
	d := time.Duration(float64(h.Longest) * math.Pow(1000, -s.random.Float64()))
	h.Report(place, d)
	if until := time.Now().Add(d); until.After(s.heldUntil) {
		s.heldUntil = until
	}
	time.Sleep(d)
}

// dependsOnOutsiders reports whether goroutines outside the bubble can change how often a point is
// reached. A pool and a sync.Once lock only for their first user.
func dependsOnOutsiders(pc uintptr) bool {
	name := runtime.FuncForPC(pc).Name()
	return strings.HasPrefix(name, "sync.(*Pool).") || strings.HasPrefix(name, "sync.(*Once).")
}

// callers returns the line that has reached a point, and the functions on its stack but those of
// packages runtime and sync.
func callers() (place string, stack []string) {
	const own = 4 // runtime.Callers, callers, visit and point
	var pcs [128]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(own, pcs[:])])
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		if strings.HasPrefix(f.Function, "runtime.") || strings.HasPrefix(f.Function, "sync.") {
			continue
		}
		if len(stack) == 0 {
			place = fmt.Sprint(f.File, ":", f.Line)
		}
		stack = append(stack, f.Function)
	}
	return place, stack
}

// InProduct allows holds in the product and in Raft, except in calls from a simulation, whose
// crashes and checks must take no time.
func InProduct(stack []string) bool {
	for _, function := range stack {
		if strings.HasSuffix(function, "/server.RunIn") || strings.Contains(function, "/raftsim.(*node).") {
			// This is a machine's program.
			break
		}
		for _, harness := range []string{"ursula/integration/", "/faultfs.", "/invariants.", "/rafttest."} {
			if strings.Contains(function, harness) {
				return false
			}
		}
	}
	return strings.HasPrefix(stack[0], "ursula/") || strings.HasPrefix(stack[0], "github.com/hashicorp/raft.")
}
