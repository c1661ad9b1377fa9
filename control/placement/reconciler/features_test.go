package reconciler_test

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/membership"
	"ursula/integration/lib/testtier"
)

func (p port) FeatureVersion() uint64 {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	return p.w.recorded[p.id]
}

func (p port) RecordFeatureVersion(version uint64) error {
	return p.do(func() error {
		p.w.recorded[p.id] = version
		return nil
	})
}

// Members are upgraded, rolled back and stopped at random. No program that can open a member's
// directory may lack the cluster's feature version, and the cluster reaches a version once all
// members run it.
func TestFeatureVersionsSurviveRollbacks(t *testing.T) {
	testtier.Slow(t)
	ids := []string{"1", "2", "3"}
	for seed := range uint64(30) {
		synctest.Test(t, func(t *testing.T) {
			random, w := rand.New(rand.NewPCG(seed, 0)), newWorld(t, 2)
			programs := map[string]uint64{"1": 3, "2": 3, "3": 3}
			w.traits = func(id string) membership.Traits {
				return membership.Traits{Extensions: true, FeatureVersion: programs[id]}
			}
			w.start("1")
			time.Sleep(time.Second)
			w.joins("2", "3")
			time.Sleep(time.Minute)
			restart := func(id string, program uint64) {
				w.kill(id)
				w.mu.Lock()
				// An earlier program refuses the directory.
				programs[id] = max(program, w.recorded[id])
				w.mu.Unlock()
				w.start(id)
			}
			reached := uint64(3)
			for range 40 {
				if id := ids[random.IntN(3)]; random.IntN(5) == 0 {
					w.kill(id)
				} else {
					restart(id, 3+random.Uint64N(3))
				}
				time.Sleep(time.Duration(random.IntN(2500)) * time.Millisecond)
				w.mu.Lock()
				now := w.list.FeatureVersion()
				for _, m := range w.list.Members {
					if now < reached || w.recorded[m.ID] < now || m.FeatureVersion > now {
						t.Errorf("seed %d: feature version %d after %d; node %s has recorded %d, and claims %d", seed, now, reached, m.ID, w.recorded[m.ID], m.FeatureVersion)
					}
				}
				reached = now
				w.mu.Unlock()
			}
			for _, id := range ids {
				restart(id, 5)
			}
			time.Sleep(10 * time.Second)
			if got := (port{w, "1"}).List().FeatureVersion(); got != 5 {
				t.Errorf("seed %d: feature version %d when all members run 5", seed, got)
			}
		})
	}
}

func TestAnEarlierAgentCanReadTheDirectoryUntilTheLastRolloutHasEnded(t *testing.T) {
	for _, undrain := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w, programs := newWorld(t, 2), map[string]uint64{"1": 3, "2": 3, "3": 3}
			w.traits = func(id string) membership.Traits {
				return membership.Traits{Extensions: true, FeatureVersion: programs[id]}
			}
			w.start("1")
			time.Sleep(time.Second)
			w.joins("2", "3")
			after := func(wait time.Duration, want uint64) {
				t.Helper()
				time.Sleep(wait)
				for _, p := range []port{{w, "1"}, {w, "2"}, {w, "3"}} {
					if own, all := p.FeatureVersion(), p.List().FeatureVersion(); own != want || all != want {
						t.Errorf("undrain %v: node %s has version %d and the cluster %d, want %d", undrain, p.id, own, all, want)
					}
				}
			}
			upgrade := func(id string) {
				w.kill(id)
				w.mu.Lock()
				programs[id], w.agents = 4, true
				w.mu.Unlock()
				w.start(id)
			}
			after(time.Minute, 3)
			upgrade("1")
			upgrade("2")
			after(12*time.Minute, 3) // this counts toward no limit
			w.command(func(r membership.List) (membership.List, error) { return r.Drain("3", time.Now()) })
			upgrade("3")
			after(5*time.Minute, 3)
			if !undrain {
				after(11*time.Minute, 4)
				return
			}
			w.command(func(r membership.List) (membership.List, error) { return r.Undrain("3", time.Now()) })
			after(50*time.Second, 3)
			after(20*time.Second, 4)
		})
	}
}
