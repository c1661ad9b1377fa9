package agent

import (
	"maps"
	"slices"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/placement"
)

// changeMembers adds members, and replaces and removes them one at a time, while every group has a leader. One agent
// does it; should two believe that they are to, the member list refuses what is too much.
func changeMembers(v View) *Step {
	if s := nextMemberStep(v); s != nil && s.Do != Wait {
		return s
	}
	return nil
}

// awaitSettled says what the members wait for.
func awaitSettled(v View) *Step {
	if s := nextMemberStep(v); s != nil {
		return s
	}
	if ok, why := admin.Healthy(v.Status); !ok {
		return wait("%s", why)
	}
	if id := v.missingProgram(); id != "" && v.Installed.Program != v.Wanted.Program.SHA256 {
		return wait("node %s does not have the program yet that is wanted", id)
	}
	return nil
}

// nextMemberStep prefers a node for which something can be done to those that wait.
func nextMemberStep(v View) (waiting *Step) {
	if v.Process != Serving || !v.managesMembers() {
		return nil
	}
	for _, id := range v.names() {
		s := v.memberStep(id)
		switch {
		case s == nil:
		case s.Do != Wait:
			return s
		case waiting == nil || s.Alarm && !waiting.Alarm:
			waiting = s
		}
	}
	return waiting
}

// names lists the nodes that are wanted, and the members that are not.
func (v View) names() []string {
	names := slices.Collect(maps.Keys(v.Wanted.Nodes))
	for _, m := range v.Status.Members {
		names = append(names, m.ID)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// memberStep says what is to happen to a node.
func (v View) memberStep(id string) *Step {
	s := v.leaving(id)
	if s == nil {
		s = v.missing(id)
	}
	if s == nil || s.Do == Wait {
		return s
	}
	if why := v.blocker(s); why != "" {
		return wait("to %s node %s: %s", s.Do, id, why)
	}
	return s
}

// leaving looks for a member that is not wanted any more. One that cluster.json does not name at all
// stays while it answers: its own agent raises the alarm.
func (v View) leaving(id string) *Step {
	node, named := v.Wanted.Nodes[id]
	m, there := v.Status.Member(id)
	switch {
	case !there || m.State == membership.Leaving:
		return nil
	case node.Leaving:
		return &Step{Do: Remove, Peer: id, Why: "cluster.json has it leave"}
	case !named && !m.Reachable:
		return &Step{Do: Remove, Peer: id, Why: "cluster.json does not name it, and it does not answer"}
	}
	return nil
}

// missing compares a machine that has come with the member of its name.
func (v View) missing(id string) *Step {
	machine := v.Machines[id]
	m, member := v.Status.Member(id)
	switch {
	case machine.Disk == "" || v.Wanted.Nodes[id].Leaving: // none has come, or it goes
		return nil
	case v.foreign(machine): // it comes when its agent has set that directory aside
		return nil
	case !member:
		return &Step{Do: Add, Peer: id, Why: "it has come, and is no member"}
	case m.Disk == "" || m.Disk == machine.Disk || m.Replaced:
		return nil
	case m.Reachable:
		return alarm("two machines call themselves node %s: the member answers, and another data directory has come", id)
	case v.Lease.Holder == id && !v.Expired:
		return wait("node %s restarts", id)
	}
	return &Step{Do: Replace, Peer: id, Why: "another data directory has come, and the member does not answer"}
}

// blocker says why the members cannot change now. Nodes that are added need not wait for each
// other: the cluster makes them voters one after the other.
func (v View) blocker(s *Step) string {
	if leaderless := slices.ContainsFunc(v.Status.Groups, func(g placement.GroupStatus) bool { return g.Leader == "" }); leaderless {
		_, why := admin.Healthy(v.Status)
		return "there is no quorum: " + why
	}
	for _, m := range v.Status.Members {
		if s.Do != Add && m.ID != s.Peer && (m.State == membership.Joining || m.State == membership.Leaving) {
			return "node " + m.ID + " is " + string(m.State)
		}
	}
	return ""
}
