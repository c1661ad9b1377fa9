package sim

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/core/storage/vfs"
	"ursula/integration/lib/wire"
)

// operatorTimeout is how long a change of the cluster may take. Faults may delay it.
const operatorTimeout = 6 * time.Minute

// Wire returns a client of the server with connections of its own.
func (s *Server) Wire() *wire.Client { return wire.Over(s.URL(), s.cluster.Client().Transport) }

// Peer returns the node as the admin API names it.
func (s *Server) Peer() membership.Peer {
	return membership.Peer{ID: s.ID, Address: s.address(clusterPort)}
}

// SetPeers sets the nodes that the server contacts at its next start. A node without any is
// standalone.
func (s *Server) SetPeers(peers ...*Server) {
	var named, addresses []string
	for _, p := range peers {
		named, addresses = append(named, p.ID+"="+p.Peer().Address), append(addresses, p.Peer().Address)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch cluster := &s.Config.Cluster; {
	case s.edge:
		s.Config.Nodes = strings.Join(addresses, ",")
	case len(peers) == 0:
		cluster.Listen, cluster.Peers = "", ""
	default:
		cluster.Listen, cluster.Peers = s.Peer().Address, config.Peers(strings.Join(named, ","))
	}
}

// Isolate cuts the server off from the other servers until heal is called. Clients still reach it.
func (c *Cluster) Isolate(s *Server) (heal func()) {
	c.Logf("%s is isolated", s)
	remove := c.network.add(rule{hold: true, match: c.linksOf(s)})
	return func() { remove() }
}

// linksOf selects the links between the given servers and any other server.
func (c *Cluster) linksOf(servers ...*Server) func(from, to netip.Addr) bool {
	return func(from, to netip.Addr) bool {
		return from != c.clients.ip && to != c.clients.ip && slices.ContainsFunc(servers, func(s *Server) bool { return from == s.ip || to == s.ip })
	}
}

// secret returns the admin secret from the first of the nodes that has one on its disk.
func secret(nodes []*Server) string {
	for _, s := range nodes {
		if content, err := vfs.ReadFile(s.FS(), s.Config.Data+"/admin-secret", 1<<10); err == nil {
			return strings.TrimSpace(string(content))
		}
	}
	return ""
}

// Admin returns an admin client for the given nodes, or all by default. As the manual advises, it
// uses faulty nodes only as a last resort.
func (c *Cluster) Admin(nodes ...*Server) *admin.Client {
	if len(nodes) == 0 {
		nodes = c.Nodes()
	}
	if well := withoutSick(nodes); len(well) > 0 {
		nodes = well
	}
	var urls []string
	for _, s := range nodes {
		urls = append(urls, s.AdminURL())
	}
	client, err := admin.NewClient(secret(nodes), urls...)
	if err != nil {
		panic(err) // the URLs are valid
	}
	return client
}

func withoutSick(servers []*Server) []*Server {
	return slices.DeleteFunc(slices.Clone(servers), func(s *Server) bool { return s.sick.Load() })
}

// retryStep repeats a step until it succeeds, as an operator does during faults.
func (c *Cluster) retryStep(what string, step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), operatorTimeout)
	defer cancel()
	for {
		err := step(ctx)
		if err == nil {
			return nil
		}
		if c.Failed() || !sleep(ctx, time.Second) {
			return fmt.Errorf("%s: %w", what, err)
		}
	}
}

// Await waits until the status of the given nodes, or else of any, shows the goal.
func (c *Cluster) Await(goal admin.Goal, nodes ...*Server) error {
	return c.retryStep("wait for the cluster", func(ctx context.Context) error {
		status, err := c.Admin(nodes...).AnyStatus(ctx)
		if err != nil {
			return err
		}
		if reached, progress := goal(status); !reached {
			return errors.New(progress)
		}
		return nil
	})
}

// AwaitHealthy waits until every group has all its replicas, and all have caught up.
func (c *Cluster) AwaitHealthy() error { return c.Await(admin.Healthy) }

// change asks the nodes other than s for a change of the members. It returns the version of the
// member list.
func (c *Cluster) change(what string, s *Server, ask func(context.Context, *admin.Client) (uint64, error)) (list uint64, err error) {
	c.Logf("operator: %s %s", what, s)
	err = c.retryStep(what+" "+s.ID, func(ctx context.Context) (err error) {
		list, err = ask(ctx, c.Admin(c.others(s)...))
		return err
	})
	return list, err
}

func (c *Cluster) others(s *Server) []*Server {
	return slices.DeleteFunc(c.Nodes(), func(other *Server) bool { return other == s })
}

// AddMember lets a node with an empty disk join, starts it unless it runs, and waits until it is
// active.
func (c *Cluster) AddMember(s *Server) error {
	list, err := c.change("add", s, func(ctx context.Context, a *admin.Client) (uint64, error) {
		list, err := a.Add(ctx, s.Peer())
		return list, unlessDone(err, "is a member already")
	})
	if err != nil {
		return err
	}
	s.Start()
	return c.Await(admin.Joined(s.ID, list), c.others(s)...)
}

