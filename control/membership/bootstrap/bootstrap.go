// Package bootstrap determines, before a node serves, which cluster its data directory belongs to:
// its previous one, that of its peers, or a new one that it creates with them. It also holds the
// node back while some member may not support feature.Oldest.
//
// The rules are pure (membership.Decide and membership.DecideUpgrade). This package queries the
// peers, executes the decision, and answers the peers' queries. A decision is persisted before it
// is acted on, so a crash at any moment leads to the same cluster.
//
// The package knows neither the transport nor the layout of a data directory.
package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/ask"
	"ursula/core/base/backoff"
	"ursula/core/base/rpc"
)

// Directory is the data directory of this node.
type Directory interface {
	// Describe returns the node id, data directory id, cluster and number of groups, whether the
	// directory is empty, and its phase of the upgrade.
	Describe() membership.Hello
	// Form persists the cluster that the directory belongs to. voters are the initial members; nil
	// on a node that joins later.
	Form(cluster string, groups int, voters []string) error
	// RecordFeatureVersion durably makes programs that do not support the version refuse the
	// directory.
	RecordFeatureVersion(version uint64) error
}

// Members are the member list and the placement that this node has seen.
type Members interface {
	List() membership.List
	Learn(membership.List) error
	Placement() placement.Placement
	LearnPlacement(placement.Placement) error
	InitialMembers() []membership.InitialMember
	SetInitialMembers([]membership.InitialMember, placement.Placement) error
}

// Bootstrap finds or creates the cluster of a starting node.
type Bootstrap struct {
	Directory Directory
	Members   Members
	Peers     rpc.Caller        // calls peers, which respond with Answer and AnswerJoin
	Listed    []membership.Peer // the nodes of --peers
	Address   string            // where the others reach this node
	Traits    membership.Traits // this node's traits
	Groups    int               // number of groups in a new cluster
	Step      func(string)      // called with what the start is waiting for
	Log       *slog.Logger

	// CheckStore returns an error if a cluster is known to have claimed the object store. Optional.
	CheckStore func(context.Context) error

	reported string // the last reason that Step got
}

// A peer has answerTimeout to answer. Peers are polled again after pause, because nothing signals
// that one has started.
const (
	answerTimeout = 2 * time.Second
	pause         = 250 * time.Millisecond
)

// silenceTimeout is how long a start waits for silent peers before it accepts a provisional
// refusal.
const silenceTimeout = time.Minute

// Run returns once the node may open its groups, or with the reason why it cannot.
func (b *Bootstrap) Run(ctx context.Context) error {
	if err := b.findCluster(ctx); err != nil {
		return err
	}
	return b.awaitUpgrade(ctx)
}

// report announces a decision, unless the last one had the same reason.
func (b *Bootstrap) report(d membership.Decision) {
	if d.Reason != "" && d.Reason != b.reported {
		b.Log.Info("cluster: "+d.Reason, "decision", d.Do.String())
		b.Step(d.Reason)
		b.reported = d.Reason
	}
}

// findCluster returns once the directory belongs to a cluster.
func (b *Bootstrap) findCluster(ctx context.Context) error {
	for began := time.Now(); ; {
		d, answers, err := b.decide(ctx)
		if err != nil {
			return err
		}
		if d.Provisional && time.Since(began) < silenceTimeout {
			d.Do, d.Reason = membership.Wait, "waiting for silent peers, because the others say: "+d.Reason
		}
		b.report(d)
		done, err := b.execute(ctx, d, answers)
		if done || err != nil {
			return err
		}
		if err := backoff.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// decide queries the peers. It keeps empty nodes from bootstrapping a cluster on another cluster's
// object store, so that their directories can still be used for a restore.
func (b *Bootstrap) decide(ctx context.Context) (membership.Decision, map[string]membership.Hello, error) {
	for used := error(nil); ; {
		self, answers := b.hello(), b.askListed(ctx)
		d := membership.Decide(self, answers)
		if b.CheckStore == nil || d.Do != membership.Bootstrap || !self.Empty || anyInCluster(answers) {
			return d, answers, nil
		}
		if used != nil {
			// The others need this node's answers to reach the same conclusion.
			_ = backoff.Sleep(ctx, answerTimeout)
			return d, answers, used
		}
		// If the store is claimed, ask again: only answers from after the check prove that the
		// peers have not just claimed it.
		if used = b.CheckStore(ctx); used == nil {
			return d, answers, nil
		}
	}
}

func anyInCluster(answers map[string]membership.Hello) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(answers)), func(h membership.Hello) bool { return h.Cluster != "" })
}

