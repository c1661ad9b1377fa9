package sim

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"sync"
	"time"

	"ursula/control/admin"
)

// This file has the operator's procedures that change the members, their leaderships, and the
// edges.

const (
	// growthPrefix begins the names of the modes in which a standalone node grows into a cluster,
	// as features and as statistics.
	growthPrefix = "mode/growth with "
	growthShare  = 24 // share of each growth mode
)

func growthStores() []string { return []string{"a directory", "S3", "local objects"} }

// growthOf returns the mix's mode of growth, or "".
func growthOf(m Mix) (store string) {
	for _, store := range growthStores() {
		if m.Has(growthPrefix+store, growthShare) {
			return store
		}
	}
	return ""
}

// fitGrowth gives a plan with a mode of growth a standalone node with that store.
func fitGrowth(p Plan) Plan {
	store := growthOf(p.Mix)
	if store == "" {
		return p
	}
	p.Grows, p.Nodes, p.Edges, p.FeatureVersion, p.Config.Cluster.Replicas = true, 1, 0, 0, 3
	p.Config.Cold.Store.URL = map[string]string{"a directory": directoryOf("n1"), "S3": StoreURL}[store]
	return p
}

// grow is "From one node to three", with a backup before it.
func (o *operator) grow() error {
	first, second := o.Nodes()[0], o.Nodes()[1]
	if store := first.Config.Cold.Store; store.URL != "" {
		if err := o.keepBackup(firstBackup); err != nil {
			return err
		}
		if !store.Shared() {
			o.backups[firstBackup].holder = first
		}
		o.load.burst()
		time.Sleep(between(o.random, time.Second, 20*time.Second))
	}
	release := first.Reserve()
	first.Stop()
	first.SetPeers(first)
	first.Start()
	release()
	added := []*Server{second, o.newNode()}
	for _, s := range added {
		if o.store == "" && o.random.IntN(2) == 0 {
			useStore(s, directoryOf(s.ID))
		}
		s.SetPeers(first, s)
		s.Start()
	}
	for _, s := range added {
		if err := o.AddMember(s); err != nil {
			return err
		}
		o.load.admit(s)
	}
	o.listMembers()
	if o.random.IntN(2) == 0 { // it deletes at once what the members would delete within hours
		return o.scrub()
	}
	return nil
}

// newNode returns a stopped node with the settings of the members.
func (o *operator) newNode() *Server {
	s := o.AddNode()
	useStore(s, o.store)
	s.Config.Cluster.Replicas = o.replicas
	return s
}

// listMembers gives all servers the present members as their peers, for their next start.
func (o *operator) listMembers() {
	for _, s := range o.Servers() {
		s.SetPeers(o.Nodes()...)
	}
}

// hasRoom reports whether another node may join.
func (o *operator) hasRoom() bool { return o.store != "" || len(o.Nodes()) < 5 }

func (o *operator) join() error {
	member, s := pick(o.random, o.Nodes()...), o.newNode()
	if s.SetPeers(member, s); o.random.IntN(2) == 0 {
		s.Start()
	}
	if err := o.AddMember(s); err != nil {
		return err
	}
	o.listMembers()
	o.load.admit(s)
	return nil
}

// victim returns a node whose disk may be lost. Even an impatient operator waits until no group
// depends on one disk.
func (o *operator) victim() (*Server, error) {
	return pick(o.random, slices.DeleteFunc(o.Nodes(), o.holdsBackup)...), o.Await(admin.AllVoters)
}

// expel returns an action that lets a node depart which runs, or one that is lost.
func (o *operator) expel(depart func(*Server) error) func() error {
	return func() error {
		s, err := o.victim()
		if err != nil {
			return err
		}
		defer s.Reserve()()
		if o.random.IntN(2) == 0 {
			s.Wipe()
		}
		if err := depart(s); err != nil {
			return err
		}
		o.retire(s)
		return nil
	}
}

// retire ends a server that is no longer needed. The caller has reserved it.
func (o *operator) retire(s *Server) {
	o.load.dismiss(s)
	o.Remove(s)
	o.listMembers()
}

// replaceNode starts a new node, and puts it in the place of a member.
func (o *operator) replaceNode(old *Server) error {
	member, s := pick(o.random, withoutSick(o.others(old))...), o.newNode()
	s.SetPeers(member, s)
	s.Start()
	if err := o.ReplaceNode(old, s); err != nil {
		return err
	}
	o.load.admit(s)
	return nil
}

func (o *operator) replaceDisk() error {
	s, err := o.victim()
	if err != nil {
		return err
	}
	release := sync.OnceFunc(s.Reserve())
	defer release()
	return o.ReplaceDisk(s, release)
}

// deleteMemberList restarts a node without members.json, as the manual advises if that is damaged.
func (o *operator) deleteMemberList() error {
	s := pick(o.random, o.Nodes()...)
	release := s.Reserve()
	s.Stop()
	o.Logf("operator: delete the member list of %s", s)
	_ = s.FS().Remove(path.Join(s.Config.Data, "members.json")) // a power loss may have done that
	s.Start()
	release()
	return o.awaitServing(s)
}

// awaitServing is AwaitReady for a server that faults may restart.
func (o *operator) awaitServing(s *Server) error {
	return o.retryStep("wait for "+s.ID, func(context.Context) error {
		if !s.Running() || !s.last().serves() {
			return errors.Join(errors.New("it is not ready"), s.Err())
		}
		return nil
	})
}

func (o *operator) drain() error {
	s := pick(o.random, o.Nodes()...)
	list, err := o.change("drain", s, func(ctx context.Context, a *admin.Client) (uint64, error) { return a.Drain(ctx, s.ID) })
	if err == nil {
		err = o.Await(admin.Drained(s.ID, list))
	}
	if err != nil {
		return err
	}
	return o.undrain(s)
}

// undrain asks the drained node too, but last. Beside a broken link, it may be the only healthy one
// that reaches the leader of group 0.
func (c *Cluster) undrain(s *Server) error {
	list, err := c.change("undrain", s, func(ctx context.Context, _ *admin.Client) (uint64, error) {
		return c.Admin(append(c.others(s), s)...).Undrain(ctx, s.ID)
	})
	if err != nil {
		return err
	}
	return c.Await(admin.Undrained(s.ID, list))
}

// transfer gives some group to some voter.
func (o *operator) transfer() error {
	return o.retryStep("transfer a leadership", func(ctx context.Context) error {
		status, err := o.Admin().Status(ctx)
		if err != nil || len(status.Groups) == 0 {
			return errors.Join(admin.ErrNoStatus, err)
		}
		g := pick(o.random, status.Groups...)
		followers := slices.DeleteFunc(g.Voters, func(id string) bool { return id == g.Leader })
		if len(followers) == 0 {
			return fmt.Errorf("group %d has no follower", g.ID)
		}
		return o.Admin().Transfer(ctx, g.ID, pick(o.random, followers...))
	})
}

// replaceEdge starts a new edge, which the clients use at once, and ends the oldest. It may run
// beside other actions.
func (o *operator) replaceEdge() error {
	defer o.lockEdges()()
	old, s := o.Edges()[0], o.AddEdge()
	s.Config.Cold = old.Config.Cold
	s.Start()
	o.load.admit(s)
	o.load.dismiss(old)
	release := old.Reserve()
	old.Stop()
	o.Remove(old)
	release()
	return o.awaitServing(s)
}

// lockEdges keeps the set of edges as it is.
func (o *operator) lockEdges() (unlock func()) {
	o.edges <- struct{}{}
	return func() { <-o.edges }
}
