package server

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"ursula/core/base/rpc"

	"ursula/cmd/ursula/release"
	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/placement/place"
	"ursula/core/httpapi/problem"
	"ursula/core/replication/group"
)

var _ admin.Cluster = adminPort{}

// adminPort is the cluster as the admin API sees it.
type adminPort struct{ cluster *cluster }

// Status implements admin.Cluster.
func (p adminPort) Status() place.Status { return p.cluster.reconciler.Load().Status() }

// Update implements admin.Cluster.
func (p adminPort) Update(ctx context.Context, change func(membership.List) (membership.List, error)) error {
	return p.cluster.list().Update(ctx, change)
}

// runsTimeout bounds the wait for the answer of a member that may be dead.
const runsTimeout = time.Second

// Runs implements admin.Cluster. The empty disk that is to come answers to the same
// name, and from the same address.
func (p adminPort) Runs(ctx context.Context, id string) bool {
	m, _ := p.cluster.members.List().Find(id)
	if m.Disk == "" || m.Disk == p.cluster.directory.Identity().Disk {
		return m.Disk != ""
	}
	ctx, cancel := context.WithTimeout(ctx, runsTimeout)
	defer cancel()
	who, err := p.cluster.links.Probe(ctx, m.Address)
	return err == nil && who.Disk == m.Disk
}

// transferRequest is the body of rpc.Transfer.
type transferRequest struct {
	Group uint32 `json:"group"`
	To    string `json:"to"`
}

// Transfer implements admin.Cluster: the group's leader is asked to give it away.
func (p adminPort) Transfer(ctx context.Context, id uint32, to string) error {
	c := p.cluster
	if int(id) >= c.node.Groups() {
		return fmt.Errorf("there is no group %d", id)
	}
	leader := c.node.Leader(id)
	switch {
	case leader == to:
		return nil
	case leader == c.config.NodeID:
		return groupsPort{c.node}.Transfer(ctx, id, to)
	case leader == "":
		return group.ErrNoLeader
	}
	body, err := json.Marshal(transferRequest{id, to})
	if err != nil {
		return err
	}
	_, err = c.links.Call(ctx, leader, rpc.Transfer, body)
	return err
}

// answerTransfer answers rpc.Transfer.
func (c *cluster) answerTransfer(ctx context.Context, _ string, payload []byte) ([]byte, error) {
	var r transferRequest
	if err := json.Unmarshal(payload, &r); err != nil {
		return nil, err
	}
	if c.reconciler.Load() == nil {
		return nil, rpc.ErrStarting
	}
	return nil, groupsPort{c.node}.Transfer(ctx, r.Group, r.To)
}

// openClusterAdmin serves the operator's API of a member. It is there once the
// node is.
func (s *Server) openClusterAdmin() {
	h := admin.New(adminPort{s.cluster}, admin.Options{
		Node: s.config.Cluster.NodeID, Version: release.Version(), Boot: rand.Text(),
		Secret: s.cluster.secret.Get, Stop: s.quit, Log: s.log,
		Digest: s.cluster.digest,
	})
	s.clusterAdmin.Store(&h)
}

// digest is admin.Options.Digest.
func (c *cluster) digest(ctx context.Context, id uint32, from uint64, timeout time.Duration) (admin.Digest, error) {
	replica := c.node.Replica(id)
	if replica == nil {
		return admin.Digest{}, admin.ErrGroup
	}
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	d, err := replica.Digest(ctx, waiting, from)
	return admin.Digest{Applied: d.Applied, Bytes: d.Bytes, SHA256: hex.EncodeToString(d.Sum[:])}, err
}

func (s *Server) serveClusterAdmin(w http.ResponseWriter, r *http.Request) {
	if h := s.clusterAdmin.Load(); h != nil {
		(*h).ServeHTTP(w, r)
		return
	}
	if !s.config.Cluster.Enabled() && r.URL.Path == admin.StandalonePath {
		s.standalone.ServeHTTP(w, r)
		return
	}
	if !s.config.Cluster.Enabled() {
		problem.Write(w, problem.Problem{Status: http.StatusNotFound, Code: "no-cluster",
			Detail: "this node is not a member of a cluster: it runs without --cluster-listen"})
		return
	}
	refuseYet(w)
}

func refuseYet(w http.ResponseWriter) {
	w.Header().Set("Retry-After", "1")
	problem.Write(w, problem.Problem{Status: http.StatusServiceUnavailable, Code: "unavailable", Detail: "the node is starting"})
}
