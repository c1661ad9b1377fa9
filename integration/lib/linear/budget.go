package linear

import (
	"syscall"
	"time"

	"github.com/anishathalye/porcupine"
)

// budget is the CPU time of one search. Porcupine's own limit is real time, with which the verdict
// would depend on how busy the machine is.
type budget struct {
	until time.Duration // deadline, as a value of cpuTime
	steps int
	spent bool
}

func newBudget(limit time.Duration) *budget { return &budget{until: cpuTime() + limit} }

// bound returns a model that allows no step once the budget is spent, so that the search unwinds
// and finds no order.
func (b *budget) bound(m porcupine.Model) porcupine.Model {
	const stepsPerCheck = 1024
	step := m.Step
	m.Step = func(state, input, output any) (bool, any) {
		if b.steps%stepsPerCheck == 0 {
			b.spent = b.spent || cpuTime() >= b.until
		}
		b.steps++
		if b.spent {
			return false, state
		}
		return step(state, input, output)
	}
	return m
}

// search looks for an order of the operations. The result is Unknown if the budget does not
// suffice.
func (b *budget) search(m porcupine.Model, operations []porcupine.Operation) (porcupine.CheckResult, porcupine.LinearizationInfo) {
	result, info := porcupine.CheckOperationsVerbose(b.bound(m), operations, 0)
	if b.spent {
		return porcupine.Unknown, info
	}
	return result, info
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
