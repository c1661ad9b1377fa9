package cluster

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/membership/memberlist"
	"ursula/control/placement"
	"ursula/control/placement/reconciler"
	"ursula/core/node"
	"ursula/core/replication/group"
	"ursula/infra/rpc/transport"
)

// Admin carries out the operations of the admin API on a member.
type Admin struct {
	memberlist.Replicated

	self       membership.PeerIdentity
	node       *node.Node
	links      *transport.Transport
	reconciler *reconciler.Reconciler
}

var _ admin.Cluster = Admin{}

// Admin returns the operations on a started member and its node.
func (m *Member) Admin(n *node.Node) Admin {
	return Admin{Replicated: m.shared(n), self: m.identity(), node: n, links: m.Links, reconciler: m.Reconciler()}
}

// Status implements admin.Cluster.
func (a Admin) Status() placement.Status {
	s := a.reconciler.CurrentStatus()
	if m, _ := s.Member(a.self.Node); m.State == membership.Leaving && a.removed() {
		s.Members = slices.DeleteFunc(slices.Clone(s.Members), func(m placement.MemberStatus) bool { return m.ID == a.self.Node })
	}
	return s
}

// removed reports whether most other members refuse this node because their member list lacks it. A
// node that has left learns that in no other way: the members close its connections before it can
// fetch the list without it. One refusal proves nothing, because that member's list may be older
// than this node's joining.
func (a Admin) removed() bool {
	refusal, peers, refusing := membership.NotListed(a.self).Error(), a.links.Peers(), 0
	for _, p := range peers {
		if slices.ContainsFunc(p.Links, func(l transport.LinkStatus) bool {
			return !l.Connected && errors.Is(l.LastError, transport.ErrRefused) && strings.HasSuffix(l.LastError.Error(), refusal)
		}) {
			refusing++
		}
	}
	return refusing > len(peers)/2
}

// probeTimeout bounds the wait for a member that may be down.
const probeTimeout = time.Second

// Runs implements admin.Cluster. It compares disks, because a replacement has the same id and
// address.
func (a Admin) Runs(ctx context.Context, id string) bool {
	m, _ := a.List().Find(id)
	if m.Disk == "" || m.Disk == a.self.Disk {
		return m.Disk != ""
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	who, err := a.links.Probe(ctx, m.Address)
	return err == nil && who.Disk == m.Disk
}

// Transfer implements admin.Cluster, by asking the group's leader.
func (a Admin) Transfer(ctx context.Context, id uint32, to string) error {
	if int(id) >= a.node.Groups() {
		return fmt.Errorf("there is no group %d", id)
	}
	switch leader := a.node.ReplicaSet().Leader(id); leader {
	case to:
		return nil
	case a.self.Node:
		return a.reconciler.Transfer(ctx, id, to)
	case "":
		return group.ErrNoLeader
	default:
		_, err := transferCall.Ask(ctx, a.links, leader, transferRequest{id, to})
		return err
	}
}

// Digest implements admin.Options.Digest.
func (a Admin) Digest(ctx context.Context, id uint32, from uint64, timeout time.Duration) (admin.Digest, error) {
	replica := a.node.Host().Replica(id)
	if replica == nil {
		return admin.Digest{}, admin.ErrGroup
	}
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	d, err := replica.Digest(ctx, waiting, from)
	return admin.Digest{Applied: d.Applied, Bytes: d.Bytes, SHA256: hex.EncodeToString(d.Sum[:])}, err
}

// StandaloneStatus describes a node without a cluster as a cluster of one.
func StandaloneStatus(n *node.Node, id, address string, reports Reports) placement.Status {
	groups := replicas{node: n}
	own := groups.View()
	report := placement.NewReport(0, reports.Health(), placement.Cold{}, own)
	report.Bill, report.Volume = reports.Bill(), reports.Volume()
	list := membership.List{Groups: n.Groups(), Members: []membership.Member{{ID: id, Address: address, State: membership.Active}}}
	view := placement.Assemble(list, groups.Slots(), own, map[string]placement.Report{id: report})
	status := placement.Summarize(list, view)
	status.Standalone, status.Drill = true, n.Drill()
	return status
}