func (b *Bootstrap) execute(ctx context.Context, d membership.Decision, answers map[string]membership.Hello) (done bool, err error) {
	switch d.Do {
	case membership.Bootstrap:
		return true, b.create(d)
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

// create persists the initial members first, and then the cluster's id.
func (b *Bootstrap) create(d membership.Decision) error {
	var voters []string
	for _, f := range d.InitialMembers {
		voters = append(voters, f.ID)
	}
	if err := b.Directory.RecordFeatureVersion(membership.InitialFeatureVersion(d.InitialMembers)); err != nil {
		return err
	}
	if err := b.Members.SetInitialMembers(d.InitialMembers, placement.Initial(d.InitialMembers, d.Groups)); err != nil {
		return err
	}
	return b.Directory.Form(d.Cluster, d.Groups, voters)
}

// proceed persists the peers' member list and placement before the cluster's id. Otherwise the node
// would not know its groups.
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
		if err := b.Directory.RecordFeatureVersion(a.List.Decided); err != nil {
			return err
		}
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

func (b *Bootstrap) hello() membership.Hello {
	h := b.Directory.Describe()
	h.Address, h.Peers, h.InitialMembers, h.Traits = b.Address, b.Listed, b.Members.InitialMembers(), b.Traits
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

// askListed returns the answers of the listed peers, unless the directory has a cluster already.
func (b *Bootstrap) askListed(ctx context.Context) map[string]membership.Hello {
	self := b.Directory.Describe()
	if self.Cluster != "" {
		return nil
	}
	return b.ask(ctx, b.others(self.Node))
}

// ask says hello to peers, all at once, and returns the answers.
func (b *Bootstrap) ask(ctx context.Context, peers []string) map[string]membership.Hello {
	return ask.All(ctx, answerTimeout, peers, func(ctx context.Context, peer string) (membership.Hello, error) {
		answer, err := b.hello().Exchange(ctx, b.Peers, peer, rpc.Hello)
		if err != nil {
			b.Log.Debug("cluster: no answer to hello", "peer", peer, "error", err)
		}
		return answer, err
	})
}

func (b *Bootstrap) others(self string) (ids []string) {
	for _, p := range b.Listed {
		if p.ID != self {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// join asks the peers in turn to record this data directory in the member list.
func (b *Bootstrap) join(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	var errs []error
	for _, peer := range b.others(b.Directory.Describe().Node) {
		answer, err := b.hello().Exchange(ctx, b.Peers, peer, rpc.Join)
		if err == nil && answer.List != nil {
			return b.learn(answer)
		}
		errs = append(errs, err)
	}
	return fmt.Errorf("no member accepted the request: %w", errors.Join(errs...))
}

// Answer answers a peer's hello with that of this node.
func (b *Bootstrap) Answer(hello []byte) ([]byte, error) {
	from, err := membership.DecodeHello(hello)
	if err != nil {
		return nil, err
	}
	answer := b.hello()
	if answer.Known == from.Known {
		answer.Placement = nil
	}
	return answer.Encode()
}

// Update changes the member list of the cluster.
type Update func(ctx context.Context, change func(membership.List) (membership.List, error)) error

// AnswerJoin records a node's data directory id in the member list. The node must have been added
// before.
func (b *Bootstrap) AnswerJoin(ctx context.Context, hello []byte, update Update) ([]byte, error) {
	joining, err := membership.DecodeHello(hello)
	if err != nil {
		return nil, err
	}
	err = update(ctx, func(l membership.List) (membership.List, error) {
		return l.Join(membership.Peer{ID: joining.Node, Address: joining.Address}, joining.Disk, joining.Traits)
	})
	if err != nil {
		return nil, err
	}
	return b.hello().Encode()
}
