package rollout

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"ursula/control/admin"
	"ursula/core/base/backoff"
)

// Cluster is the cluster's admin API, reached through any node.
type Cluster interface {
	Status(ctx context.Context) (admin.Status, error)
	Drain(ctx context.Context, id string) (list uint64, err error)
	Undrain(ctx context.Context, id string) (list uint64, err error)
}

// Nodes controls individual nodes directly.
type Nodes interface {
	// Probe returns the node's own status. It returns ErrDown if the node is not running, and
	// ErrUnreached if its host is unreachable.
	Probe(ctx context.Context, n Node) (admin.Status, error)
	// Stop asks the process with the boot id n.Boot to exit. It never stops another process.
	Stop(ctx context.Context, n Node) error
	// Start runs the start command for the node, and returns when the command exits.
	Start(ctx context.Context, n Node, command string) error
}

// Executor executes plans.
type Executor struct {
	Cluster Cluster
	Nodes   Nodes
	// Save persists the plan. It is called after each step. It is also called before a process is
	// stopped, to store the boot id that identifies that process.
	Save     func(Plan) error
	Progress func(progress string)
	Timeout  time.Duration // time limit for each step
	Pause    time.Duration // time between polls
	// Turn is how far apart rollouts that run at the same time stop their nodes (see queue). It
	// must exceed the time from a check to the stop. It may be 0 if the caller excludes other
	// rollouts.
	Turn time.Duration
	// ClusterInsecure says that the nodes will start although their cluster ports have no
	// certificates. The executor cannot see the environment of their next start.
	ClusterInsecure bool
}

// StuckError reports a step that did not complete within Executor.Timeout, although its action was
// retried after each failure, or that cannot complete with this admin secret. The steps done so far
// are not undone, and the plan can be resumed.
type StuckError struct {
	Step  Step
	Index int
	Of    int
	Why   string
}

func (e *StuckError) Error() string {
	return fmt.Sprintf("rollout stopped before step %d of %d, %s node %s: %s", e.Index+1, e.Of, e.Step.Do, e.Step.Node, e.Why)
}

// Run executes the remaining steps of the plan. It returns a *StuckError if a step times out, the
// error of Save if that fails, or context.Cause(ctx) if ctx is canceled. It also fails if another
// command removes a step's node, or reverses the step's drain or undrain, and it stops no node that
// checkUpgrade refuses.
func (e *Executor) Run(ctx context.Context, p Plan) error {
	seen := sightings{}
	for i := p.Next(); i >= 0; i = p.Next() {
		if err := e.step(ctx, p, i, seen); err != nil {
			return err
		}
		p.Steps[i].Done = true
		if err := e.Save(p); err != nil {
			return err
		}
	}
	return nil
}

// sightings has, for each node, the newest version of the member list in which it was seen.
type sightings map[string]uint64

// removed records the members of a status, and reports whether it proves that a node was removed.
// The node's absence alone does not, because the status may be older than its joining.
func (seen sightings) removed(s admin.Status, id string) bool {
	for _, m := range s.Members {
		seen[m.ID] = max(seen[m.ID], s.MemberList)
	}
	return seen[id] != 0 && seen[id] < s.MemberList
}

// step checks step i repeatedly until it is complete, and performs the action that each check calls
// for. But it does not repeat a start command that has succeeded, even if the process is slow to
// come up.
func (e *Executor) step(ctx context.Context, p Plan, i int, seen sightings) error {
	ctx, cancel := context.WithTimeout(ctx, e.Timeout)
	defer cancel()
	step, started, why := p.Steps[i], false, ""
	var asked request
	stops := queue{turn: e.Turn, longest: e.Timeout / 2}
	waits := notices{say: e.Progress, step: step, next: time.Now().Add(noticeInterval)}
	for {
		v, s := e.check(ctx, p, i)
		if s.ClusterErr == nil && seen.removed(s.Cluster, step.Node) {
			return fmt.Errorf("rollout stopped: another command has removed node %s; the remaining nodes need a new plan", step.Node)
		}
		if err := e.checkUpgrade(s); err != nil && step.Do.precedesExit() {
			return fmt.Errorf("rollout stopped before it restarts node %s: %w", step.Node, err)
		}
		if v.Done {
			e.Progress(fmt.Sprintf("[%d/%d] %s node %s: %s", i+1, len(p.Steps), step.Do, step.Node, v.Why))
			return nil
		}
		if asked.reversed(v, s.Cluster, step.Node) {
			return fmt.Errorf("rollout stopped: another command has reversed the %s of node %s; another rollout may be running: "+
				"let it finish, then resume this one if it is still needed", asked.verb, step.Node)
		}
		denied := admin.Denied(s.ClusterErr) || admin.Denied(s.NodeErr)
		if denied {
			if err := e.deniedByAll(ctx, p, step); err != nil {
				return &StuckError{step, i, len(p.Steps), err.Error()}
			}
		}
		v = stops.admit(v, s.Cluster, step.Node)
		if ctx.Err() == nil {
			// After the deadline, v.Why would only report the timeout.
			why = v.Why + hintAtOthers(s.Cluster, step.Node)
		}
		if v.Act != "" && !(v.Act == Start && started) && !asked.pending(v, s.Cluster) {
			list, err := e.act(ctx, p, v.Act, step.Node)
			if admin.WrongSecret(err) {
				return &StuckError{step, i, len(p.Steps), err.Error()}
			}
			if err != nil && ctx.Err() == nil {
				why, denied = err.Error(), admin.Denied(err)
			}
			if err == nil && list != 0 {
				asked = request{v.Act, list}
			}
			started = started || v.Act == Start && err == nil
		}
		waits.tell(why, denied)
		if backoff.Sleep(ctx, e.Pause) != nil {
			return stuck(ctx, p, i, why)
		}
	}
}

