package placement_test

import (
	"testing"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
)

const workPoll = 10 * time.Second

// workStage has three members whose groups are busy, and led by member 1 at first.
type workStage struct {
	moveCluster
	work placement.LongWork
	now  time.Time
}

func newWorkStage(groups int) *workStage {
	s, ids := &workStage{now: time.Unix(1e9, 0)}, []string{"1", "2", "3"}
	for _, id := range ids {
		s.view.Members = append(s.view.Members, placement.Member{ID: id, State: membership.Active, Reachable: true})
	}
	for id := range uint32(groups) {
		s.put(placement.Group{
			ID: id, Leader: "1", LeaderReported: true, Settled: true, Voters: ids, Open: ids,
			Lag: map[string]uint64{"1": 0, "2": 0, "3": 0}, Load: placement.Load{Busy: true},
		})
	}
	return s
}

// round carries out the moves of one poll, and returns their number.
func (s *workStage) round() int {
	s.now = s.now.Add(workPoll)
	for i := range s.view.Groups {
		s.view.Groups[i].Deferral = placement.DeferNone
	}
	s.work.Observe(s.view.Groups, s.now)
	moves := placement.Moves(s.view, placement.DefaultLimits())
	s.carryOut(moves)
	return len(moves)
}

// untilMove returns how long it takes until something moves, at most the given time.
func (s *workStage) untilMove(most time.Duration) (waited time.Duration) {
	for waited < most && s.round() == 0 {
		waited += workPoll
	}
	return waited
}

// leader makes all members healthy, and returns the leader of the first group.
func (s *workStage) leader() (leader *placement.Member) {
	for i := range s.view.Members {
		m := &s.view.Members[i]
		if m.Health = (placement.Health{Store: placement.StoreVerified}); m.ID == s.view.Groups[0].Leader {
			leader = m
		}
	}
	return leader
}

// interrupt lets the leader work for the given time, and replaces it for being slow.
func (s *workStage) interrupt(t *testing.T, after time.Duration) {
	t.Helper()
	s.untilMove(after)
	if s.leader().Health.Slow = "its syncs"; s.round() != 1 {
		t.Fatal("the first slow leader stays")
	}
}

func TestBalancingWaitsForLongWork(t *testing.T) {
	s := newWorkStage(3)
	if waited := s.untilMove(3 * time.Hour); waited != 2*time.Hour {
		t.Errorf("endless work delays balancing by %v", waited)
	}
	s = newWorkStage(3)
	s.untilMove(time.Minute)
	s.view.Groups[2].Load.Busy = false
	if s.round() != 1 || s.view.Groups[2].Leader == "1" {
		t.Errorf("the group that has finished does not move alone: %v", s.view.Groups)
	}
}

func TestLongWorkEndsAlthoughEveryLeaderBecomesSlow(t *testing.T) {
	for _, needs := range []time.Duration{time.Minute, 10 * time.Minute, 110 * time.Minute} {
		for _, slowAfter := range []time.Duration{workPoll, 3 * time.Minute} {
			s := newWorkStage(1)
			for began, worked := s.now, time.Duration(0); worked < needs; {
				if leader := s.leader(); worked >= slowAfter {
					leader.Health.Slow = "its syncs"
				}
				if worked += workPoll; s.round() > 0 {
					worked, s.view.Groups[0].Load.Busy = 0, false
					s.leader()
					s.round() // before the successor has started again
					s.view.Groups[0].Load.Busy = true
				}
				if s.now.Sub(began) > 3*needs {
					t.Fatalf("work of %v does not end if leaders are slow after %v", needs, slowAfter)
				}
			}
		}
	}
}

func TestHowLongASecondLeaderKeepsItsLongWork(t *testing.T) {
	slow := func(m *placement.Member) { m.Health.Slow = "its syncs" }
	for name, test := range map[string]struct {
		lost   time.Duration
		change func(*placement.Member)
		want   time.Duration
	}{
		"slow":           {time.Minute, slow, 2 * (time.Minute + workPoll)},
		"slow, at most":  {90 * time.Minute, slow, 2 * time.Hour},
		"unreliable":     {time.Minute, func(m *placement.Member) { m.Health.Unreliable = "it fails" }, 2 * (time.Minute + workPoll)},
		"slow, draining": {time.Minute, func(m *placement.Member) { slow(m); m.State = membership.Draining }, 0},
		"stopping":       {time.Minute, func(m *placement.Member) { m.Health.Unfit = placement.Stopping }, 0},
		"store failing":  {time.Minute, func(m *placement.Member) { m.Cold.Store, m.Health.Store = "s3://b", placement.StoreFailing }, 0},
	} {
		s := newWorkStage(1)
		s.interrupt(t, test.lost)
		test.change(s.leader())
		if waited := s.untilMove(3 * time.Hour); waited != test.want {
			t.Errorf("%s: the transfer waits for %v, want %v", name, waited, test.want)
		}
	}
}

func TestInterruptionsAreForgottenOnlyWhenLongWorkHasEnded(t *testing.T) {
	for _, reported := range []bool{true, false} {
		s := newWorkStage(1)
		s.interrupt(t, time.Hour)
		leader, g := s.leader(), &s.view.Groups[0]
		g.LeaderReported, g.Load.Busy = reported, false
		s.untilMove(6 * time.Minute)
		g.LeaderReported, g.Load.Busy, leader.Health.Slow = true, true, "its syncs"
		if moved := s.round() > 0; moved != reported {
			t.Errorf("after a pause with reports: %v, the slow leader is replaced: %v", reported, moved)
		}
	}
}

func TestOnlyASickLeaderIsReplacedDuringASplit(t *testing.T) {
	s := newWorkStage(3)
	for i := range s.view.Groups {
		s.view.Groups[i].Load.Busy, s.view.Groups[i].Into = false, uint32(3+i)
	}
	if s.round() != 0 {
		t.Errorf("balancing moves a group that is being split: %v", s.view.Groups)
	}
	s.view.Groups[2].Into = 0
	if s.round() != 1 || s.view.Groups[2].Leader == "1" {
		t.Errorf("the group whose split has ended does not move alone: %v", s.view.Groups)
	}
	if s.leader().Health.Slow = "its syncs"; s.round() == 0 {
		t.Error("a slow leader stays")
	}
}
