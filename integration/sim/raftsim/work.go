package raftsim

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

const (
	streamName  = "v1/a"
	stepTimeout = 3 * time.Second
	pollEvery   = 100 * time.Millisecond
)

// A step is one action of a node. Faults may fail it, so its error is no finding.
type step func(*node, context.Context) error

// A task is a step that every node repeats.
type task struct {
	name    string
	pause   time.Duration // the longest between two steps
	leading bool          // run only while the node believes that it leads
	do      step
}

// optionalTasks returns what the layers above the engine do with it, besides appending.
func optionalTasks() []task {
	return []task{
		{"backlog", 10 * time.Second, true, (*node).appendMany},
		{"change of members", 500 * time.Millisecond, true, (*node).changeMembers},
		{"transfer", 2 * time.Second, true, (*node).transfer},
		{"read", time.Second, false, (*node).read},
		{"snapshot", time.Second, false, (*node).snapshot},
		{"copy of old records", 3 * time.Second, false, (*node).moveForward},
		{"campaign", 10 * time.Second, false, (*node).campaign},
		{"suspension", 20 * time.Second, false, (*node).suspend},
	}
}

func (g *Group) chooseTasks() []task {
	var kinds []string
	for _, t := range optionalTasks() {
		kinds = append(kinds, t.name)
	}
	kinds = g.options.Choose(kinds)
	writer := task{"append", pick[time.Duration](g, 300, 1000, 3000) * time.Millisecond, true, (*node).append}
	chosen := []task{writer, writer}
	for _, t := range optionalTasks() {
		t.pause *= pick[time.Duration](g, 1, 3, 10)
		if slices.Contains(kinds, t.name) {
			chosen = append(chosen, t)
		}
	}
	return chosen
}

// Work lets the nodes do their tasks until stop is called, which waits for the steps that are under
// way.
func (g *Group) Work() (stop func()) {
	g.working.Store(true)
	return func() {
		g.working.Store(false)
		for g.busy.Load() > 0 {
			time.Sleep(pollEvery)
		}
	}
}

// repeat returns when ctx ends.
func (n *node) repeat(ctx context.Context, t task) {
	g := n.group
	for g.pause(ctx, t.pause) == nil {
		g.busy.Add(1)
		if g.working.Load() && (!t.leading || n.engine.Leads()) {
			if err := n.attempt(ctx, t.do); err == nil {
				g.options.Recorder.Count("task/"+t.name, 1)
			}
		}
		g.busy.Add(-1)
	}
}

func (n *node) attempt(ctx context.Context, do step) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return do(n, ctx)
}

func (n *node) append(ctx context.Context) error {
	l := &n.group.ledger
	record, floor := l.newRecord(), l.end()
	r, err := n.engine.Propose(ctx, &stream.Command{Op: stream.OpAppend, Name: streamName, ContentType: stream.DefaultContentType, Data: []byte(record), Now: 1})
	switch {
	case !n.Alive():
		return group.ErrUnknownOutcome
	case err == nil:
		n.report(errors.Join(r.Err, l.acknowledge(record, floor, r.Next.Position)))
	case errors.Is(err, group.ErrNoLeader) && !errors.Is(err, group.ErrUnknownOutcome):
		l.refuse(record)
	}
	return err
}

// appendMany writes more entries than Raft sends in one request.
func (n *node) appendMany(ctx context.Context) error {
	for range 80 {
		if err := n.append(ctx); err != nil {
			return err
		}
	}
	return nil
}

// read checks that a linearizable read, on the leader or a follower, sees what was acknowledged or
// read before.
func (n *node) read(ctx context.Context) error {
	floor := n.group.ledger.end()
	if err := n.catchUp(ctx); err != nil {
		return err
	}
	var info stream.Info
	// A missing stream counts as empty.
	n.engine.Replica().View(func(m *stream.Machine) { info, _ = m.Stat(streamName, 1) })
	if n.Alive() {
		n.report(n.group.ledger.read(floor, info.Tail))
	}
	return nil
}

func (n *node) catchUp(ctx context.Context) error {
	id, _ := n.engine.Leader()
	if id == n.ID {
		return n.engine.Confirm(ctx)
	}
	term := n.engine.CurrentTerm()
	leader := n.reach(ctx, id)
	if leader == nil || !n.engine.Votes() {
		return group.ErrNoLeader
	}
	p, err := leader.engine.ReadIndex(ctx, n.ID, term)
	if err != nil || leader.reach(ctx, n.ID) == nil {
		return group.ErrNoLeader
	}
	n.engine.Advance(id, p)
	return n.engine.WaitApplied(ctx, p.ReadIndex)
}

var errNoChange = errors.New("the members cannot change now")

func (n *node) changeMembers(ctx context.Context) error {
	v, id := n.engine.View(), pick(n.group, n.group.ids...)
	switch {
	case !v.Settled:
	case slices.Contains(v.Learners, id), len(v.Voters) > minVoters && slices.Contains(v.Voters, id) && id != n.ID:
		n.Logger.Info("removing", "node", id, "voters", v.Voters, "learners", v.Learners)
		err := n.engine.Remove(ctx, id)
		if err != nil && strings.Contains(err.Error(), "configuration changed") && n.engine.CurrentTerm() == v.Term {
			n.report(err) // nobody else changes it in this term
		}
		return err
	case len(v.Learners) > 0:
		n.Logger.Info("promoting", "node", v.Learners[0], "voters", v.Voters)
		return n.engine.Promote(ctx, v.Learners[0], func(ctx context.Context) error {
			if learner := n.reach(ctx, v.Learners[0]); learner != nil {
				return learner.engine.Ready()
			}
			return errNoChange
		})
	case !slices.Contains(v.Voters, id):
		n.Logger.Info("adding", "node", id, "voters", v.Voters)
		return n.engine.AddLearner(ctx, id)
	}
	return errNoChange
}

func (n *node) transfer(ctx context.Context) error {
	to := pick(n.group, n.engine.Voters()...)
	n.Logger.Info("transferring", "to", to)
	return n.engine.Transfer(ctx, to)
}

func (n *node) snapshot(ctx context.Context) error {
	return pick(n.group, n.engine.Compact, n.engine.Compact, n.engine.Compact, n.engine.Shrink)(ctx)
}

// moveForward lets the journal delete all segments but the newest.
func (n *node) moveForward(context.Context) error {
	_, err := n.log.MoveForward(n.log.Head())
	return err
}

func (n *node) campaign(context.Context) error {
	if !n.engine.Votes() {
		return errors.New("the node has no vote")
	}
	n.Logger.Info("campaigning")
	n.engine.Campaign()
	return nil
}

func (n *node) suspend(ctx context.Context) error {
	n.Logger.Info("suspending")
	n.engine.Suspend()
	defer n.engine.Resume()
	return n.group.pause(ctx, stepTimeout)
}