// checkUpgrade returns an error if a node would not serve after a restart with this release.
func (e *Executor) checkUpgrade(s Observation) error {
	if err := s.Cluster.CheckFeatureVersion(); err != nil || e.ClusterInsecure {
		return err
	}
	return checkClusterPort(s.Node)
}

// deniedByAll returns a node's refusal if all nodes refuse the caller. Fewer may only be starting,
// and so may the only node of a plan after its first step.
func (e *Executor) deniedByAll(ctx context.Context, p Plan, step Step) (err error) {
	if len(p.Nodes) == 1 && step.Do != Verify {
		return nil
	}
	for _, n := range p.Nodes {
		if _, err = e.Nodes.Probe(ctx, n); !admin.Denied(err) {
			return nil
		}
	}
	return err
}

// noticeInterval is how long a step waits before it says why, and the least time between two
// reasons.
const noticeInterval = 5 * time.Second

// notices says why a step waits.
type notices struct {
	say  func(string)
	step Step
	next time.Time // no notice comes earlier, unless it is the first and urgent
	last string
}

func (n *notices) tell(why string, urgent bool) {
	if due := !time.Now().Before(n.next) || urgent && n.last == ""; due && why != n.last {
		n.say(fmt.Sprintf("waiting to %s node %s: %s", n.step.Do, n.step.Node, why))
		n.last, n.next = why, time.Now().Add(noticeInterval)
	}
}

func stuck(ctx context.Context, p Plan, i int, why string) error {
	if !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return context.Cause(ctx)
	}
	return &StuckError{p.Steps[i], i, len(p.Steps), why}
}

// Check evaluates step i of the plan without changing anything.
func (e *Executor) Check(ctx context.Context, p Plan, i int) Verdict {
	v, _ := e.check(ctx, p, i)
	return v
}

func (e *Executor) check(ctx context.Context, p Plan, i int) (Verdict, Observation) {
	var s Observation
	n := p.node(p.Steps[i].Node)
	s.Node, s.NodeErr = e.Nodes.Probe(ctx, *n)
	s.Cluster, s.ClusterErr = e.Cluster.Status(ctx) // last, so that a stop follows it closely
	return Evaluate(p.Steps[i].Do, *n, p.Command != "", s), s
}

// act performs an action. If that concerns the member list, it returns the version that records it.
func (e *Executor) act(ctx context.Context, p Plan, v Verb, id string) (list uint64, err error) {
	switch n := p.node(id); {
	case v == Drain:
		return e.Cluster.Drain(ctx, id)
	case v == Undrain:
		return e.Cluster.Undrain(ctx, id)
	case v == Start:
		return 0, e.Nodes.Start(ctx, *n, p.Command)
	case n.Boot == "": // recordBoot takes time, so the stop waits for the next check
		return 0, e.recordBoot(ctx, p, n)
	default:
		return 0, e.Nodes.Stop(ctx, *n)
	}
}

// recordBoot saves in the plan the boot id of the process to stop. Every process has a different
// boot id, and only the process with the saved id is ever stopped. So a plan that is resumed after
// the node's restart does not stop the node again.
func (e *Executor) recordBoot(ctx context.Context, p Plan, n *Node) error {
	s, err := e.Nodes.Probe(ctx, *n)
	if err != nil {
		return err
	}
	n.Boot = s.Boot
	return e.Save(p)
}

// Processes implements Nodes with the nodes' admin ports, and starts nodes with a shell command.
type Processes struct {
	Secret string // the cluster's admin secret
}

var _ Nodes = Processes{}

// Probe implements Nodes.
func (p Processes) Probe(ctx context.Context, n Node) (admin.Status, error) {
	c, err := admin.NewClient(p.Secret, n.Admin)
	if err != nil {
		return admin.Status{}, err
	}
	s, err := c.Status(ctx)
	switch op := new(net.OpError); {
	case errors.Is(err, syscall.ECONNREFUSED):
		return s, fmt.Errorf("node %s: %w: %w", n.ID, ErrDown, err)
	case errors.As(err, &op) && op.Op == "dial":
		return s, fmt.Errorf("node %s: %w: %w", n.ID, ErrUnreached, err)
	case err == nil && s.Node != n.ID:
		return s, fmt.Errorf("%s is node %s, not node %s", n.Admin, s.Node, n.ID)
	}
	return s, err
}

// Stop implements Nodes.
func (p Processes) Stop(ctx context.Context, n Node) error {
	c, err := admin.NewClient(p.Secret, n.Admin)
	if err != nil {
		return err
	}
	return c.Stop(ctx, n.Boot)
}

// Start implements Nodes. Node ids contain only letters, digits, _ and -, so they need no shell
// quoting.
func (Processes) Start(ctx context.Context, n Node, command string) error {
	line := strings.ReplaceAll(command, "{id}", n.ID)
	if out, err := exec.CommandContext(ctx, "sh", "-c", line).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %.500s", line, err, strings.TrimSpace(string(out)))
	}
	return nil
}
