// Package agentcmd is `ursula agent`. The work is done by control/agent and control/agent/host.
package agentcmd

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/daemon"
	"ursula/cmd/ursula/usage"
	"ursula/control/agent"
	"ursula/control/agent/datadir"
	"ursula/control/agent/host"
	"ursula/control/membership"
	"ursula/core/base/quantity"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
)

const defaultState = "/var/lib/ursula-agent"

type flags struct {
	cluster, node              string
	data, state                string
	program, settings          string
	service                    string
	listen                     string
	own                        map[string]string
	interval, busy, alarmAfter time.Duration
}

// New returns the command.
func New() *cobra.Command {
	var f flags
	cmd := &cobra.Command{
		Use:   "agent --cluster PLACE/cluster.json --node NAME",
		Short: "Manage this machine's node: bootstrap, replacement and rollouts",
		Long: `Manage this machine's node: bootstrap, replacement and rollouts.

The agent runs next to the 'ursula serve' service. It bootstraps or joins the cluster, replaces lost members, and rolls out
the binary and settings named in cluster.json, one node at a time.`,
		Example: `  ursula agent --cluster s3://my-bucket/deploy/cluster.json --node a`,
		Args:    usage.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	set := cmd.Flags()
	set.StringVar(&f.cluster, "cluster", "", "`location` of cluster.json: s3://BUCKET/PREFIX/cluster.json or dir:PATH/cluster.json")
	set.StringVar(&f.node, "node", "", "`name` of this machine's node in cluster.json")
	set.StringVar(&f.data, "data", "/var/lib/ursula", "data `directory` of the node")
	set.StringVar(&f.state, "state", defaultState, "`directory` for the agent's state")
	set.StringVar(&f.program, "program", "/usr/bin/ursula", "`path` of the binary that the service runs")
	set.StringVar(&f.settings, "settings", "/etc/ursula/ursula.env", "environment `file` of the service")
	set.StringVar(&f.service, "service", "systemctl {do} ursula.service", "shell `command` that controls the service; {do} is start, restart or stop")
	set.StringVar(&f.listen, "listen", "127.0.0.1:4439", "`address` to serve the agent's metrics on")
	set.StringToStringVar(&f.own, "set", map[string]string{}, "settings for this machine, overriding cluster.json: `KEY=VALUE`")
	set.Var(quantity.DurationFlag(&f.interval, time.Minute), "interval", "poll interval while idle")
	set.Var(quantity.DurationFlag(&f.busy, 5*time.Second), "busy-interval", "poll interval while a change is in progress")
	set.Var(quantity.DurationFlag(&f.alarmAfter, 10*time.Minute), "alarm-after", "raise an alarm after waiting this long for a change")
	config.AddStoreFlags(set)
	cmd.AddCommand(newRecover())
	return cmd
}

func (f *flags) run(cmd *cobra.Command) error {
	m, err := f.machine(cmd)
	if err != nil {
		return err
	}
	o, err := m.options(cmd.Context(), f.state)
	if err != nil {
		return err
	}
	o.Files = &host.Files{S3: m.S3, Program: f.program, Settings: f.settings, Fetched: filepath.Join(f.state, "program")}
	o.Certificates = host.Certificates{
		FS: vfs.OS{}, Dir: filepath.Join(filepath.Dir(f.settings), "tls"), Node: f.node, Data: f.data, Region: m.S3.Region,
	}
	o.AlarmAfter, o.Log = f.alarmAfter, slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
	a, err := agent.New(o)
	if err != nil {
		return err
	}
	metrics, err := serveMetrics(f.listen, a.Alarm, daemon.OutputOf(cmd.ErrOrStderr()).Dropped)
	if err != nil {
		return err
	}
	defer metrics.Close()
	if err := m.save(f.state); err != nil {
		o.Log.Warn("cannot save the arguments that ursula agent recover needs", "error", err)
	}
	return a.Run(cmd.Context())
}

func (f *flags) machine(cmd *cobra.Command) (machine, error) {
	if err := membership.ValidID(f.node); err != nil {
		return machine{}, usage.Errorf("--node: %w", err)
	}
	if f.interval <= 0 || f.busy <= 0 {
		return machine{}, usage.Errorf("--interval and --busy-interval must be positive")
	}
	for key, source := range map[string]string{"data": "--data", "node-id": "--node", "peers": "cluster.json"} {
		if _, given := f.own[key]; given {
			usage.Warn(cmd, "--set %s has no effect: the agent takes it from %s", key, source)
		}
	}
	place, _ := splitCluster(f.cluster)
	store, err := config.LoadStore(cmd.Flags(), place)
	if err != nil {
		return machine{}, usage.Errorf("--cluster: %w", err)
	}
	f.own["data"] = f.data
	return machine{
		Cluster:  f.cluster,
		Node:     f.node,
		Data:     f.data,
		Service:  f.service,
		Own:      f.own,
		S3:       store.S3,
		Interval: f.interval,
		Busy:     f.busy,
	}, nil
}

// splitCluster returns the store that has cluster.json, and its key there.
func splitCluster(url string) (place, key string) {
	if i := strings.LastIndexByte(url, '/'); i >= 0 {
		return url[:i], url[i+1:]
	}
	return "", url
}

// options returns the options that the agent and a recovery share.
func (m machine) options(ctx context.Context, state string) (agent.Options, error) {
	place, key := splitCluster(m.Cluster)
	objects, err := openObjects(ctx, coldstore.Description{URL: place, S3: m.S3})
	if err != nil {
		return agent.Options{}, err
	}
	admin := agent.Wanted{}.Settings(m.Node, m.Own)["admin-listen"]
	return agent.Options{
		Node:     m.Node,
		Own:      m.Own,
		Bucket:   objects,
		Wanted:   key,
		Admin:    "http://" + admin,
		Disk:     host.Disk{Node: m.Node, Dir: m.Data},
		Data:     datadir.Dir{FS: vfs.OS{}, Path: m.Data},
		Cold:     coldStore(m.S3),
		Service:  host.Service(m.Service),
		Stop:     host.Service(m.Service).Stop,
		FS:       vfs.OS{},
		State:    state,
		Interval: m.Interval,
		Busy:     m.Busy,
	}, nil
}

// openObjects opens the store that has cluster.json.
func openObjects(ctx context.Context, d coldstore.Description) (objstore.Conditional, error) {
	if dir, ok := strings.CutPrefix(d.URL, "dir:"); ok {
		return host.OpenSharedDir(dir)
	}
	return coldstore.Open(ctx, d)
}
