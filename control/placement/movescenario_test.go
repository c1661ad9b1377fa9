package placement_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/integration/lib/scenario"
)

// TestMoveScenarios plays testdata/moves/*.txt: blocks of lines "verb arguments",
// a line "----", and what they answer, up to an empty line.
//
//	members 1:active 2:leaving,dead 3:active,unfit 4:joining,lacking 5:joining,looking 6:active,lost 7:active,failing
//	group 0 leader=1 voters=1,2,3 learners=4 open=1,2,3 trails=4 unknown=3 unsettled into=9
//	placement 0-7=1,2,3 8=2,3,4
//	limits changes=1
//	plan        the next moves
//	step        carries them out
//	settle      steps until there are no more
func TestMoveScenarios(t *testing.T) {
	scenario.PlayDir(t, "testdata/moves", *rewrite, func(t *testing.T) func(string) string {
		s := &moveStage{t: t, limits: placement.DefaultLimits()}
		return s.play
	})
}

// moveStage is a cluster that verbs act on.
type moveStage struct {
	t      *testing.T
	limits placement.Limits
	moveCluster
	out strings.Builder
}

func (s *moveStage) play(input string) string {
	s.out.Reset()
	for line := range strings.SplitSeq(input, "\n") {
		if f := strings.Fields(line); len(f) > 0 && f[0] != "#" {
			s.do(f[0], f[1:])
		}
	}
	return s.out.String()
}

func (s *moveStage) do(verb string, args []string) {
	switch verb {
	case "members":
		s.setMembers(args)
	case "group":
		s.setGroup(args)
	case "placement":
		s.setPlacement(args)
	case "limits":
		for _, arg := range args {
			s.limit(arg)
		}
	case "plan":
		for _, m := range placement.Moves(s.view, s.limits) {
			fmt.Fprintln(&s.out, m)
		}
	case "step":
		s.carryOut(placement.Moves(s.view, s.limits))
		s.show()
	case "settle":
		steps := s.settle(s.t, s.limits)
		fmt.Fprintf(&s.out, "%d rounds\n", steps)
		s.show()
	default:
		s.t.Fatalf("unknown verb %q", verb)
	}
}

func (s *moveStage) setMembers(args []string) {
	s.view.Members = nil
	for _, arg := range args {
		id, rest, _ := strings.Cut(arg, ":")
		words := strings.Split(rest, ",")
		m := placement.Member{ID: id, State: membership.State(words[0]), Reachable: true}
		for _, word := range words[1:] {
			switch word {
			case "dead":
				m.Reachable = false
			case "unfit":
				m.Health.Unfit = "disk is full"
			case "low":
				m.Health.Unfit = "disk pressure: the disk has 9 MiB free"
			case "slow":
				m.Health.Slow = "its disk takes 300ms to sync"
			case "probation":
				m.Health.Probation = true
			case "unreliable":
				m.Health.Probation, m.Health.Unreliable = true, "it keeps losing its leaderships"
			case "lacking":
				m.Cold.Missing = 7
			case "looking":
				m.Cold.Unseen = 1
			case "lost":
				m.Cold.Missing, m.Cold.Lost = 2, 2
			case "ok", "verified", "failing", "recovering":
				m.Cold.Store, m.Health.Store = "s3://bucket", placement.StoreState(word)
			}
		}
		s.view.Members = append(s.view.Members, m)
	}
}

// setGroup makes or replaces groups: "0" or "0-7". Members have caught up unless
// they trail, or their lag is unknown.
func (s *moveStage) setGroup(args []string) {
	first, last := s.several(args[0])
	for id := first; id <= last; id++ {
		g := placement.Group{ID: uint32(id), Settled: true, Lag: map[string]uint64{}}
		for _, m := range s.view.Members {
			if m.Reachable {
				g.Lag[m.ID] = 0
				g.Open = append(g.Open, m.ID)
			}
		}
		for _, arg := range args[1:] {
			s.setField(&g, arg)
		}
		s.put(g)
	}
}

func (s *moveStage) setField(g *placement.Group, arg string) {
	key, value, _ := strings.Cut(arg, "=")
	switch key {
	case "leader":
		g.Leader = value
	case "voters":
		g.Voters = strings.Split(value, ",")
	case "learners":
		g.Learners = strings.Split(value, ",")
	case "unsettled":
		g.Settled = false
	case "into":
		g.Into = uint32(s.number(value))
	case "open":
		g.Open = strings.Split(value, ",")
	case "trails":
		g.Trailing = append(g.Trailing, value)
	case "unknown":
		delete(g.Lag, value)
	}
}

func (s *moveStage) setPlacement(args []string) {
	s.view.Placement = placement.Placement{Version: s.view.Placement.Version + 1}
	for _, arg := range args {
		groups, nodes, _ := strings.Cut(arg, "=")
		first, last := s.several(groups)
		for range last + 1 - first {
			s.view.Placement.Groups = append(s.view.Placement.Groups, strings.Split(nodes, ","))
		}
	}
}

// several reads "0" or "0-7".
func (s *moveStage) several(groups string) (first, last uint64) {
	from, to, several := strings.Cut(groups, "-")
	if !several {
		to = from
	}
	return s.number(from), s.number(to)
}

func (s *moveStage) limit(arg string) {
	key, value, _ := strings.Cut(arg, "=")
	switch n := s.number(value); key {
	case "changes":
		s.limits.Changes = int(n)
	case "learners":
		s.limits.Learners = int(n)
	case "transfers":
		s.limits.Transfers = int(n)
	}
}

func (s *moveStage) number(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64) // "?" is 0
	return n
}

func (s *moveStage) show() {
	for _, g := range s.view.Groups {
		fmt.Fprintf(&s.out, "group %d leader=%s voters=%s", g.ID, g.Leader, strings.Join(g.Voters, ","))
		if len(g.Learners) > 0 {
			fmt.Fprintf(&s.out, " learners=%s", strings.Join(g.Learners, ","))
		}
		fmt.Fprintln(&s.out)
	}
	for _, m := range s.view.Members {
		fmt.Fprintf(&s.out, "%s everywhere=%v nowhere=%v\n", m.ID, s.view.FullyJoined(m.ID), s.view.FullyRemoved(m.ID))
	}
}