// RemoveMember lets a node leave, whether it runs or not, and waits until it is not a member.
func (c *Cluster) RemoveMember(s *Server) error {
	list, err := c.change("remove", s, func(ctx context.Context, a *admin.Client) (uint64, error) {
		list, err := a.Remove(ctx, s.ID)
		return list, unlessDone(err, "is not a member")
	})
	if err != nil {
		return err
	}
	return c.Await(admin.Left(s.ID, list), c.others(s)...)
}

// unlessDone returns err, unless it has a refusal which shows that an earlier attempt has made the
// change.
func unlessDone(err error, refusals ...string) error {
	if err != nil && slices.ContainsFunc(refusals, func(text string) bool { return strings.Contains(err.Error(), text) }) {
		return nil
	}
	return err
}

// ReplaceNode puts a started node with an empty disk in the place of a member, and waits until that
// has left.
func (c *Cluster) ReplaceNode(old, by *Server) error {
	list, err := c.change("replace", old, func(ctx context.Context, a *admin.Client) (uint64, error) {
		list, err := a.Replace(ctx, old.ID, by.Peer())
		return list, unlessDone(err, old.ID+" is not a member", by.ID+" is a member already")
	})
	if err != nil {
		return err
	}
	return c.Await(admin.Replaced(old.ID, by.ID, list), c.others(old)...)
}

// ReplaceDisk gives a member an empty disk, starts it, and waits until it is active again. It calls
// started once the node runs.
func (c *Cluster) ReplaceDisk(s *Server, started func()) error {
	s.Wipe()
	s.SetPeers(c.Nodes()...)
	list, err := c.change("replace", s, func(ctx context.Context, a *admin.Client) (uint64, error) { return a.Replace(ctx, s.ID, s.Peer()) })
	if err != nil {
		return err
	}
	s.Start()
	started()
	return c.Await(admin.Replaced(s.ID, s.ID, list), c.others(s)...)
}

// Split lets the largest group split, if the cluster has more members than replicas. It reports
// whether one did before ctx ended.
func (c *Cluster) Split(ctx context.Context) bool {
	defer c.splitting.Store(false)
	for before := 0; sleep(ctx, 300*time.Millisecond); {
		switch status, err := c.Admin().Status(ctx); {
		case err != nil || len(status.Groups) == 0:
		case len(status.Groups) >= maxGroups:
			return false
		case before == 0:
			before = len(status.Groups)
			c.splitting.Store(true)
		case len(status.Groups) > before:
			return true
		}
	}
	return false
}

// maxGroups is the number of groups at which Split stops, because CPU time grows with it.
const maxGroups = 16

func (c *Cluster) groupsPerNode() int {
	if c.splitting.Load() {
		return max(c.Plan.PerNode, 3) // about maxGroups, even if Split gets no status for long
	}
	return c.Plan.PerNode
}

// CompareReplicas returns an error unless all running voters of each group have the same digest.
func (c *Cluster) CompareReplicas() error {
	var differ error
	err := c.retryStep("compare the replicas", func(ctx context.Context) error {
		status, err := c.Admin().Status(ctx)
		for _, g := range status.Groups {
			var voters []*admin.Client
			for _, s := range c.Nodes() {
				if s.Running() && slices.Contains(g.Voters, s.ID) {
					voters = append(voters, c.Admin(s))
				}
			}
			if len(voters) == 0 {
				return fmt.Errorf("no voter of group %d is known", g.ID)
			}
			limited, cancel := context.WithTimeout(ctx, 10*time.Second)
			comparison := admin.Verify(limited, g.ID, voters)
			cancel()
			switch comparison.Verdict {
			case admin.Differ:
				differ = fmt.Errorf("%v: %+v", comparison, comparison.Digests)
			case admin.Undecided:
				return errors.New(comparison.String())
			}
		}
		return err
	})
	return errors.Join(differ, err)
}

// CreateBackup creates a named backup and waits until it is complete.
func (c *Cluster) CreateBackup(name string) error {
	request := time.Now().UTC().Format("20060102T150405Z-") + name
	return c.changeBackup("create", name, admin.Backup.Complete, func(ctx context.Context) error {
		return c.Admin().CreateBackup(ctx, name, request)
	})
}

// DeleteBackup deletes a named backup and waits until it is gone.
func (c *Cluster) DeleteBackup(name string) error {
	return c.changeBackup("delete", name, func(b admin.Backup) bool { return b.Name == "" }, func(ctx context.Context) error {
		err := c.Admin().DeleteBackup(ctx, name)
		if p, ok := errors.AsType[*admin.Problem](err); ok && p.Status == 404 {
			// An earlier attempt has deleted it.
			return nil
		}
		return err
	})
}

func (c *Cluster) changeBackup(verb, name string, reached func(admin.Backup) bool, ask func(context.Context) error) error {
	what := verb + " the backup " + name
	c.Logf("operator: %s", what)
	if err := c.retryStep(what, ask); err != nil {
		return err
	}
	return c.retryStep(what, func(ctx context.Context) error {
		all, err := c.Admin().Backups(ctx)
		var found admin.Backup
		if i := slices.IndexFunc(all, func(b admin.Backup) bool { return b.Name == name }); i >= 0 {
			found = all[i]
		}
		if err == nil && (!reached(found) || verb == "create" && found.Name == "") {
			err = fmt.Errorf("it is %+v", found)
		}
		return err
	})
}
