package group

import (
	"math/rand/v2"
	"testing"
	"time"
)

// arrivals gives a demand appends at random times.
type arrivals struct {
	demand
	random *rand.Rand
	now    time.Time
	waits  bool // the last append waited for a tick
}

func newArrivals() *arrivals {
	start := time.Unix(1e9, 0)
	return &arrivals{began: start, random: rand.New(rand.NewPCG(1, 2)), now: start}
}

// run returns the share of the appends that waited, and how often the traffic changed between heavy
// and light.
func (a *arrivals) run(rate float64, length time.Duration) (share float64, changes int) {
	var all, waited float64
	for end := a.now.Add(length); a.now.Before(end); all++ {
		a.now = a.now.Add(time.Duration(a.random.ExpFloat64() * float64(time.Second) / rate))
		heavy := a.traffic.heavy
		if a.waits = a.add(1, a.now); a.waits {
			waited++
		}
		if a.traffic.heavy != heavy {
			changes++
		}
	}
	return waited / all, changes
}

func TestNoSteadyRateSwitchesTicksBackAndForth(t *testing.T) {
	for rate := 600.0; rate <= 1200; rate += 50 {
		for _, before := range []float64{300, 2000} {
			a := newArrivals()
			a.run(before, time.Second)
			if _, changes := a.run(rate, 2*time.Minute); changes > 1 {
				t.Errorf("%g appends a second after %g: %d changes", rate, before, changes)
			}
		}
	}
}

func TestTicksFollowTheRateWithHysteresis(t *testing.T) {
	a := newArrivals()
	// Three nodes have 667 each at 2,000 a second, and 1,333 at 4,000, where prices are measured.
	for _, step := range []struct {
		rate  float64
		waits bool
	}{{667, false}, {825, false}, {1333, true}, {825, true}, {667, false}} {
		a.run(step.rate, 4*time.Second)
		if share, _ := a.run(step.rate, time.Minute); step.waits && share < 0.95 || !step.waits && share > 0 {
			t.Errorf("at %g a second, %.2f of the appends waited", step.rate, share)
		}
	}
}

func TestTicksThatEndAShortageOfCPUStay(t *testing.T) {
	a := newArrivals()
	shortages := 0
	a.shortage.isShort = func() bool {
		if !a.waits {
			shortages++
		}
		return !a.waits
	}
	a.run(667, 2*time.Minute)
	shortages = 0
	// The closed-loop check also suspends ticks, for one sample in trustedSamples.
	const length = 10 * time.Minute
	checks := int(667 * length.Seconds() / sampleSize / trustedSamples)
	if share, _ := a.run(667, length); share < 0.95 || shortages > checks+int(length/longestHold)+5 {
		t.Errorf("%.2f of the appends waited, with %d shortages", share, shortages)
	}

	a.shortage.isShort = nil
	a.run(667, longestHold+time.Second)
	if share, _ := a.run(667, time.Minute); share > 0 {
		t.Errorf("%.2f of the appends waited after the shortage", share)
	}
}

func TestABriefShortageOfCPUBringsTicksBriefly(t *testing.T) {
	a := newArrivals()
	a.run(667, time.Second)
	for range 10 {
		a.shortage.isShort = func() bool { return true }
		if a.run(667, 300*time.Millisecond); !a.waits {
			t.Fatal("no ticks during a shortage")
		}
		a.shortage.isShort = nil
		if a.run(667, firstHold+300*time.Millisecond); a.waits {
			t.Fatal("ticks outlast the hold")
		}
		a.run(667, 5*time.Second)
	}
}
