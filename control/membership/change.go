package membership

import (
	"fmt"
	"slices"
	"time"

	"ursula/core/base/feature"
	"ursula/core/base/shellquote"
)

// First returns a new cluster's member list, in which all initial members are active.
func First(cluster string, groups int, initialMembers []InitialMember, now time.Time) (List, error) {
	l := initialList(initialMembers)
	l.Cluster, l.Groups, l.Compress, l.Decided = cluster, groups, true, InitialFeatureVersion(initialMembers)
	for i := range l.Members {
		l.Members[i].Since = now.UTC()
	}
	return l.change(l.Members)
}

// Invite adds the peers of a sole initial member to its first list, so that they join without
// `ursula ctl cluster add`. It skips those that Add refuses. They prompt the operator to run that
// command, which reports the reason.
//
// An initial member without traits was recorded by an agent, and has not heard from its peers. It
// invites none: some may be lost machines, and the agent adds the others.
func (r List) Invite(peers []Peer, now time.Time) List {
	if len(r.Members) != 1 || r.Members[0].Traits == (Traits{}) {
		return r
	}
	for _, p := range sortPeers(peers) {
		if next, err := r.Add(p, now); err == nil {
			r.Members = next.Members
		}
	}
	return r
}

func initialList(initialMembers []InitialMember) (l List) {
	for _, f := range initialMembers {
		l.Members = append(l.Members, Member{ID: f.ID, Address: f.Address, Disk: f.Disk, State: Active, Traits: f.Traits})
	}
	return l
}

// Add adds a node in the state Joining. Join records its data directory id later.
func (r List) Add(p Peer, now time.Time) (List, error) {
	m, there := r.Find(p.ID)
	switch {
	case there && m.State == Joining && m.Address == p.Address:
		return r, nil // a repeated request
	case there:
		return List{}, refuse(ErrExists, "node %s is a member already: it is %s, at %s", m.ID, m.State, m.Address)
	}
	if err := r.checkCapacity(p.ID); err != nil {
		return List{}, err
	}
	if err := sortable(p.ID, r.ids()); err != nil {
		return List{}, err
	}
	return r.put(Member{ID: p.ID, Address: p.Address, State: Joining, Since: now.UTC()})
}

// Remove marks a member as leaving, even one that is still joining.
func (r List) Remove(id string, now time.Time) (List, error) {
	m, err := r.member(id)
	switch {
	case err != nil:
		return List{}, err
	case m.State == Leaving && m.Successor == nil:
		return r, nil
	case m.State != Joining:
		if err := r.checkRemovable(m, 0); err != nil {
			return List{}, err
		}
	case r.Count(Leaving) == len(r.Members)-1: // it is the replacement of the others
		return List{}, onlyHolder(m)
	}
	m.Successor = nil
	return r.setState(m, Leaving, now)
}

// Replace replaces member id with p. If the ids differ, p joins and the member leaves. If they are
// equal, p is a new disk, and the member leaves first: the new disk cannot take over while a group
// relies on the old one's votes and log entries.
func (r List) Replace(id string, p Peer, now time.Time) (List, error) {
	m, err := r.member(id)
	if err != nil {
		return List{}, err
	}
	if p.ID != id {
		return r.replaceByAnother(m, p, now)
	}
	switch {
	case m.State == Leaving && m.Successor != nil && m.Successor.Address == p.Address:
		return r, nil
	case m.State == Joining && m.Disk == "" && m.Address == p.Address:
		return r, nil // the new disk is already expected
	}
	if err := r.checkRemovable(m, 0); err != nil {
		return List{}, err
	}
	m.Successor = &Successor{Address: p.Address}
	return r.setState(m, Leaving, now)
}

func (r List) replaceByAnother(m Member, p Peer, now time.Time) (List, error) {
	if err := r.checkRemovable(m, 1); err != nil {
		return List{}, err
	}
	if m.State == Leaving && m.Successor == nil {
		return r.Add(p, now)
	}
	m.Successor = nil
	left, err := r.setState(m, Leaving, now)
	if err != nil {
		return List{}, err
	}
	joined, err := left.Add(p, now)
	if err != nil {
		return List{}, err
	}
	joined.Version = left.Version // one change, one version
	return joined, nil
}

