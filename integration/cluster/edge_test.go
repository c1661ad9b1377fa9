package cluster

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// edgeUnit makes a certificate that of an edge.
const edgeUnit = "ursula-edge"

// TestNodesAndAnEdgeDieUnderLoad kills the node that leads most groups, and then the edge through
// which all clients write and read. They miss nothing and see nothing twice, and nodes and edge
// have what was acknowledged. The edge has a certificate of its own role.
func TestNodesAndAnEdgeDieUnderLoad(t *testing.T) {
	harness.Parallel(t)
	ca := newAuthority(t, "cluster")
	s := startSecured(t, ca)
	f := newFiles(t)
	f.trust(ca)
	f.present(ca.issue("edge", lifetime, edgeUnit))
	edge := s.StartEdge(t, append(f.flags(), "--long-poll-timeout", "1s")...)
	load := driveAt(t, []string{edge.URL()}, 3)
	load.awaitMore(t)
	leader := awaitLeader(t, s.Cluster)
	leader.Kill()
	load.awaitMore(t)
	leader.Restart()
	edge.Kill()
	load.awaitNotice(t) // a quick restart could fall between two requests
	edge.Restart()
	load.awaitMore(t)
	load.urls = append(load.urls, s.URLs()...)
	load.end(t)
}

// TestRolesNeedTheirCertificates starts an edge with the certificate of a node, and a node with
// that of an edge. Nobody lets them in, and they are told why.
func TestRolesNeedTheirCertificates(t *testing.T) {
	harness.Parallel(t)
	ca := newAuthority(t, "cluster")
	s := startSecured(t, ca)
	f, node := newFiles(t), s.Node(3)
	f.trust(ca)
	f.present(ca.issue("node-4", lifetime))
	edge := s.LaunchEdge(t, f.flags()...)
	harness.Await(t, func(context.Context) error {
		if !strings.Contains(edge.Output(), "its subject needs the organizational unit "+edgeUnit) {
			return fmt.Errorf("the edge was not told what is wrong: %w", errNotYet)
		}
		return nil
	})
	f.present(ca.issue("edge", lifetime, edgeUnit))
	edge.AwaitReady()

	node.Kill()
	s.files[3].present(ca.issue("edge", lifetime, edgeUnit))
	node.Relaunch()
	s.awaitTold(node, "no connection to a peer", "the certificate of node 3 is an edge's")
	s.awaitTold(s.Node(1), "refused a connection", "node=3", "the certificate of node 3 is an edge's")
	s.files[3].present(ca.issue(nodeName(3), lifetime))
	node.AwaitReady()
}
