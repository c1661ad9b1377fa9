package ctlcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/usage"
	"ursula/control/admin"
	"ursula/control/placement"
	"ursula/control/rollout"
	"ursula/core/base/quantity"
)

var errUnhealthy = errors.New("the status has problems")

func newStatus(c *connection) *cobra.Command {
	var asJSON, groups bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show problems, members, groups and changes in progress",
		Long:  "Show problems, members, groups and changes in progress. The exit status is 1 unless the cluster is healthy, also with --json.",
		Args:  usage.Args(cobra.NoArgs),
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client, err := c.open()
		if err != nil {
			return err
		}
		s, err := client.AnyStatus(cmd.Context())
		if err != nil {
			return err
		}
		if asJSON {
			encoder := json.NewEncoder(cmd.OutOrStdout())
			encoder.SetIndent("", "  ")
			err = encoder.Encode(withVerdict(s))
		} else {
			err = printStatus(cmd.OutOrStdout(), s, groups)
		}
		if err == nil && len(admin.Problems(s)) > 0 {
			return errUnhealthy
		}
		return err
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print everything as JSON")
	cmd.Flags().BoolVar(&groups, "groups", false, "list all groups, not only those with changes in progress")
	return cmd
}

func printStatus(w io.Writer, s admin.Status, everyGroup bool) error {
	if s.Standalone {
		fmt.Fprintf(w, "standalone node %s, %d groups (%s)\n", s.Node, len(s.Groups), s.Version)
	} else {
		fmt.Fprintf(w, "cluster %s, %d groups, as node %s sees it (%s)\n", s.Cluster, len(s.Groups), s.Node, s.Version)
	}
	printVerdict(w, s)
	fmt.Fprintln(w)
	if err := printMembers(w, s); err != nil {
		return err
	}
	if err := printBills(w, s); err != nil {
		return err
	}
	printOutlook(w, s)
	printUpgrade(w, s)
	if err := printGroups(w, s, everyGroup); err != nil {
		return err
	}
	printSplits(w, s)
	if lines := s.Dominated(); len(lines) > 0 {
		fmt.Fprintf(w, "\nNOT SPLIT\n%s\n", strings.Join(lines, "\n"))
	}
	for i, m := range s.Moves {
		if i == 0 {
			fmt.Fprintln(w, "\nMOVING")
		}
		if i == maxListed && !everyGroup {
			fmt.Fprintf(w, "and %d more\n", len(s.Moves)-i)
			break
		}
		fmt.Fprintln(w, m)
	}
	return nil
}

// printUpgrade names the members that keep the cluster below a feature version that others support.
func printUpgrade(w io.Writer, s admin.Status) {
	var newest uint64
	for _, m := range s.Members {
		newest = max(newest, m.Features.Supported)
	}
	var awaited []string
	for _, m := range s.Members {
		if m.Disk != "" && m.Features.Supported < newest {
			awaited = append(awaited, m.ID)
		}
	}
	if newest > s.FeatureVersion && len(awaited) > 0 {
		fmt.Fprintf(w, "\nfeature version %d; version %d waits for nodes that are down or not upgraded: %s\n",
			s.FeatureVersion, newest, strings.Join(awaited, ", "))
	}
}

// printSplits lists the groups that are splitting: one at a time, unless an operator requested
// more.
func printSplits(w io.Writer, s admin.Status) {
	title := "\nSPLITTING\n"
	for _, g := range s.Groups {
		if g.Into != 0 {
			fmt.Fprintf(w, "%sgroup %d, into %d and %d\n", title, g.ID, g.ID, g.Into)
			title = ""
		}
	}
}

// maxListed is how many groups and moves are listed unless all are asked for.
const maxListed = 20

func printMembers(w io.Writer, s admin.Status) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	zones := slices.ContainsFunc(s.Members, func(m placement.MemberStatus) bool { return m.Zone != "" })
	zone := func(text string) string {
		if !zones {
			return ""
		}
		return "\t" + text
	}
	fmt.Fprintln(table, "NODE\tADDRESS"+zone("ZONE")+"\tSTATE\tSINCE\tANSWERS\tLEADS\tVOTES\tLEARNS\tLAG\tNOTE")
	for _, m := range s.Members {
		answers := "yes"
		if !m.Reachable {
			answers = "no"
		}
		since := m.Since.UTC().Format(time.DateTime)
		if s.Standalone {
			since, m.Disk = "-", "-" // both come from a member list
		}
		fmt.Fprintf(table, "%s\t%s%s\t%s\t%s\t%s\t%d\t%d\t%d\t%d\t%s\n", m.ID, m.Address, zone(orDash(m.Zone)), m.State,
			since, answers, m.Leads, m.Votes, m.Learns, m.Lag, note(m))
	}
	return table.Flush()
}

func note(m placement.MemberStatus) string {
	var notes []string
	switch {
	case m.Replaced:
		notes = append(notes, "another disk takes its place")
	case m.Disk == "":
		notes = append(notes, "has not come yet")
	case m.Gone && m.Votes == 0:
		notes = append(notes, "others have its groups")
	}
	notes = append(notes, m.Health.Notes()...)
	if cold := m.Cold.String(); cold != "" && !m.LockedOut() {
		notes = append(notes, cold)
	}
	return orDash(oneLine(strings.Join(notes, "; ")))
}

// oneLine joins the lines of a text, such as those of an error with several causes.
func oneLine(text string) string { return strings.ReplaceAll(text, "\n", "; ") }

