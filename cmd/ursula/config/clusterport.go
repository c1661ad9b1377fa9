package config

import (
	"fmt"

	"ursula/control/agent/wantedfile"
	"ursula/core/storage/vfs"
)

// Open reports whether other hosts can use the cluster port without a certificate.
func (k Cluster) Open() bool { return k.Enabled() && k.TLS == TLSFiles{} && !isLoopback(k.Listen) }

func (k Cluster) validatePort() error {
	if !k.Open() || k.Insecure {
		return nil
	}
	return fmt.Errorf("cluster-listen: without certificates everybody who reaches %s may read and delete all streams, whatever auth says: "+
		"set cluster-cert, cluster-key and cluster-ca, or URSULA_CLUSTER_INSECURE=true if that is meant. "+
		"A cluster that already runs without certificates needs the variable, because nodes with and without them refuse each other", k.Listen)
}

// keepAgentsPortOpen sets cluster-insecure on a node that an agent runs without certificates,
// unless the setting was given. The agent cannot pass the setting itself: an upgrade is carried out
// by the agent of the previous release, which may not know it.
func (l *Loaded) keepAgentsPortOpen() {
	c := &l.Config
	if c.Cluster.Open() && l.origins["cluster-insecure"] == "default" && wantedfile.WithoutTLS(vfs.OS{}, c.Data) {
		c.Cluster.Insecure = true
		l.origins["cluster-insecure"] = "default for an agent's node without certificates"
	}
}
