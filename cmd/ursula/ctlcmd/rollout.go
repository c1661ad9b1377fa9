package ctlcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/listing"
	"ursula/cmd/ursula/usage"
	"ursula/control/admin"
	"ursula/control/rollout"
	"ursula/core/base/quantity"
	"ursula/core/storage/vfs"
	"ursula/infra/userfile"
)

func newRollout(c *connection) *cobra.Command {
	r := &rolloutFlags{connection: c}
	group := usage.Group(&cobra.Command{
		Use:   "rollout",
		Short: "Restart the nodes one at a time, without downtime",
		Long: `Restart the nodes one at a time, without downtime, to apply a new binary or configuration.

A rollout is a plan in a file. For each node, it checks that the cluster is healthy, drains the node, restarts its
process, waits until the node has caught up, and undrains it. The file records each finished step, so that an
interrupted rollout can be resumed.`,
	}, r.plan(), r.run("run", "Run the plan"), r.run("resume", "Continue an interrupted plan"), r.status())
	group.PersistentFlags().StringVar(&r.file, "file", "rollout.json", "`file` that holds the plan")
	return group
}

type rolloutFlags struct {
	*connection
	file    string
	start   string
	force   bool
	timeout time.Duration
}

// run builds both run and resume, because every step first checks whether it is done.
func (r *rolloutFlags) run(name, short string) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short, Args: usage.Args(cobra.NoArgs)}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		file, err := r.lock()
		if err != nil {
			return err
		}
		defer file.Close()
		plan, err := rollout.Read(vfs.OS{}, r.file)
		if err != nil {
			return err
		}
		executor, err := r.executor(cmd, plan)
		if err != nil {
			return err
		}
		if plan.Next() < 0 { // no error, because a script may resume until it succeeds
			usage.Warn(cmd, "no node was restarted: the plan in %s was already finished; for a new rollout, run ursula ctl rollout plan first", r.file)
			return nil
		}
		var nodes []string
		for _, n := range plan.Nodes {
			nodes = append(nodes, n.ID+" at "+redacted(n.Admin))
		}
		if err := confirm.Ask(cmd, "Restarting the nodes of %s, one at a time: %s", r.file, strings.Join(nodes, ", ")); err != nil {
			return err
		}
		executor.Save = func(p rollout.Plan) error { return r.save(cmd.Context(), p) }
		executor.Progress = func(progress string) { fmt.Fprintln(cmd.ErrOrStderr(), progress) }
		return explain(executor.Run(cmd.Context(), plan))
	}
	cmd.Flags().Var(quantity.DurationFlag(&r.timeout, 5*time.Minute), "timeout", "maximum wait for each step")
	confirm.AddFlag(cmd)
	return cmd
}

// lock keeps other commands from running or replacing the plan, also through a symbolic link, until
// the result is closed.
func (r *rolloutFlags) lock() (io.Closer, error) {
	path, _ := filepath.EvalSymlinks(r.file) // empty if the file does not exist
	return rollout.Open(vfs.OS{}, cmp.Or(path, r.file))
}

// save writes a plan. Its command and its URLs may contain passwords. A finished step is recorded
// even after an interrupt.
func (r *rolloutFlags) save(ctx context.Context, p rollout.Plan) error {
	text, err := p.Encode()
	if err != nil {
		return err
	}
	secret := p.Command != "" || slices.ContainsFunc(p.Nodes, func(n rollout.Node) bool { return strings.Contains(n.Admin, "@") })
	return userfile.File{Path: r.file, Perm: 0o640, Secret: secret}.Write(context.WithoutCancel(ctx), text)
}

func explain(err error) error {
	if stuck := new(rollout.StuckError); errors.As(err, &stuck) {
		return fmt.Errorf("%w; no steps were rolled back; fix this, then run ursula ctl rollout resume", err)
	}
	return err
}

// executor uses the addresses of all nodes in the plan, since one of them may be restarting. An
// explicit --admin must name a node of the plan, which may be another cluster's.
func (r *rolloutFlags) executor(cmd *cobra.Command, p rollout.Plan) (*rollout.Executor, error) {
	var addresses []string
	for _, n := range p.Nodes {
		addresses = append(addresses, n.Admin)
	}
	if cmd.Flags().Changed("admin") && !slices.ContainsFunc(r.admin, func(a string) bool { return slices.Contains(addresses, a) }) {
		return nil, usage.Errorf("%s is not a plan for the nodes at %s: leave --admin out, or choose another --file", r.file, r.target())
	}
	insecure, _ := strconv.ParseBool(os.Getenv("URSULA_CLUSTER_INSECURE")) // invalid text is false
	client, err := r.clientFor(addresses...)
	return &rollout.Executor{
		Cluster: client, Nodes: rollout.Processes{Secret: r.secret(addresses)}, Timeout: r.timeout, Pause: r.pause, Turn: pollsPerTurn * r.pause,
		ClusterInsecure: insecure,
	}, err
}

