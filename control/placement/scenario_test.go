package placement_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/integration/lib/scenario"
)

// TestScenarios plays testdata/scenarios/*.txt: blocks of lines "verb arguments",
// a line "----", and what they answer, up to an empty line.
//
//	replicas 3
//	nodes 1:a 2:b,gone 3:c,silent 8:a,full 4:a,leaving 5:b,joining 6:c,draining 7
//	groups 0-7 on=1,2,3 voters=1,2 gib=1 streams=100000 appends=50 unsettled
//	plan        what would change
//	step        brings it about
//	split       plans the next split, and brings it about; groups need slots=8
//	settle      steps until nothing changes
//	forecast    says how many changes that would take
func TestScenarios(t *testing.T) {
	scenario.PlayAll(t, *rewrite, func(t *testing.T) func(string) string {
		s := &stage{t: t, view: placement.Input{Replicas: 3, Shared: true}}
		return s.play
	})
}

// stage is a cluster that verbs act on.
type stage struct {
	t *testing.T
	cluster
	out strings.Builder
}

func (s *stage) play(input string) string {
	s.out.Reset()
	for line := range strings.SplitSeq(input, "\n") {
		if f := strings.Fields(line); len(f) > 0 && f[0] != "#" {
			s.do(f[0], f[1:])
		}
	}
	return s.out.String()
}

func (s *stage) do(verb string, args []string) {
	switch verb {
	case "replicas":
		s.view.Replicas = s.number(args[0])
	case "apart": // each node has its own cold objects
		s.view.Shared = false
	case "nodes":
		s.setNodes(args)
	case "everywhere":
		s.now = placement.Placement{}
	case "groups":
		s.setGroups(args)
	case "plan":
		next, why := placement.Plan(s.view, s.now)
		for _, c := range why {
			fmt.Fprintln(&s.out, c)
		}
		if len(why) == 0 && next.Version == s.now.Version {
			fmt.Fprintln(&s.out, "no change")
		}
	case "step":
		s.step()
		s.show()
	case "split":
		split, due := placement.NextSplit(s.view, s.now)
		if !due {
			fmt.Fprintln(&s.out, "no split")
			break
		}
		s.view = s.view.AfterSplit(split)
		fmt.Fprintln(&s.out, split)
	case "settle":
		fmt.Fprintf(&s.out, "%d moves\n", s.settle(s.t))
		s.show()
	case "forecast":
		_, end, why := placement.Forecast(s.view, s.now)
		fmt.Fprintf(&s.out, "%d changes, version %d\n", len(why), end.Version)
	default:
		s.t.Fatalf("unknown verb %q", verb)
	}
}

func (s *stage) setNodes(args []string) {
	s.view.Nodes = nil
	for _, arg := range args {
		id, rest, _ := strings.Cut(arg, ":")
		words := strings.Split(rest, ",")
		n := placement.Node{ID: id, Zone: words[0], State: membership.Active, Ready: true}
		for _, word := range words[1:] {
			switch word {
			case "gone":
				n.Gone, n.Ready = true, false
			case "full":
				n.Full = true
			case "silent":
				n.Ready = false
			default:
				n.State = membership.State(word)
			}
		}
		s.view.Nodes = append(s.view.Nodes, n)
	}
}

// setGroups makes or replaces groups: "0" or "0-7". Their nodes vote unless it says otherwise.
func (s *stage) setGroups(args []string) {
	from, to, several := strings.Cut(args[0], "-")
	if !several {
		to = from
	}
	for id := s.number(from); id <= s.number(to); id++ {
		g := placement.GroupLoad{ID: uint32(id), Settled: true}
		var on []string
		for _, arg := range args[1:] {
			key, value, _ := strings.Cut(arg, "=")
			switch key {
			case "on":
				on = strings.Split(value, ",")
				g.Voters = on
			case "voters":
				g.Voters = strings.Split(value, ",")
			case "unsettled":
				g.Settled = false
			case "unknown":
				g.Voters = nil
			case "gib":
				g.Bytes = int64(s.number(value)) << 30
			case "slots":
				g.Slots = s.number(value)
			case "streams":
				g.Streams = int64(s.number(value))
			case "appends":
				g.Appends = float64(s.number(value))
			}
		}
		s.put(g, on)
	}
}

func (s *stage) number(text string) int {
	n, err := strconv.Atoi(text)
	if err != nil {
		s.t.Fatal(err)
	}
	return n
}

// show prints the nodes of the groups, those in one line that have the same.
func (s *stage) show() {
	if s.now.Groups == nil {
		fmt.Fprintln(&s.out, "every member has every group")
		return
	}
	for from := 0; from < len(s.now.Groups); {
		to := from
		for to+1 < len(s.now.Groups) && slices.Equal(s.now.Groups[to+1], s.now.Groups[from]) {
			to++
		}
		groups := fmt.Sprint(from)
		if to > from {
			groups += fmt.Sprintf("-%d", to)
		}
		fmt.Fprintf(&s.out, "%s on %s\n", groups, strings.Join(s.now.Groups[from], ","))
		from = to + 1
	}
}
