package place

import "ursula/control/placement"

// ForPlacement returns what the next placement is planned from. Each group is to be on so many
// replicas; shared says that all members keep their cold objects in one store.
func (v View) ForPlacement(replicas int, shared bool) placement.View {
	p := placement.View{Replicas: replicas, Shared: shared, Splitting: v.Splitting}
	for _, m := range v.Members {
		p.Nodes = append(p.Nodes, placement.Node{
			ID: m.ID, Zone: m.Zone, State: m.State, Ready: m.Reachable, Full: m.Unfit != "", Gone: m.Gone,
		})
	}
	for _, g := range v.Groups {
		told := placement.Group{ID: g.ID, Slots: g.Slots}
		if g.Answers {
			told = placement.Group{
				ID: g.ID, Settled: g.Settled, Voters: g.Voters, Slots: g.Slots,
				Bytes: g.Load.Bytes, Streams: g.Load.Streams, Appends: g.Load.Appends,
			}
		}
		p.Groups = append(p.Groups, told)
	}
	return p
}

// ForPlacement returns what View's method does, and the placement, as far as a status tells.
func (s Status) ForPlacement() (placement.View, placement.Placement) {
	v := placement.View{Replicas: s.PerGroup, Shared: s.PerGroup > 0}
	now := placement.Placement{Version: s.Placement}
	answers := map[string]bool{}
	for _, m := range s.Members {
		v.Nodes = append(v.Nodes, placement.Node{ID: m.ID, Zone: m.Zone, State: m.State, Ready: m.Reachable, Full: m.Unfit != "", Gone: m.Gone})
		answers[m.ID] = m.Reachable
	}
	for _, g := range s.Groups {
		told := placement.Group{ID: g.ID, Slots: g.Slots}
		if answers[g.Leader] {
			told = placement.Group{
				ID: g.ID, Settled: g.Settled, Voters: g.Voters, Slots: g.Slots, Bytes: g.Bytes, Streams: g.Streams, Appends: g.Appends,
			}
		}
		v.Groups = append(v.Groups, told)
		if g.Nodes != nil {
			now.Groups = append(now.Groups, g.Nodes)
		}
	}
	return v, now
}
