package ctlcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/listing"
	"ursula/cmd/ursula/usage"
	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/placement"
)

func newCluster(c *connection) *cobra.Command {
	return usage.Group(&cobra.Command{
		Use:   "cluster",
		Short: "Show and change the members of the cluster",
	}, newStatus(c), newPlan(c), newVerify(c), newAdd(c), newRemove(c), newReplace(c), newDrain(c), newUndrain(c), newTransfer(c))
}

// change is a membership change. request submits it and returns the member list's version; goal
// tests for its completion.
type change struct {
	request func(context.Context, *admin.Client) (list uint64, err error)
	goal    func(list uint64) admin.Goal
	// wants is checked while waiting, to detect an overriding command.
	wants []expectation
	// warning describes a change that cannot be undone, up to the words "the cluster".
	warning string
	note    string // printed once the change has begun
}

// command builds a subcommand that changes the members. read parses its arguments.
func (c *connection) command(use, short string, args cobra.PositionalArgs, read func(args []string) (change, error)) *cobra.Command {
	var wait waitFlags
	cmd := &cobra.Command{Use: use, Short: short, Args: usage.Args(args)}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		change, err := read(args)
		if err != nil {
			return err
		}
		client, err := c.open()
		if err != nil {
			return err
		}
		if change.warning != "" {
			if err := confirm.Ask(cmd, "%s the cluster at %s", change.warning, c.target()); err != nil {
				return err
			}
		}
		var list uint64
		err = wait.submit(cmd, client, func() (err error) {
			list, err = change.request(cmd.Context(), client)
			return err
		})
		if err != nil {
			return err
		}
		if change.note != "" {
			cmd.PrintErrln("note:", change.note)
		}
		return awaitAtMember(cmd, &wait, client, change, list)
	}
	wait.add(cmd)
	return cmd
}

// awaitAtMember waits for the change that a version of the member list asks for. It fails at once
// if another command overrides the change, or if the node that answers leaves the cluster first.
// That node hears nothing more, so its status would never show the goal.
func awaitAtMember(cmd *cobra.Command, wait *waitFlags, client *admin.Client, c change, list uint64) error {
	var failed error
	err := wait.await(cmd, client, func(s admin.Status) (bool, string) {
		reached, progress := c.goal(list)(s)
		if !reached && s.Departed() {
			failed = fmt.Errorf("node %s has left and cannot see the rest; the change continues: see ursula ctl cluster status at another node", s.Node)
		} else if s.Knows(list) {
			failed = overridden(s, c.wants)
		}
		return reached || failed != nil, progress
	})
	return cmp.Or(err, failed)
}

func newAdd(c *connection) *cobra.Command {
	return c.command("add ID=HOST:PORT", "Add a node with an empty data directory to the cluster", cobra.ExactArgs(1),
		func(args []string) (change, error) {
			p, err := parsePeer(args[0])
			return change{
				wants:   []expectation{staying(p)},
				request: func(ctx context.Context, a *admin.Client) (uint64, error) { return a.Add(ctx, p) },
				goal:    func(list uint64) admin.Goal { return admin.Joined(p.ID, list) },
			}, err
		})
}

// stateCommand builds a subcommand that sets the state of an existing member.
func (c *connection) stateCommand(use, short string, state membership.State, ask func(*admin.Client, context.Context, string) (uint64, error),
	goal func(id string, list uint64) admin.Goal) *cobra.Command {
	return c.command(use, short, cobra.ExactArgs(1), func(args []string) (change, error) {
		return change{
			request: func(ctx context.Context, a *admin.Client) (uint64, error) { return ask(a, ctx, args[0]) },
			goal:    func(list uint64) admin.Goal { return goal(args[0], list) },
			wants:   []expectation{inState(args[0], state)},
		}, usage.Wrap(membership.ValidID(args[0]))
	})
}

// keepDirectory is the advice for a member that goes. The server has the other members' copies
// verified only while that member runs.
const keepDirectory = "if the cluster has no S3 and the node is not running, its disk may have the last good copy of some data. " +
	"Keep its data directory until ursula ctl cold repair has passed"

