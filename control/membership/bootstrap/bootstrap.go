package bootstrap

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"ursula/core/base/rpc"

	"ursula/control/membership"
	"ursula/control/placement"
)

// Directory is the data directory of this node.
type Directory interface {
	// Describe returns what the directory says of its node: id, data directory id,
	// cluster, number of groups, and whether it is empty.
	Describe() membership.Hello
	// Form stores the cluster that the directory belongs to. voters are the first of its
	// groups; none on a node that is added later.
	Form(cluster string, groups int, voters []string) error
}

// Members are the member list and the placement that this node has seen.
type Members interface {
	List() membership.List
	Learn(membership.List) error
	Placement() placement.Placement
	LearnPlacement(placement.Placement) error
	Founders() []membership.Founder
	SetFounders([]membership.Founder, placement.Placement) error
}

// Bootstrap is the start of one node.
type Bootstrap struct {
	Directory Directory
	Members   Members
	Peers     rpc.Caller        // whose peers answer with Answer and AnswerJoin
	Listed    []membership.Peer // the nodes of --peers
	Address   string            // where the others reach this node
	Traits    membership.Traits // of this node
	Groups    int               // of a new cluster
	Step      func(string)      // told what the start waits for
	Log       *slog.Logger
}

// A peer has answerTimeout for an answer. Nothing tells when another process starts, so
// peers are asked again after pause.
const (
	answerTimeout = 2 * time.Second
	pause         = 250 * time.Millisecond
)

// Run returns once the directory belongs to a cluster, or with the reason why it cannot.
func (b *Bootstrap) Run(ctx context.Context) error {
	for said := ""; ; {
		answers := b.ask(ctx)
		d := membership.Decide(b.hello(), answers)
		if d.Reason != "" && d.Reason != said {
			b.Log.Info("cluster: "+d.Reason, "decision", d.Do.String())
			b.Step(d.Reason)
			said = d.Reason
		}
		done, err := b.carryOut(ctx, d, answers)
		if done || err != nil {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (b *Bootstrap) carryOut(ctx context.Context, d membership.Decision, answers map[string]membership.Hello) (done bool, err error) {
	switch d.Do {
	case membership.Found:
		return true, b.begin(d)
	case membership.Proceed:
		return true, b.proceed(d, answers)
	case membership.Refuse:
		return false, errors.New(d.Reason)
	case membership.Join:
		if err := b.join(ctx); err != nil {
			b.Log.Info("cluster: cannot join yet", "error", err)
		}
	}
	return false, nil
}

// begin stores who begins the cluster, and then that it has begun.
func (b *Bootstrap) begin(d membership.Decision) error {
	var voters []string
	for _, f := range d.Founders {
		voters = append(voters, f.ID)
	}
	if err := b.Members.SetFounders(d.Founders, placement.Founded(d.Founders, d.Groups)); err != nil {
		return err
	}
	return b.Directory.Form(d.Cluster, d.Groups, voters)
}

// proceed stores what the others know of the cluster before the directory is part of it: else the
// node would not know which groups it is to have.
func (b *Bootstrap) proceed(d membership.Decision, answers map[string]membership.Hello) error {
	if b.Directory.Describe().Cluster == d.Cluster {
		return nil
	}
	for _, a := range answers {
		if err := b.learn(a); err != nil {
			return err
		}
	}
	return b.Directory.Form(d.Cluster, d.Groups, nil)
}

func (b *Bootstrap) learn(a membership.Hello) error {
	var errs []error
	if a.List != nil {
		errs = append(errs, b.Members.Learn(*a.List))
	}
	if a.Placement != nil {
		p, err := placement.Decode(a.Placement)
		if err == nil {
			err = b.Members.LearnPlacement(p)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// hello is what this node says of itself.
func (b *Bootstrap) hello() membership.Hello {
	h := b.Directory.Describe()
	h.Address, h.Peers, h.Founders, h.Traits = b.Address, b.Listed, b.Members.Founders(), b.Traits
	if h.Groups == 0 {
		h.Groups = b.Groups
	}
	if l := b.Members.List(); l.Version > 0 {
		h.List = &l
	}
	if p := b.Members.Placement(); p.Version > 0 {
		encoded, err := p.Encode()
		if err != nil {
			b.Log.Error("cluster: placement", "error", err) // it has been decoded
		}
		h.Placement, h.Known = encoded, p.Version
	}
	return h
}
