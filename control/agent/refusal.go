package agent

import (
	"context"
	"errors"
	"strconv"
)

var errNoSecret = errors.New(`a new cluster needs "secret" in cluster.json, or everybody who reaches its cluster port could read and delete all streams`)

// wantsTLS reports whether the desired settings name a certificate for the cluster port: the
// agent's or the operator's.
func (v View) wantsTLS() bool { return v.Wanted.Secret != "" || v.Settings["cluster-cert"] != "" }

// foundsOpenCluster reports whether there is no cluster yet, and a new one would have no
// certificates although the operator has not asked for that.
func (v View) foundsOpenCluster() bool {
	insecure, _ := strconv.ParseBool(v.Settings["cluster-insecure"]) // invalid text is false
	return v.Identity == ClusterIdentity{} && v.Directory.Cluster == "" && !v.wantsTLS() && !insecure
}

// refusal returns View.Refusal. A node that is new, or in no cluster, has nothing to lose.
func (a *Agent) refusal(_ context.Context, v View) string {
	switch want := v.release(); {
	case want == v.Installed, v.Installed == Release{}, v.Directory.Cluster == "":
		return ""
	case v.wantsTLS() != v.InstalledTLS:
		return "nodes with and without certificates refuse each other, so a rolling restart cannot turn them on or off: " +
			"undo the change of cluster.json, or follow docs/operate/agent.md#a-cluster-without-secret"
	}
	return ""
}
