package ctlcmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/usage"
	"ursula/control/admin"
	"ursula/control/rollout"
	"ursula/core/base/quantity"
)

func newVerify(c *connection) *cobra.Command {
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Compare the replicas of every group; --admin must name every node",
		Long: `Compare the replicas of every group; --admin must name every node.

Each node hashes its state of a group at the same log entry, while writes continue. A difference means that the replicas have
diverged, which should never happen. The command fails if replicas differ, or if some could not be compared in time.`,
		Args: usage.Args(cobra.NoArgs),
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		nodes, err := c.nodes(cmd.Context())
		if err != nil {
			return err
		}
		return c.verify(cmd, nodes, timeout)
	}
	cmd.Flags().Var(quantity.DurationFlag(&timeout, 30*time.Second), "timeout", "maximum time to spend on each group")
	return cmd
}

// comparison is that of a group's replicas, with the nodes that have them.
type comparison struct {
	admin.Comparison
	nodes []rollout.Node
}

func (c *connection) verify(cmd *cobra.Command, nodes []rollout.Node, timeout time.Duration) error {
	client, err := c.open()
	if err != nil {
		return err
	}
	status, err := client.Status(cmd.Context())
	if err != nil {
		return err
	}
	clients, err := c.each(nodes)
	if err != nil {
		return err
	}
	var all []comparison
	for _, g := range status.Groups {
		of := comparison{}
		var asked []*admin.Client
		for i, n := range nodes {
			if slices.Contains(status.Replicas(g), n.ID) {
				of.nodes, asked = append(of.nodes, n), append(asked, clients[i])
			}
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
		of.Comparison = admin.Verify(ctx, g.ID, asked)
		cancel()
		all = append(all, of)
	}
	if err := printComparisons(cmd.OutOrStdout(), all); err != nil {
		return err
	}
	return summarize(all)
}

// each opens a client for each node.
func (c *connection) each(nodes []rollout.Node) (clients []*admin.Client, err error) {
	for _, n := range nodes {
		client, err := c.to(n.Admin)
		if err != nil {
			return nil, err
		}
		clients = append(clients, client)
	}
	return clients, nil
}

// printComparisons writes a row for each group, and one for each of its replicas if
// they are not known to agree.
func printComparisons(w io.Writer, all []comparison) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "GROUP\tNODE\tAPPLIED\tBYTES\tSHA256\tVERDICT")
	for _, c := range all {
		if c.Verdict == admin.Agree {
			printDigest(table, "all", c.Comparison, 0)
			continue
		}
		for i, n := range c.nodes {
			printDigest(table, n.ID, c.Comparison, i)
		}
	}
	return table.Flush()
}

func printDigest(w io.Writer, node string, c admin.Comparison, i int) {
	d := c.Digests[i]
	fmt.Fprintf(w, "%d\t%s\t%d\t%d\t%s\t%s\n", c.Group, node, d.Applied, d.Bytes, or(fmt.Sprintf("%.16s", d.SHA256)), c.Verdict)
}

// summarize is nil if all replicas agree.
func summarize(all []comparison) error {
	var differ, undecided int
	why := ""
	for _, c := range all {
		switch c.Verdict {
		case admin.Differ:
			differ++
		case admin.Undecided:
			undecided++
			why = c.String()
		}
	}
	switch {
	case differ > 0:
		return fmt.Errorf("the replicas of %d of %d groups differ", differ, len(all))
	case undecided > 0:
		return fmt.Errorf("%d of %d groups could not be compared; %s", undecided, len(all), why)
	}
	return nil
}