// checkRemovable returns an error unless m may leave, given the number of nodes that join in its
// place. One member at a time may leave as long as another stays. Several may leave only if a
// majority stays. Otherwise a group could come to depend on a single, newly created replica.
func (r List) checkRemovable(m Member, newcomers int) error {
	gone := slices.DeleteFunc(slices.Clone(r.Members), func(o Member) bool {
		return o.ID == m.ID || o.State != Leaving
	})
	voters := r.Count(Active, Draining, Leaving)
	stay := voters - len(gone) - 1 + newcomers
	leaders := r.Count(Active) + newcomers
	if m.State == Active {
		leaders--
	}
	switch {
	case m.State == Joining:
		return nil
	case stay < 1:
		return onlyHolder(m)
	case leaders < 1:
		return refuse(ErrTooFew, "without node %s no active node would be left to lead: undrain another first", m.ID)
	case len(gone) > 0 && 2*stay <= voters:
		return refuse(ErrTooFew, "without node %s only %d of %d members would stay, which is no majority: wait until node %s has left",
			m.ID, stay, voters, gone[0].ID)
	}
	return nil
}

func onlyHolder(m Member) error {
	return refuse(ErrTooFew, "node %s is the only one that would hold the data: add another first", m.ID)
}

func (r List) member(id string) (Member, error) {
	m, ok := r.Find(id)
	if !ok {
		return Member{}, refuse(ErrUnknown, "node %s is not a member of this cluster", id)
	}
	return m, nil
}

// Drain keeps a member from leading.
func (r List) Drain(id string, now time.Time) (List, error) {
	m, err := r.member(id)
	switch {
	case err != nil:
		return List{}, err
	case m.State == Draining:
		return r, nil
	case m.State != Active:
		return List{}, refuse(ErrState, "node %s is %s: only an active node can be drained", id, m.State)
	case r.Count(Active) == 1:
		return List{}, refuse(ErrTooFew, "node %s is the only active one: no other could lead in its place", id)
	}
	return r.setState(m, Draining, now)
}

// Undrain lets a member lead again.
func (r List) Undrain(id string, now time.Time) (List, error) {
	m, err := r.member(id)
	switch {
	case err != nil:
		return List{}, err
	case m.State == Active:
		return r, nil
	case m.State != Draining:
		return List{}, refuse(ErrState, "node %s is %s, not draining", id, m.State)
	}
	return r.setState(m, Active, now)
}

// Join records a joining member's data directory id. From then on, only a node with that id is
// accepted as the member.
func (r List) Join(p Peer, disk string, t Traits) (List, error) {
	m, err := r.member(p.ID)
	switch {
	case err != nil:
		return List{}, err
	case m.Disk == disk && disk != "":
		return r, nil
	case m.State != Joining || m.Disk != "":
		return List{}, refuse(ErrDisk, "%s", otherDisk(m, disk))
	case m.Address != p.Address:
		return List{}, refuse(ErrInvalid, "node %s is expected at %s, not at %s", p.ID, m.Address, p.Address)
	case disk == "":
		return List{}, refuse(ErrInvalid, "node %s names no disk", p.ID)
	}
	if err := r.checkCompatible(p.ID, t); err != nil {
		return List{}, err
	}
	m.Disk, m.Traits = disk, t
	return r.put(m)
}

// Activate makes a joining member active, once it is a voter of its initial groups. It does nothing
// while the member's data directory id is unknown.
func (r List) Activate(id string, now time.Time) (List, error) {
	m, err := r.member(id)
	if err != nil || m.State != Joining || m.Disk == "" {
		return r, err
	}
	return r.setState(m, Active, now)
}

// Removed deletes a leaving member, once all groups have committed its removal. Its successor, if
// any, starts joining. leaving is the member that the caller has checked: if its id has another
// disk by now, nothing changes.
func (r List) Removed(leaving Member, now time.Time) (List, error) {
	m, ok := r.Find(leaving.ID)
	if !ok || m.State != Leaving || m.Disk != leaving.Disk {
		return r, nil
	}
	if m.Successor != nil {
		return r.put(Member{ID: m.ID, Address: m.Successor.Address, State: Joining, Since: now.UTC()})
	}
	var rest []Member
	for _, o := range r.Members {
		if o.ID != m.ID {
			rest = append(rest, o)
		}
	}
	return r.change(rest)
}