func newRemove(c *connection) *cobra.Command {
	var acceptLoss bool
	cmd := c.command("remove ID", "Remove a node, whether it is running or not", cobra.ExactArgs(1), func(args []string) (change, error) {
		return change{
			request: func(ctx context.Context, a *admin.Client) (uint64, error) {
				return a.AcceptingLoss(acceptLoss).Remove(ctx, args[0])
			},
			goal:    func(list uint64) admin.Goal { return admin.Left(args[0], list) },
			wants:   []expectation{leaving(args[0])},
			warning: "Removing node " + args[0] + " from",
			note:    keepDirectory,
		}, usage.Wrap(membership.ValidID(args[0]))
	})
	addAcceptLoss(cmd, &acceptLoss)
	confirm.AddFlag(cmd)
	return cmd
}

func newReplace(c *connection) *cobra.Command {
	var acceptLoss bool
	cmd := c.command("replace [ID] ID=HOST:PORT", "Replace a node, or its disk", cobra.RangeArgs(1, 2),
		func(args []string) (change, error) {
			p, err := parsePeer(args[len(args)-1])
			old, wants := p.ID, []expectation{withNewDisk(p)}
			if len(args) == 2 && args[0] != p.ID {
				old, wants = args[0], []expectation{staying(p), leaving(args[0])}
			}
			if err == nil {
				err = usage.Wrap(membership.ValidID(old))
			}
			return change{
				request: func(ctx context.Context, a *admin.Client) (uint64, error) {
					return a.AcceptingLoss(acceptLoss).Replace(ctx, old, p)
				},
				goal:    func(list uint64) admin.Goal { return admin.Replaced(old, p.ID, list) },
				wants:   wants,
				warning: "Replacing node " + old + " and its disk with " + args[len(args)-1] + " in",
				note:    keepDirectory,
			}, err
		})
	addAcceptLoss(cmd, &acceptLoss)
	confirm.AddFlag(cmd)
	cmd.Long = `Replace the disk of a node, or the node itself.

"replace 2=HOST:PORT" lets node 2 rejoin with an empty data directory; stop node 2 first. "replace 2 4=HOST:PORT" adds
node 4 and then removes node 2.`
	return cmd
}

func newDrain(c *connection) *cobra.Command {
	return c.stateCommand("drain ID", "Move all leaderships off a node", membership.Draining, (*admin.Client).Drain, admin.Drained)
}

func newUndrain(c *connection) *cobra.Command {
	return c.stateCommand("undrain ID", "Allow a drained node to lead again", membership.Active, (*admin.Client).Undrain, admin.Undrained)
}

func newTransfer(c *connection) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "transfer GROUP ID",
		Short: "Make a node the leader of a group, until the cluster rebalances",
		Args:  usage.Args(cobra.ExactArgs(2)),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		group, err := strconv.ParseUint(args[0], 10, 32)
		if err != nil {
			return usage.Errorf("%q is not the number of a group", args[0])
		}
		if err := membership.ValidID(args[1]); err != nil {
			return usage.Wrap(err)
		}
		client, err := c.open()
		if err != nil {
			return err
		}
		return client.Transfer(cmd.Context(), uint32(group), args[1])
	}
	return cmd
}

func newPlan(c *connection) *cobra.Command {
	var add, remove []string
	var every bool
	cmd := &cobra.Command{
		Use:   "plan",
		Short: "Show which groups would split or move, and why",
		Long: `Show which groups would split or move, and why. Nothing is changed.

The cluster splits and moves groups automatically. With --add and --remove, the command shows what would happen if nodes
joined or left, and each node's resulting load.`,
		Args: usage.Args(cobra.NoArgs),
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		s, err := c.status(cmd.Context())
		if err != nil {
			return err
		}
		view, now := s.Input()
		if err := simulateMembers(&view, add, remove); err != nil {
			return err
		}
		if listing.WantsJSON(cmd) {
			return listing.JSON(cmd, forecastOf(view, now))
		}
		return printForecast(cmd.OutOrStdout(), view, now, every)
	}
	listing.AddFlag(cmd)
	cmd.Flags().StringArrayVar(&add, "add", nil, "simulate adding node `ID`, or ID=ZONE; repeatable")
	cmd.Flags().StringArrayVar(&remove, "remove", nil, "simulate removing node `ID`; repeatable")
	cmd.Flags().BoolVar(&every, "groups", false, "list all changes, not only the first ones")
	return cmd
}

