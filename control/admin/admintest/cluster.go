// Package admintest provides an in-memory cluster for testing admin clients. Each call of Status
// moves its groups one step towards the state that the member list describes.
package admintest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/feature"
)

// ErrNoMajority is returned by Update after SetBroken(true).
var ErrNoMajority = errors.New("group 0 has no majority")

// Cluster implements admin.Cluster. Methods may be called concurrently.
type Cluster struct {
	mu      sync.Mutex
	list    membership.List
	leaders []string
	down    map[string]bool
	broken  bool
}

// New returns a cluster of active members 1 to nodes, which share the groups.
func New(nodes, groups int) *Cluster {
	c := &Cluster{down: map[string]bool{}}
	var initialMembers []membership.InitialMember
	for i := range nodes {
		id := fmt.Sprint(i + 1)
		initialMembers = append(initialMembers, membership.InitialMember{ID: id, Address: "127.0.0." + id + ":5437", Disk: "disk-" + id, Traits: traits()})
	}
	list, err := membership.First("test", groups, initialMembers, time.Unix(0, 0))
	if err != nil {
		panic(err) // invalid arguments
	}
	c.list = list
	for i := range groups {
		c.leaders = append(c.leaders, initialMembers[i%nodes].ID)
	}
	return c
}

// traits returns those of every member.
func traits() membership.Traits {
	return membership.Traits{Extensions: true, FeatureVersion: feature.Newest}
}

// List returns the member list.
func (c *Cluster) List() membership.List {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.list
}

// SetDown sets whether a node is unreachable.
func (c *Cluster) SetDown(id string, down bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.down[id] = down
}

// SetBroken makes all changes fail.
func (c *Cluster) SetBroken(broken bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.broken = broken
}

// Update implements admin.Cluster.
func (c *Cluster) Update(_ context.Context, change func(membership.List) (membership.List, error)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.broken {
		return ErrNoMajority
	}
	next, err := change(c.list)
	if err == nil {
		c.list = next
	}
	return err
}

// Transfer implements admin.Cluster.
func (c *Cluster) Transfer(_ context.Context, group uint32, to string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaders[group] = to
	return nil
}

// Runs implements admin.Cluster.
func (c *Cluster) Runs(_ context.Context, id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, there := c.list.Find(id)
	return there && m.Disk != "" && !c.down[id]
}

// Status implements admin.Cluster, and advances the cluster by one step.
func (c *Cluster) Status() placement.Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := placement.Summarize(c.list, c.view())
	c.step()
	return s
}

func (c *Cluster) view() (v placement.View) {
	var voters []string
	lag := map[string]uint64{}
	for _, m := range c.list.Members {
		v.Members = append(v.Members, placement.Member{ID: m.ID, State: m.State, Reachable: !c.down[m.ID]})
		if m.State != membership.Joining {
			voters = append(voters, m.ID)
		}
		if !c.down[m.ID] {
			lag[m.ID] = 0
		}
	}
	for i, leader := range c.leaders {
		v.Groups = append(v.Groups, placement.Group{ID: uint32(i), Leader: leader, Voters: voters, Lag: lag, Settled: true})
	}
	return v
}

// step moves one leadership off a node that must not lead. If there is none, it advances one
// joining or leaving member.
func (c *Cluster) step() {
	able := c.eligibleLeaders()
	for i, leader := range c.leaders {
		if !slices.Contains(able, leader) && len(able) > 0 {
			c.leaders[i] = able[i%len(able)]
			return
		}
	}
	next, err := c.list, error(nil)
	for _, m := range c.list.Members {
		switch {
		case m.State == membership.Joining && m.Disk == "":
			next, err = c.list.Join(membership.Peer{ID: m.ID, Address: m.Address}, "disk-"+m.ID, traits())
		case m.State == membership.Joining:
			next, err = c.list.Activate(m.ID, time.Unix(0, 0))
		case m.State == membership.Leaving:
			next, err = c.list.Removed(m, time.Unix(0, 0))
		}
	}
	if err == nil {
		c.list = next
	}
}

func (c *Cluster) eligibleLeaders() (ids []string) {
	for _, m := range c.list.Members {
		if m.State == membership.Active && !c.down[m.ID] {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