// printGroups lists all groups, or only those that are leaderless, moving or mismatched.
func printGroups(w io.Writer, s admin.Status, every bool) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	listed := 0
	for _, g := range s.Groups {
		if !every && g.Leader != "" && !s.Moving(g) && len(g.Mismatched) == 0 {
			continue
		}
		if listed == 0 {
			fmt.Fprintln(table, "\nGROUP\tLEADER\tVOTERS\tLEARNERS\tLAG")
		}
		listed++
		if listed > maxListed && !every {
			continue
		}
		fmt.Fprintf(table, "%d\t%s\t%s\t%s\t%d\n", g.ID, orDash(g.Leader), orDash(strings.Join(g.Voters, ",")), orDash(strings.Join(g.Learners, ",")), g.Lag)
	}
	if err := table.Flush(); err != nil || every || listed <= maxListed {
		return err
	}
	_, err := fmt.Fprintf(w, "and %d more: --groups lists all\n", listed-maxListed)
	return err
}

func orDash(text string) string { return cmp.Or(text, "-") }

// statusReport is what cluster status prints as JSON.
type statusReport struct {
	admin.Status
	Healthy  bool     `json:"healthy"`
	Problems []string `json:"problems"`
	Warnings []string `json:"warnings"`
}

func withVerdict(s admin.Status) statusReport {
	problems := admin.Problems(s)
	return statusReport{s, len(problems) == 0, problems, admin.Warnings(s)}
}

// printVerdict writes "healthy", or a line for each problem, and then the warnings.
func printVerdict(w io.Writer, s admin.Status) {
	problems := admin.Problems(s)
	if len(problems) == 0 {
		fmt.Fprintln(w, "healthy")
	}
	for _, p := range problems {
		fmt.Fprintf(w, "not healthy: %s\n", oneLine(p))
	}
	for _, warning := range admin.Warnings(s) {
		fmt.Fprintf(w, "warning: %s\n", warning)
	}
}

// printOutlook writes the two values that are worth watching before they become a problem.
func printOutlook(w io.Writer, s admin.Status) {
	separator := "\n"
	if lag, known := s.StoreLag(); known {
		fmt.Fprintf(w, "\nage of the oldest change that is not in the object store: %v\n", lag)
		separator = ""
	}
	if node, c := s.FirstCertificate(); node != "" {
		fmt.Fprintf(w, "%sfirst certificate to expire: %q (%s) of node %s, at %s\n",
			separator, c.Subject, c.Use, node, c.Expires.UTC().Format(time.RFC3339))
	}
}

// printBills lists each member's billable object store requests, or their sum in a large cluster.
func printBills(w io.Writer, s admin.Status) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	listed, members := false, s.Members
	if len(members) > maxListed {
		members = []placement.MemberStatus{{ID: "all", Bill: total(members)}}
	}
	for _, m := range members {
		b := m.Bill
		if b == (placement.Bill{}) {
			continue
		}
		if !listed {
			fmt.Fprintln(table, "\nREQUESTS TO S3 SINCE THE START\nNODE\tPUT\tLIST\tGET\tSTAT\tDELETE\tCOST")
			listed = true
		}
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%d\t%d\t$%.4f\n", m.ID, b.Puts, b.Lists, b.Gets, b.Stats, b.Deletes, b.Dollars)
	}
	return table.Flush()
}

func total(members []placement.MemberStatus) (sum placement.Bill) {
	for _, m := range members {
		sum.Gets += m.Bill.Gets
		sum.Stats += m.Bill.Stats
		sum.Puts += m.Bill.Puts
		sum.Deletes += m.Bill.Deletes
		sum.Lists += m.Bill.Lists
		sum.Dollars += m.Bill.Dollars
	}
	return sum
}

// verifyPerStream is added to the default timeout of verify. Under writes, a group is hashed
// several times, at 2 µs for each stream.
const verifyPerStream = 15 * time.Microsecond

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
	cmd.Flags().Var(quantity.DurationFlag(&timeout, 30*time.Second), "timeout", "maximum time to spend on each group; the default grows by 15s for each million streams in it")
	return cmd
}

// comparison is the result of comparing a group's replicas, with the nodes that have them.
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
	if len(status.Groups) == 0 {
		return admin.ErrNoStatus
	}
	clients, err := c.clientsFor(nodes)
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
		if replicas := status.Replicas(g); len(asked) < max(len(replicas), 1) {
			// The members have changed, or were not known yet.
			return fmt.Errorf("group %d is on the nodes %v, and --admin names %d of them", g.ID, replicas, len(asked))
		}
		limit := timeout
		if !cmd.Flags().Changed("timeout") {
			limit += time.Duration(g.Streams) * verifyPerStream
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), limit)
		of.Comparison = admin.Verify(ctx, g.ID, asked)
		cancel()
		all = append(all, of)
	}
	if err := printComparisons(cmd.OutOrStdout(), all); err != nil {
		return err
	}
	return summarize(all)
}

func (c *connection) clientsFor(nodes []rollout.Node) (clients []*admin.Client, err error) {
	for _, n := range nodes {
		client, err := c.clientFor(n.Admin)
		if err != nil {
			return nil, err
		}
		clients = append(clients, client)
	}
	return clients, nil
}

// printComparisons writes a row for each group, and one for each of its replicas if they are not
// known to agree.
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
	fmt.Fprintf(w, "%d\t%s\t%d\t%d\t%s\t%s\n", c.Group, node, d.Applied, d.Bytes, orDash(fmt.Sprintf("%.16s", d.SHA256)), c.Verdict)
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
