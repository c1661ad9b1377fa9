package rollout

import (
	"errors"
	"fmt"

	"ursula/control/admin"
	"ursula/control/membership"
)

// Observation is the observed state from which a step is evaluated.
type Observation struct {
	Cluster    admin.Status // status as reported by any member
	ClusterErr error
	Node       admin.Status // status as reported by the step's node
	NodeErr    error        // ErrDown if the node is not running
}

// down reports whether the node's process has exited. That is clear if nothing listens on its admin
// port.
//
// In a container, the host disappears together with the process. So an unreachable host also counts
// as down, provided that the process was asked to stop (n.Boot is set) and the other members cannot
// reach the node either. Without these two conditions, a wrong host name or a local network fault
// would look like an exit.
func (s Observation) down(n Node) bool {
	if errors.Is(s.NodeErr, ErrDown) {
		return true
	}
	m, ok := s.Cluster.Member(n.ID)
	return errors.Is(s.NodeErr, ErrUnreached) && n.Boot != "" && s.ClusterErr == nil && ok && !m.Reachable
}

// ErrDown means that nothing listens on a node's admin port. A process that listens but does not
// answer in time is not down.
var ErrDown = errors.New("no process listens")

// ErrUnreached means that a node's host could not be resolved or reached from this machine.
var ErrUnreached = errors.New("it cannot be reached from here")

// Verdict is the result of evaluating a step. If the step is not done, Act is the action to take,
// or empty to wait.
type Verdict struct {
	Done bool
	Act  Verb
	Why  string
}

// Evaluate returns the verdict for step v of node n. hasCommand is true if the plan has a command
// that starts nodes.
func Evaluate(v Verb, n Node, hasCommand bool, s Observation) Verdict {
	switch v {
	case Drain, Undrain:
		if s.ClusterErr != nil {
			return Verdict{Why: s.ClusterErr.Error()}
		}
	case CatchUp:
		if s.NodeErr != nil {
			return Verdict{Why: s.NodeErr.Error()}
		}
	}
	switch v {
	case Verify:
		return verified(s, n)
	case Drain:
		return drained(s, n)
	case Stop:
		return stopped(s, n)
	case Start:
		return started(s, n, hasCommand)
	case CatchUp: // use the node's own status: other members may still report its previous process
		ok, why := admin.Restarted(n.ID)(s.Node)
		return Verdict{Done: ok, Why: why}
	default:
		return reachedState(s, n, membership.Active, Undrain)
	}
}

func verified(s Observation, n Node) Verdict {
	if s.ClusterErr != nil {
		return Verdict{Why: s.ClusterErr.Error()}
	}
	ok, why := admin.MayRestart(n.ID)(s.Cluster)
	return Verdict{Done: ok, Why: why}
}

// drained is done at once for the only member, which has nobody to hand its groups to.
func drained(s Observation, n Node) Verdict {
	if members := s.Cluster.Members; len(members) == 1 && members[0].ID == n.ID {
		return Verdict{Done: true, Why: fmt.Sprintf("node %s is the only member", n.ID)}
	}
	return reachedState(s, n, membership.Draining, Drain)
}

func reachedState(s Observation, n Node, to membership.State, by Verb) Verdict {
	m, ok := s.Cluster.Member(n.ID)
	switch {
	case !ok:
		return Verdict{Why: fmt.Sprintf("node %s is not a member any more", n.ID)}
	case m.State != to:
		return Verdict{Act: by, Why: fmt.Sprintf("node %s is %s", n.ID, m.State)}
	case to == membership.Draining && m.Leads > 0:
		return Verdict{Why: fmt.Sprintf("node %s leads %d groups", n.ID, m.Leads)}
	}
	return Verdict{Done: true, Why: fmt.Sprintf("node %s is %s", n.ID, m.State)}
}

func stopped(s Observation, n Node) Verdict {
	switch {
	case s.down(n):
		return Verdict{Done: true, Why: fmt.Sprintf("node %s has ended", n.ID)}
	case s.NodeErr != nil:
		return Verdict{Why: s.NodeErr.Error()}
	case n.Boot != "" && s.Node.Boot != n.Boot:
		return Verdict{Done: true, Why: fmt.Sprintf("node %s has another process", n.ID)}
	}
	for _, v := range []Verdict{verified(s, n), drained(s, n)} {
		if !v.Done {
			return v // an earlier step no longer holds, for example after an interruption
		}
	}
	return Verdict{Act: Stop, Why: fmt.Sprintf("node %s runs", n.ID)}
}

func started(s Observation, n Node, hasCommand bool) Verdict {
	switch {
	case s.down(n) && hasCommand:
		return Verdict{Act: Start, Why: fmt.Sprintf("node %s is down", n.ID)}
	case s.down(n):
		return Verdict{Why: fmt.Sprintf("node %s is down: it is to be started by its supervisor, or by hand", n.ID)}
	case s.NodeErr != nil:
		return Verdict{Why: s.NodeErr.Error()}
	case s.Node.Boot == n.Boot:
		// The old process never exited: the Stop step only found it unreachable.
		return stopped(s, n)
	}
	return Verdict{Done: true, Why: fmt.Sprintf("node %s runs %s", n.ID, s.Node.Version)}
}