// cluster is an existing cluster, as the peers describe it.
type cluster struct {
	id             string
	groups         int
	initialMembers []InitialMember
	list           List // the newest; version 0 if there is none
}

// existing merges the peers' descriptions of their cluster. The newest member list wins, because
// some members may lag.
func existing(answers map[string]Hello) (c cluster, exists bool, err error) {
	for _, a := range answers {
		if a.Cluster == "" {
			continue
		}
		if exists && a.Cluster != c.id {
			return c, false, refuse(ErrOtherCluster, "the --peers belong to different clusters, %s and %s",
				min(c.id, a.Cluster), max(c.id, a.Cluster))
		}
		exists, c.id, c.groups = true, a.Cluster, a.Groups
		if len(a.InitialMembers) > 0 {
			c.initialMembers = a.InitialMembers
		}
		if a.List != nil && a.List.Version > c.list.Version {
			c.list = *a.List
		}
	}
	return c, exists, nil
}

// decide returns the decision for a node whose directory has not recorded a cluster.
func (c cluster) decide(self Hello) Decision {
	if !self.Empty {
		return refused("there is a cluster, %s, and this directory holds streams of its own: only an empty one can join", c.id)
	}
	if c.list.Version == 0 {
		return c.decideWithoutList(self)
	}
	m, member := c.list.Find(self.Node)
	switch {
	case !member && c.isInitialMember(self):
		return refused("node %s was removed from cluster %s", self.Node, c.id)
	case !member:
		return waiting("there is a cluster, %s; to make this node a member: ursula ctl cluster add %s",
			c.id, shellquote.Word(self.Node+"="+self.Address))
	case m.Disk == self.Disk:
		return c.resume(self)
	case m.State == Joining && m.Disk == "" && m.Address != self.Address:
		return refused("cluster %s expects node %s at %s, and this one is at %s", c.id, m.ID, m.Address, self.Address)
	case m.State == Joining && m.Disk == "" && c.list.Decided < feature.Oldest:
		return waiting("cluster %s must reach feature version %d before this node joins: see ursula ctl cluster status", c.id, feature.Oldest)
	case m.State == Joining && m.Disk == "":
		return Decision{Do: Join, Cluster: c.id, Groups: c.groups, Reason: "joining cluster " + c.id}
	case m.Successor != nil:
		return waiting("the disk that was node %s is being removed from the groups of cluster %s", m.ID, c.id)
	}
	return refused("%s", otherDisk(m, self.Disk))
}

// decideWithoutList handles a cluster that has not written its first member list, and so has only
// its initial members.
func (c cluster) decideWithoutList(self Hello) Decision {
	for _, f := range c.initialMembers {
		switch {
		case f.ID == self.Node && f.Disk == self.Disk:
			return c.resume(self)
		case f.ID == self.Node:
			return refused("%s", otherDisk(Member{ID: f.ID, Address: f.Address, Disk: f.Disk}, self.Disk))
		}
	}
	return waiting("there is a cluster, %s, which is about to begin", c.id)
}

// resume handles a disk that belongs to the cluster but has not recorded that, because the other
// initial members were faster or it crashed.
func (c cluster) resume(self Hello) Decision {
	d := Decision{Do: Proceed, Cluster: c.id, Groups: c.groups, Reason: "part of cluster " + c.id}
	if c.isInitialMember(self) {
		d.Do, d.InitialMembers = Bootstrap, sortInitialMembers(c.initialMembers)
	}
	return d
}

func (c cluster) isInitialMember(self Hello) bool {
	return slices.ContainsFunc(c.initialMembers, func(f InitialMember) bool { return f.ID == self.Node && f.Disk == self.Disk })
}

func otherDisk(m Member, disk string) string {
	return fmt.Sprintf("node %s of this cluster has another disk (%.8s, here %.8s): this directory is empty or from elsewhere; "+
		"if most nodes have lost their disks, see docs/operate/recovery.md; otherwise, "+
		"to put an empty disk in its place: ursula ctl cluster replace %s",
		m.ID, m.Disk, disk, shellquote.Word(m.ID+"="+m.Address))
}
