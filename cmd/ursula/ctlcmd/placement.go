package ctlcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/usage"
	"ursula/control/membership"
	"ursula/control/placement"
)

func newPlan(c *connection) *cobra.Command {
	var add, remove []string
	var every bool
	cmd := &cobra.Command{
		Use:   "plan",
		Short: "Show which groups would split or get other nodes, and why",
		Long: `Show which groups would split or get other nodes, and why. Nothing is changed.

The cluster splits and moves groups by itself when it has to. With --add and --remove the command shows what would happen if
nodes joined or left, and how much each node would have then.`,
		Args: usage.Args(cobra.NoArgs),
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		s, err := c.status(cmd.Context())
		if err != nil {
			return err
		}
		view, now := s.Input()
		if err := suppose(&view, add, remove); err != nil {
			return err
		}
		return printForecast(cmd.OutOrStdout(), view, now, every)
	}
	cmd.Flags().StringArrayVar(&add, "add", nil, "suppose that `ID` has joined, or ID=ZONE; repeatable")
	cmd.Flags().StringArrayVar(&remove, "remove", nil, "suppose that the node `ID` leaves; repeatable")
	cmd.Flags().BoolVar(&every, "groups", false, "list all changes, not only the first ones")
	return cmd
}

// suppose changes the nodes of a view.
func suppose(v *placement.Input, add, remove []string) error {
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
		if i == most && !every {
			fmt.Fprintf(w, "and %d more: --groups lists all\n", len(changes)-i)
			break
		}
		fmt.Fprintln(w, c)
	}
	return nil
}

// printLoads writes a row for each node, with what it has and would have.
func printLoads(w io.Writer, v placement.Input, before, after map[string]load) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NODE\tZONE\tGROUPS\tGIB\tSTREAMS\tAPPENDS/S")
	for _, n := range v.Nodes {
		b, a := before[n.ID], after[n.ID]
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", n.ID, or(n.Zone), trend("%.0f", b.groups, a.groups),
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

// trend writes a number and what becomes of it, or only the number if it stays.
func trend(format string, before, after float64) string {
	from, to := fmt.Sprintf(format, before), fmt.Sprintf(format, after)
	if from == to {
		return from
	}
	return from + " -> " + to
}
