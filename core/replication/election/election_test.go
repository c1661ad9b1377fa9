package election

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// replica is that of node a in a group. It wins each election.
type replica struct {
	group   uint32
	voters  []string
	silence time.Duration

	campaigns, competing atomic.Int32

	mu      sync.Mutex
	leader  string
	changed chan struct{}
}

func newReplica(group uint32, leader string, silence time.Duration, voters ...string) *replica {
	return &replica{group: group, voters: voters, silence: silence, leader: leader, changed: make(chan struct{})}
}

func (r *replica) Group() uint32          { return r.group }
func (r *replica) Voters() []string       { return r.voters }
func (r *replica) Silence() time.Duration { return r.silence }

func (r *replica) Leader() (string, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leader, r.changed
}

func (r *replica) Campaign() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.campaigns.Add(1)
	r.leader = "a"
	close(r.changed)
	r.changed = make(chan struct{})
}

func (r *replica) Compete() func() {
	r.competing.Add(1)
	return func() {}
}

// elections are those of node a, whose peers answer as the test says: "hears", "silent", or
// nothing.
func elections(answers map[string]string, replicas ...*replica) *Elections {
	return New(Options{
		Self: "a", Timeout: 1200 * time.Millisecond, Contact: 500 * time.Millisecond,
		Replicas: func() (list []Replica) {
			for _, r := range replicas {
				list = append(list, r)
			}
			return list
		},
		Hears: func(ctx context.Context, peer string, _ time.Duration, groups []uint32) ([]bool, error) {
			switch answers[peer] {
			case "hears", "silent":
				says := make([]bool, len(groups))
				for i := range says {
					says[i] = answers[peer] == "hears"
				}
				return says, nil
			case "":
				return nil, errors.New("cannot be reached")
			}
			<-ctx.Done()
			return nil, ctx.Err()
		},
	})
}

// A silent leader is replaced only if most voters miss it.
func TestMostVotersMustMissALeader(t *testing.T) {
	three, five := []string{"a", "b", "c"}, []string{"a", "b", "c", "d", "e"}
	for _, row := range []struct {
		name    string
		voters  []string
		leader  string
		silence time.Duration
		answers map[string]string
		want    int32
	}{
		{"the other one misses it", three, "c", time.Second, map[string]string{"b": "silent", "c": ""}, 1},
		{"the other one hears from it", three, "c", time.Second, map[string]string{"b": "hears", "c": ""}, 0},
		{"the other one cannot be reached", three, "c", time.Second, map[string]string{"b": "", "c": ""}, 0},
		{"the other one hangs", three, "c", time.Second, map[string]string{"b": "hangs", "c": ""}, 0},
		{"this node hears from it", three, "c", 0, map[string]string{"b": "silent", "c": ""}, 0},
		{"another one leads", three, "b", time.Second, map[string]string{"b": "silent", "c": ""}, 0},
		{"two of five miss it", five, "c", time.Second, map[string]string{"b": "silent", "d": "hears", "e": "hears"}, 0},
		{"three of five miss it", five, "c", time.Second, map[string]string{"b": "silent", "d": "silent", "e": "hears"}, 1},
		{"it has no vote", []string{"b", "c", "d"}, "c", time.Second, map[string]string{"b": "silent", "d": "silent"}, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newReplica(0, row.leader, row.silence, row.voters...)
				elections(row.answers, r).Suspect(t.Context(), "c", 700*time.Millisecond)
				if r.campaigns.Load() != row.want {
					t.Errorf("%d campaigns, want %d", r.campaigns.Load(), row.want)
				}
			})
		})
	}
}

// When a process has ended nobody is asked: each survivor campaigns at once for its half of
// the groups, and for the others when nobody else has won them.
func TestSurvivorsShareTheGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, other := newReplica(0, "c", 0, "a", "b", "c"), newReplica(1, "c", 0, "a", "b", "c"), newReplica(2, "b", 0, "a", "b", "c")
		e := elections(map[string]string{"b": "", "c": ""}, one, two, other)
		go e.Ended(t.Context(), "c")
		synctest.Wait()
		if one.campaigns.Load() != 1 || two.campaigns.Load() != 0 || two.competing.Load() != 1 {
			t.Errorf("at once: %d and %d campaigns, competing %d", one.campaigns.Load(), two.campaigns.Load(), two.competing.Load())
		}
		time.Sleep(time.Second)
		if two.campaigns.Load() != 1 || other.campaigns.Load() != 0 {
			t.Errorf("later: %d campaigns, and %d where another node leads", two.campaigns.Load(), other.campaigns.Load())
		}
	})
}

// A member's exit is no reason to campaign in a group that the others know a leader of.
func TestAnExitDeposesNoOtherLeader(t *testing.T) {
	for answer, want := range map[string]int32{"hears": 0, "silent": 1} {
		synctest.Test(t, func(t *testing.T) {
			behind := newReplica(0, "", 0, "a", "b", "c")
			elections(map[string]string{"b": answer, "c": ""}, behind).Ended(t.Context(), "c")
			if got := behind.campaigns.Load(); got != want {
				t.Errorf("the other survivor answers %q: %d campaigns, want %d", answer, got, want)
			}
		})
	}
}

// One group whose timer has ended speaks for all, and a node that starts finds the groups
// without a leader by itself.
func TestOneGroupSpeaksForAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost, led := newReplica(0, "", 0, "a", "b", "c"), newReplica(1, "c", time.Second, "a", "b", "c")
		e := elections(map[string]string{"b": "silent", "c": "silent"}, lost, led)
		ctx, stop := context.WithCancel(t.Context())
		go e.Run(ctx)
		time.Sleep(2 * time.Second)
		if lost.campaigns.Load() != 1 || led.campaigns.Load() != 0 {
			t.Errorf("after the start: %d campaigns, and %d where another node leads", lost.campaigns.Load(), led.campaigns.Load())
		}
		e.Silent("c")
		e.Silent("c")
		time.Sleep(time.Second)
		if led.campaigns.Load() != 1 {
			t.Errorf("after a silence: %d campaigns", led.campaigns.Load())
		}
		stop()
		synctest.Wait()
	})
}

// A member that has resigned is replaced after a short silence, and only in the groups in which it
// is silent.
func TestAResignedLeaderIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resigned, kept := newReplica(0, "c", 600*time.Millisecond, "a", "b", "c"), newReplica(2, "c", 100*time.Millisecond, "a", "b", "c")
		e := elections(map[string]string{"b": "silent"}, resigned, kept)
		ctx, stop := context.WithCancel(t.Context())
		go e.Run(ctx)
		for range 10 {
			e.Resigned("c")
			time.Sleep(250 * time.Millisecond)
		}
		if resigned.campaigns.Load() != 1 || kept.campaigns.Load() != 0 {
			t.Errorf("%d campaigns, and %d where it still leads", resigned.campaigns.Load(), kept.campaigns.Load())
		}
		stop()
		synctest.Wait()
	})
}
