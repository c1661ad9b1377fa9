package placement_test

import (
	"fmt"
	"slices"
	"testing"

	"ursula/control/membership"
	"ursula/control/placement"
)

// BenchmarkRoundOf50Nodes is what each of 50 nodes with 1000 groups pays every five seconds: it
// answers the others, reads what they answer, and looks what is to be done.
func BenchmarkRoundOf50Nodes(b *testing.B) {
	const nodes, groups = 50, 1000
	list := membership.List{Version: 1, Groups: groups}
	var ids []string
	for i := range nodes {
		ids = append(ids, fmt.Sprint(i))
		list.Members = append(list.Members, membership.Member{ID: ids[i], State: membership.Active, Disk: "d", Zone: fmt.Sprint(i % 3)})
	}
	where := placement.First(ids, groups, 3)
	slots := placement.Slots{Of: slices.Repeat([]int{65}, groups)}
	own := make(map[string][]placement.Replica)
	for g, voters := range where.Groups {
		for i, id := range voters {
			own[id] = append(own[id], placement.Replica{
				Group: uint32(g), Leader: voters[g%3], Leads: i == g%3, Term: 7, Settled: true, Voters: voters, Last: 1e6, Applied: 1e6,
				Load: placement.Load{Bytes: 1 << 33, Streams: 123_456, Appends: 12.34567},
			})
		}
	}
	for b.Loop() {
		reports := make(map[string]placement.Report, nodes)
		for _, id := range ids {
			text, err := placement.NewReport(1, placement.Health{}, placement.Cold{}, own[id]).Encode()
			if err != nil {
				b.Fatal(err)
			}
			if reports[id], err = placement.DecodeReport(text); err != nil {
				b.Fatal(err)
			}
		}
		view := placement.Assemble(list, slots, own["0"], reports)
		view.Placement = where
		placement.Moves(view, placement.DefaultLimits())
		placement.Summarize(list, view)
		placement.Summarize(list, view)
	}
}
