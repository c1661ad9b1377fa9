package sim

import (
	"fmt"
	"sync/atomic"
	"time"

	"ursula/integration/sim/exact"
)

// uses reports whether the plan's mix enables a feature of probability 1/n, and records it for the
// reduction of a failure.
func (c *Cluster) uses(feature string, n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	on, known := c.features[feature]
	if !known {
		on = c.Plan.Mix.Has(feature, n)
		c.recordFeature(feature, on)
	}
	return on
}

// choose selects and records n kinds of a category.
func (c *Cluster) choose(category string, n int, kinds []string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	kinds = c.Plan.Mix.Choose(category, n, kinds)
	for _, kind := range kinds {
		c.recordFeature(category+"/"+kind, true)
	}
	return kinds
}

func (c *Cluster) recordFeature(feature string, on bool) {
	c.features[feature] = on
	if on {
		fmt.Fprintln(c.schedule, usesPrefix+feature)
	}
}

// usesPrefix begins the lines of the schedule that name a feature.
const usesPrefix = "uses "

// HoldGoroutines delays the servers' goroutines before locks, selects and sends, until stop is
// called. It applies to half of the dense plans, and only with exact replay.
func (c *Cluster) HoldGoroutines() (stop func()) {
	if !exact.Enabled || !c.Plan.Dense || !c.uses("mode/holds", 2) {
		return func() {}
	}
	return c.order.Hold(exact.Holds{
		Longest: pick(c.Plan.Rand("holds"), 5*time.Millisecond, 50*time.Millisecond),
		Allows:  exact.InProduct,
		Report: func(place string, d time.Duration) {
			c.Count("goroutines held", 1)
			c.tracef("held for %v: %s", d, place)
		},
	})
}

// points is the simulation's buggify.Injector. delays returns a point's delay, and failures returns
// nonzero to fail it. Both may be nil.
type points struct {
	delays, failures atomic.Pointer[func(point string) time.Duration]
}

// Delay implements buggify.Injector.
func (p *points) Delay(point string) time.Duration {
	if decide := p.delays.Load(); decide != nil {
		return (*decide)(point)
	}
	return 0
}

// Fail implements buggify.Injector.
func (p *points) Fail(point string) bool {
	decide := p.failures.Load()
	return decide != nil && (*decide)(point) != 0
}