// simulateMembers adds nodes to a placement input, and marks others as leaving.
func simulateMembers(v *placement.Input, add, remove []string) error {
	find := func(id string) int {
		return slices.IndexFunc(v.Nodes, func(n placement.Node) bool { return n.ID == id })
	}
	for _, text := range add {
		id, zone, _ := strings.Cut(text, "=")
		if err := membership.ValidID(id); err != nil {
			return usage.Wrap(err)
		}
		if find(id) >= 0 {
			return usage.Errorf("node %s is a member already", id)
		}
		v.Nodes = append(v.Nodes, placement.Node{ID: id, Zone: zone, State: membership.Active, Ready: true})
	}
	for _, id := range remove {
		i := find(id)
		if i < 0 {
			return usage.Errorf("node %s is not a member of this cluster", id)
		}
		v.Nodes[i].State = membership.Leaving
	}
	return nil
}

func printForecast(w io.Writer, v placement.Input, now placement.Placement, every bool) error {
	later, end, changes := placement.Forecast(v, now)
	if err := printLoads(w, v, loads(v, now), loads(later, end)); err != nil {
		return err
	}
	if len(changes) == 0 {
		_, err := fmt.Fprintln(w, "\nno group would move")
		return err
	}
	fmt.Fprintln(w, "\nCHANGES")
	for i, c := range changes {
		if i == maxListed && !every {
			fmt.Fprintf(w, "and %d more: --groups lists all\n", len(changes)-i)
			break
		}
		fmt.Fprintln(w, c)
	}
	return nil
}

// forecastOf is printForecast as a JSON document.
func forecastOf(v placement.Input, now placement.Placement) map[string]any {
	later, end, changes := placement.Forecast(v, now)
	before, after := loads(v, now), loads(later, end)
	fields := func(l load) map[string]float64 {
		return map[string]float64{"groups": l.groups, "bytes": l.bytes, "streams": l.streams, "appends_per_second": l.appends}
	}
	nodes, texts := []any{}, []string{}
	for _, n := range v.Nodes {
		nodes = append(nodes, map[string]any{"id": n.ID, "zone": n.Zone, "now": fields(before[n.ID]), "then": fields(after[n.ID])})
	}
	for _, c := range changes {
		texts = append(texts, c.String())
	}
	return map[string]any{"nodes": nodes, "changes": texts}
}

// printLoads writes a row for each node, with its current and its forecast load.
func printLoads(w io.Writer, v placement.Input, before, after map[string]load) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NODE\tZONE\tGROUPS\tGIB\tSTREAMS\tAPPENDS/S")
	for _, n := range v.Nodes {
		b, a := before[n.ID], after[n.ID]
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", n.ID, orDash(n.Zone), trend("%.0f", b.groups, a.groups),
			trend("%.1f", b.bytes/(1<<30), a.bytes/(1<<30)), trend("%.0f", b.streams, a.streams), trend("%.0f", b.appends, a.appends))
	}
	return table.Flush()
}

type load struct{ groups, bytes, streams, appends float64 }

func loads(v placement.Input, p placement.Placement) map[string]load {
	of := map[string]load{}
	for _, g := range v.Groups {
		for _, id := range p.Of(g.ID, g.Voters) {
			l := of[id]
			of[id] = load{l.groups + 1, l.bytes + float64(g.Bytes), l.streams + float64(g.Streams), l.appends + g.Appends}
		}
	}
	return of
}

// trend formats "before -> after", or one number if they are equal.
func trend(format string, before, after float64) string {
	from, to := fmt.Sprintf(format, before), fmt.Sprintf(format, after)
	if from == to {
		return from
	}
	return from + " -> " + to
}
