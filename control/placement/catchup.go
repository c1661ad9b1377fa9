package placement

import (
	"cmp"
	"slices"

	"ursula/control/membership"
)

// This file has the only definition of "caught up": the group could depend on the replica now. A
// poll of the members shows what each group has committed (View.Compare). A replica has caught up
// if it has all of that, at once or a moment later (View.Recheck). So a backlog is measured by the
// time that it takes, whatever the number and size of its entries. A slow member needs longer than
// that for every entry, so it only has to keep up (Pace).

// maxUnapplied is how many committed entries a replica that has caught up may have stored, but not
// applied. A follower may learn of a commit only with the next command, and elections and
// membership changes put entries between commands.
const maxUnapplied = 8

// reaches reports whether the replica follows a leader, and has the log up to a committed index.
func (l Log) reaches(committed uint64) bool {
	return !l.Leaderless && l.Last >= committed && l.Applied+maxUnapplied >= committed
}

// caughtUp reports whether the group could depend on the member's replica now.
func (g Group) caughtUp(id string) bool {
	return g.reported(id) && !slices.Contains(g.Trailing, id)
}

// reported reports whether the member's position in the log is known.
func (g Group) reported(id string) bool {
	_, known := g.Lag[id]
	return known
}

// compare sets Lag, Committed and Trailing from the logs of the group's replicas, by member.
func (g *Group) compare(logs map[string]Log) {
	g.Lag, g.Committed, g.Trailing = nil, 0, nil
	leader, answered := logs[g.Leader]
	if !g.LeaderReported || !answered {
		return
	}
	g.Lag = make(map[string]uint64, len(logs))
	for id, l := range logs {
		g.Committed = max(g.Committed, l.Applied) // the leadership may have moved
		// An empty log means that this replica has received nothing from the leader yet.
		if l.Last > 0 {
			g.Lag[id] = max(behind(l.Last, leader.Last), behind(l.Applied, leader.Applied))
		}
	}
	for id := range g.Lag {
		if (g.votes(id) || g.learns(id)) && !logs[id].reaches(g.Committed) {
			g.Trailing = append(g.Trailing, id)
		}
	}
	slices.SortFunc(g.Trailing, membership.CompareIDs)
}

// behind returns how far followerIndex trails leaderIndex, or 0 if it does not.
func behind(followerIndex, leaderIndex uint64) uint64 {
	return leaderIndex - min(followerIndex, leaderIndex)
}

// Compare returns the view with the log positions of a newer poll. A member without a report has
// not caught up. It also notes who has become unfit: the logs do not show that a member has begun
// to stop, or would refuse the next entry.
func (v View) Compare(reports map[string]Report) View {
	v.Members = slices.Clone(v.Members)
	for i, m := range v.Members {
		if m.Health.Dependable() {
			v.Members[i].Health.Unfit = cmp.Or(reports[m.ID].Health.Unfit, m.Health.Unfit)
		}
	}
	logs := logsByGroup(reports)
	v.Groups = slices.Clone(v.Groups)
	for i, g := range v.Groups {
		v.Groups[i].compare(logs[g.ID])
	}
	return v
}

// Trailing returns the members that trail in some group. Under load even healthy ones do, so ask
// them again.
func (v View) Trailing() (ids []string) {
	for _, g := range v.Groups {
		ids = append(ids, g.Trailing...)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Recheck returns the view in which those replicas have caught up that have reached Group.Committed
// since the poll. The caller limits how much later the reports are.
func (v View) Recheck(reports map[string]Report) View {
	logs := logsByGroup(reports)
	v.Groups = slices.Clone(v.Groups)
	for i, g := range v.Groups {
		v.Groups[i].Trailing = slices.DeleteFunc(slices.Clone(g.Trailing), func(id string) bool {
			l, answered := logs[g.ID][id]
			return answered && l.reaches(g.Committed)
		})
	}
	return v
}

// logsByGroup returns the reported logs by group and member.
func logsByGroup(reports map[string]Report) map[uint32]map[string]Log {
	logs := map[uint32]map[string]Log{}
	for id, r := range reports {
		if r.Health.Suspended && len(r.Led) == 0 { // however little it lags, it does not catch up
			continue
		}
		for _, l := range r.Logs {
			if logs[l.Group] == nil {
				logs[l.Group] = make(map[string]Log)
			}
			logs[l.Group][id] = l
		}
	}
	return logs
}
