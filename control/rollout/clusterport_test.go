package rollout_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/admin"
	"ursula/control/placement"
	"ursula/control/rollout"
)

// described is a fleet whose nodes describe their cluster ports.
type described struct {
	*fleet
	address, certificate string
	port                 placement.PortAccess
}

func (d described) Probe(ctx context.Context, n rollout.Node) (admin.Status, error) {
	s, err := d.fleet.Probe(ctx, n)
	s.ClusterPort = d.port
	for i := range s.Members {
		m := &s.Members[i]
		m.Address, m.Health.Store, m.Health.Certificate.Use = d.address, placement.StoreOK, d.certificate
	}
	return s, err
}

func TestNoNodeIsStoppedWhoseClusterPortWouldBeRefused(t *testing.T) {
	for name, row := range map[string]struct {
		nodes             described
		insecure, refused bool
	}{
		"no certificates":           {nodes: described{address: "192.0.2.1:5437"}, refused: true},
		"a host name":               {nodes: described{address: "node1:5437"}, refused: true},
		"the operator consents":     {nodes: described{address: "192.0.2.1:5437"}, insecure: true},
		"certificates":              {nodes: described{address: "192.0.2.1:5437", certificate: "cluster"}},
		"loopback":                  {nodes: described{address: "[::1]:5437"}},
		"the node has been allowed": {nodes: described{address: "192.0.2.1:5437", port: placement.PortOpen}},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			row.nodes.fleet = f
			e := rollout.Executor{
				Cluster: f, Nodes: row.nodes, Progress: f.say, Timeout: time.Minute, Pause: time.Second,
				Save: func(rollout.Plan) error { return nil }, ClusterInsecure: row.insecure,
			}
			err := e.Run(t.Context(), rollout.New([]rollout.Node{{ID: "1"}}, "start {id}"))
			named := err != nil && strings.Contains(err.Error(), "URSULA_CLUSTER_INSECURE=true")
			if (err != nil) != row.refused || named != row.refused || (f.actions == 0) != row.refused {
				t.Errorf("%s: got %v after %d actions", name, err, f.actions)
			}
		})
	}
}
