package rollout

import (
	"fmt"
	"net"
	"net/netip"

	"ursula/control/admin"
)

// checkClusterPort returns an error if a node's own status shows that this release would refuse its
// cluster port: other hosts reach it, and it has no certificate. A node that reports
// Status.ClusterPort has passed that rule at its start.
//
// A status names only the certificate that expires first, so a node with one for clients passes,
// whatever its cluster port has.
func checkClusterPort(s admin.Status) error {
	self, listed := s.Member(s.Node)
	// Health.Store is empty until the node has described its health.
	if s.ClusterPort != "" || !listed || self.Health.Store == "" || self.Health.Certificate.Use != "" || isLoopback(self.Address) {
		return nil
	}
	return fmt.Errorf("its cluster port %s has no certificates, and this release does not start with such a port unless it is allowed: "+
		"add URSULA_CLUSTER_INSECURE=true to the environment of every node's next start, and then repeat this command with that variable", self.Address)
}

func isLoopback(hostPort string) bool {
	host, _, _ := net.SplitHostPort(hostPort) // the member list has only valid addresses
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}
