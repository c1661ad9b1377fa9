package reconciler_test

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/membership"
	"ursula/core/base/feature"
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
	const first, last = feature.Oldest, feature.Oldest + 2
	ids := []string{"1", "2", "3"}
	for seed := range uint64(30) {
		synctest.Test(t, func(t *testing.T) {
			random, w := rand.New(rand.NewPCG(seed, 0)), newWorld(t, 2)
			programs := map[string]uint64{"1": first, "2": first, "3": first}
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
			reached := uint64(first)
			for range 40 {
				if id := ids[random.IntN(3)]; random.IntN(5) == 0 {
					w.kill(id)
				} else {
					restart(id, first+random.Uint64N(last-first+1))
				}
				time.Sleep(time.Duration(random.IntN(2500)) * time.Millisecond)
				w.mu.Lock()
				now := w.list.FeatureVersion()
				for _, m := range w.list.Members {
					if now < reached || w.recorded[m.ID] < now {
						t.Errorf("seed %d: feature version %d after %d; node %s has recorded %d", seed, now, reached, m.ID, w.recorded[m.ID])
					}
				}
				reached = now
				w.mu.Unlock()
			}
			for _, id := range ids {
				restart(id, last)
			}
			time.Sleep(10 * time.Second)
			if got := (port{w, "1"}).List().FeatureVersion(); got != last {
				t.Errorf("seed %d: feature version %d when all members run %d", seed, got, last)
			}
		})
	}
}

// The start has established that all members have recorded feature.Oldest, so a member that fails
// afterwards does not keep the member list below that version.
func TestAMajorityDecidesTheOldestFeatureVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		w.traits = func(string) membership.Traits {
			return membership.Traits{Extensions: true, FeatureVersion: feature.Oldest}
		}
		w.start("1")
		time.Sleep(time.Second)
		w.joins("2", "3")
		time.Sleep(time.Minute)
		w.kill("3")
		w.command(func(l membership.List) (membership.List, error) {
			l.Decided, l.Version = feature.Oldest-1, l.Version+1
			return l, nil
		})
		time.Sleep(10 * time.Second)
		if got := (port{w, "1"}).List().FeatureVersion(); got != feature.Oldest {
			t.Errorf("feature version %d, want %d", got, feature.Oldest)
		}
	})
}
