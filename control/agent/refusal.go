package agent

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"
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
func (a *Agent) refusal(ctx context.Context, v View) string {
	want := v.release()
	switch {
	case want == v.Installed, v.Installed == Release{}, v.Directory.Cluster == "":
		return ""
	case v.wantsTLS() != v.InstalledTLS:
		return "nodes with and without certificates refuse each other, so a rolling restart cannot turn them on or off: " +
			"undo the change of cluster.json, or follow docs/operate/agent.md#a-cluster-without-secret"
	}
	if last := a.checked; last.release != want || last.err != nil && time.Since(last.at) > checkPause {
		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		a.checked = checkedRelease{want, a.Files.Check(ctx, want.Program, v.Settings), time.Now()}
	}
	if a.checked.err != nil {
		return fmt.Sprintf("it would not start with the program and settings of cluster.json: %v", a.checked.err)
	}
	return ""
}

// checkedRelease is the result of the last Files.Check.
type checkedRelease struct {
	release Release
	err     error
	at      time.Time
}

const (
	// checkPause is the delay before a failed check is repeated. The operator may have fixed a file
	// that the settings name.
	checkPause   = 15 * time.Second
	checkTimeout = 30 * time.Second
)
