package place

// evacuate plans transfers away from those who must not lead, or who are to give the group up.
func (p *planner) evacuate() {
	for _, g := range p.led() {
		from := p.member(g.Leader)
		if !from.mustNotLead() && (p.wants(g, from) || p.awaited(g)) {
			continue
		}
		to, ok := p.candidate(g, func(m Member) bool { return !m.avoided() })
		if !ok { // a failing object store must not prevent a drain
			to, ok = p.candidate(g, func(Member) bool { return true })
		}
		if ok {
			p.transfer(g, to, reason(from))
		}
	}
}

func reason(m Member) string {
	switch {
	case m.Unfit != "":
		return m.ID + " is unfit: " + m.Unfit
	case m.mustNotLead():
		return m.ID + " is " + string(m.State)
	}
	return m.ID + " gives the group up"
}

// candidate returns the member that leads least of the suitable ones that can lead the group at once.
func (p *planner) candidate(g Group, suitable func(Member) bool) (id string, ok bool) {
	for _, m := range p.Members {
		if p.canLead(g, m) && suitable(m) && (!ok || p.leads[m.ID] < p.leads[id]) {
			id, ok = m.ID, true
		}
	}
	return id, ok
}

// canLead says that the member can take the lead of the group now, and keep it.
func (p *planner) canLead(g Group, m Member) bool {
	return m.ID != g.Leader && m.mayLead() && g.votes(m.ID) && p.wants(g, m) && g.caughtUp(m.ID, p.limits.Lag)
}

// transfer plans a transfer unless the leader has given away enough for now. It
// counts either way, so that what can be done now and what cannot is divided alike.
func (p *planner) transfer(g Group, to, why string) {
	p.leads[g.Leader]--
	p.leads[to]++
	if p.transfers[g.Leader] < p.limits.Transfers {
		p.plan(g, Transfer, to, why)
	}
	p.transfers[g.Leader]++
}