// pollsPerTurn makes a turn 3 s. Two rollouts notice a change up to a poll apart, and a status may
// take a second.
const pollsPerTurn = 6

func (r *rolloutFlags) status() *cobra.Command {
	cmd := &cobra.Command{Use: "status", Short: "Show the plan, and what its next step waits for", Args: usage.Args(cobra.NoArgs)}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		plan, err := rollout.Read(vfs.OS{}, r.file)
		if err != nil {
			return err
		}
		executor, err := r.executor(cmd, plan)
		if err != nil {
			return err
		}
		now := ""
		if next := plan.Next(); next >= 0 {
			now = executor.Check(cmd.Context(), plan, next).Why
		}
		if listing.WantsJSON(cmd) {
			return listing.JSON(cmd, map[string]any{"plan": plan, "waits_for": now})
		}
		return printPlan(cmd.OutOrStdout(), plan, now)
	}
	listing.AddFlag(cmd)
	return cmd
}

// printPlan lists the steps. now is the status of the next one.
func printPlan(w io.Writer, p rollout.Plan, now string) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "STEP\tNODE\tDO\tSTATE")
	for i, s := range p.Steps {
		state := "-"
		switch {
		case s.Done:
			state = "done"
		case i == p.Next() && now != "":
			state = "next: " + now
		}
		fmt.Fprintf(table, "%d\t%s\t%s\t%s\n", i+1, s.Node, s.Do, state)
	}
	return table.Flush()
}

func (r *rolloutFlags) plan() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "plan",
		Short: "Write a plan; --admin must name every node",
		Args:  usage.Args(cobra.NoArgs),
		RunE:  func(cmd *cobra.Command, _ []string) error { return r.write(cmd) },
	}
	cmd.Flags().StringVar(&r.start, "start", "", "shell `command` that starts node {id}, such as 'systemctl start ursula@{id}'; empty: a supervisor restarts it")
	cmd.Flags().BoolVar(&r.force, "force", false, "replace an unfinished plan")
	return cmd
}

func (r *rolloutFlags) write(cmd *cobra.Command) error {
	file, err := r.lock()
	if err != nil {
		return err
	}
	defer file.Close()
	old, err := rollout.Read(vfs.OS{}, r.file)
	if none := errors.Is(err, fs.ErrNotExist) || errors.Is(err, rollout.ErrEmpty); !none && !r.force && (err != nil || old.Next() >= 0) {
		return usage.Errorf("%s holds an unfinished plan: resume it, or replace it with --force", r.file)
	}
	nodes, err := r.nodes(cmd.Context())
	if err != nil {
		return err
	}
	p := rollout.New(nodes, r.start)
	if err := r.save(cmd.Context(), p); err != nil {
		return err
	}
	return printPlan(cmd.OutOrStdout(), p, "")
}

// nodes identifies the node at each admin address. All members must be among them, because callers
// contact each one directly.
func (c *connection) nodes(ctx context.Context) (nodes []rollout.Node, err error) {
	missing := map[string]bool{}
	found := map[string]bool{}
	for _, address := range c.admin {
		client, err := c.clientFor(address)
		if err != nil {
			return nil, err
		}
		s, err := client.Status(ctx)
		if err == nil && len(s.Members)+len(missing) == 0 {
			s, err = awaitMembers(ctx, client)
		}
		if errors.Is(err, admin.ErrUnreachable) && len(c.admin) > 1 {
			// The error's text would be wrong, because other nodes may answer.
			cause := strings.TrimPrefix(err.Error(), admin.ErrUnreachable.Error()+": ")
			return nil, fmt.Errorf("%s does not answer, and this command needs every node: %s", redacted(address), cause)
		}
		if err != nil {
			return nil, err
		}
		for _, m := range s.Members {
			missing[m.ID] = true
		}
		if !found[s.Node] {
			nodes = append(nodes, rollout.Node{ID: s.Node, Admin: address, First: s.RestartsFirst(s.Node)})
		}
		found[s.Node] = true
	}
	for id := range missing {
		if !found[id] {
			return nil, usage.Errorf("--admin does not name node %s: give the admin URLs of all nodes", id)
		}
	}
	return nodes, nil
}

// awaitMembers returns the first status that lists the members. A node has one about a second after
// its start.
func awaitMembers(ctx context.Context, client *admin.Client) (s admin.Status, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, 10*time.Second, admin.ErrNoStatus)
	defer cancel()
	err = client.Await(ctx, func(now admin.Status) (bool, string) {
		s = now
		return len(s.Members) > 0, ""
	}, func(string) {})
	return s, err
}
