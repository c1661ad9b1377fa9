package agent

import (
	"maps"
	"slices"
	"strings"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/placement"
)

// changeMembers returns the next step that adds, replaces or removes a member, or nil if none can
// be made now. Any change requires a leader in every group. Replacements and removals happen one at
// a time.
//
// Only one agent makes these changes (see managesMembers). For a short time, two agents may both
// believe that they have this job. That is safe, because the cluster rejects a conflicting change
// of the member list.
func changeMembers(v View) *Step {
	if s := nextMemberStep(v); s != nil && s.Do != Wait {
		return s
	}
	return nil
}

// awaitSettled keeps the agent from going idle while the cluster has not reached the desired state.
// It returns a Wait step if a membership change is blocked, the cluster is unhealthy, or a node is
// absent or lacks the desired binary.
func awaitSettled(v View) *Step {
	if s := nextMemberStep(v); s != nil {
		return s
	}
	if ok, why := admin.Healthy(v.Status); !ok {
		topic, _, _ := strings.Cut(why, ": ") // the details change, such as the duration of a stall
		return &Step{Do: Wait, Why: why, Topic: topic}
	}
	if absent := v.absent(); len(absent) > 0 {
		return wait("%s", admin.Absence(absent[0]))
	}
	if id := v.missingProgram(); id != "" && v.Installed.Program != v.Wanted.Program.SHA256 {
		return wait("node %s does not have the program yet that is wanted", id)
	}
	return nil
}

// nextMemberStep returns the first membership change that can be made now. If all needed changes
// are blocked, it returns the Wait step of one of them, and prefers a step that raises an alarm. It
// returns nil if no change is needed, or if this agent is not the one that manages the members.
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

// absent returns the nodes that should be members and are not. Status.Absent can lag behind
// cluster.json.
func (v View) absent() []string { return v.Status.NonMembers(v.Wanted.staying()) }

// names returns the sorted ids of all nodes that are in cluster.json or in the member list.
func (v View) names() []string {
	names := slices.Collect(maps.Keys(v.Wanted.Nodes))
	for _, m := range v.Status.Members {
		names = append(names, m.ID)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// memberStep returns the membership change that a node needs, a Wait step if that change is
// blocked, or nil.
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

// leaving returns a Remove step if the member should leave the cluster, and nil otherwise. A member
// should leave in two cases:
//   - cluster.json marks it as leaving;
//   - cluster.json does not list it, and it is unreachable.
//
// A reachable member that cluster.json does not list is not removed. That member's agent raises an
// alarm instead.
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

// missing returns the step that makes a node a member, if the member list lacks the data directory
// that the node's agent reports. It returns nil if there is nothing to do.
//
// If the list does not have the node's id, the step adds the node. If the list has that id with
// another data directory, the node has a new disk. The step then replaces the old member, but only
// once the old member is unreachable.
func (v View) missing(id string) *Step {
	machine := v.Machines[id]
	m, member := v.Status.Member(id)
	switch {
	case machine.Disk == "" || v.Wanted.Nodes[id].Leaving:
		// The node's agent has published no report, or the node is leaving.
		return nil
	case v.foreign(machine):
		// The node can join only after its agent has set aside another cluster's data.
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

// blocker returns the reason why a membership change must wait, or "" if it need not. Every change
// waits while some group has no leader. A removal or replacement also waits while another member is
// joining or leaving. A member that is needed stays until its successor has come.
//
// An addition does not wait for other members. Several nodes can safely join at once, because
// placement.Moves makes them voters one at a time.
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
	if absent := v.absent(); s.Do == Remove && len(absent) > 0 && v.needed(s.Peer) {
		return "too few voters would remain; " + admin.Absence(absent[0])
	}
	return ""
}

// needed reports whether a member works, and the quorum of the others would depend on a single disk
// without it.
func (v View) needed(id string) bool {
	broken := func(m placement.MemberStatus) bool { return !m.Reachable || !m.Health.Dependable() }
	working := slices.DeleteFunc(slices.Clone(v.Status.Members), broken)
	m, _ := v.Status.Member(id)
	return !broken(m) && m.Votes > 0 && len(working) <= placement.TolerantVoters
}
