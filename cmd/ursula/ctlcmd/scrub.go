package ctlcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/usage"
	"ursula/control/admin"
	"ursula/core/base/quantity"
)

func newScrub(c *connection) *cobra.Command {
	var timeout time.Duration
	var acceptLoss bool
	cmd := &cobra.Command{
		Use:   "scrub",
		Short: "Remove the bytes of deleted streams from all files and objects now",
		Long: `Remove the bytes of deleted, expired and trimmed streams from all files and objects now.

Nodes do this automatically within --erase-within, which is seven days by default. The command rewrites the affected cold
objects, deletes unreferenced objects without waiting for --cold-grace, rewrites the journal and the Raft snapshots of every
node, and empties the block caches. Live streams and named backups are not changed.

The command then lists what still holds deleted bytes, such as forks, named backups and nodes that are offline. It exits
with 1 if that list is not empty. Old versions in a versioned S3 bucket also hold deleted bytes, but cause only a warning.

A group that needs a missing object deletes nothing, because an unreferenced object may hold the last copy of the missing
bytes. --accept-loss lets such a group delete objects again.`,
		Args: usage.Args(cobra.NoArgs),
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if timeout <= 0 {
			return usage.Errorf("--timeout must be positive, not %v", timeout)
		}
		client, err := c.open()
		if err != nil {
			return err
		}
		scrub, risk := client.Scrub, ""
		if acceptLoss {
			scrub, risk = client.ScrubAcceptingLoss, ", even if they have the last copy of missing bytes"
		}
		if err := confirm.Ask(cmd, "Removing deleted bytes and unreferenced objects from the cluster at %s%s", c.target(), risk); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeoutCause(cmd.Context(), timeout, scrubTimedOut(timeout))
		defer cancel()
		result, err := scrub(ctx, func(progress string) { fmt.Fprintln(cmd.ErrOrStderr(), progress) })
		if err != nil {
			return err
		}
		return printScrub(cmd.OutOrStdout(), result)
	}
	cmd.Flags().Var(quantity.DurationFlag(&timeout, time.Hour), "timeout", "maximum wait for completion")
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false, "resume deletions in groups that need missing or damaged objects")
	confirm.AddFlag(cmd)
	return cmd
}

// scrubTimedOut is the error of a scrub that has not ended in time.
func scrubTimedOut(timeout time.Duration) error {
	return fmt.Errorf("not complete after %v, so deleted bytes may remain; run the command again. "+
		"Archived objects and denied deletions hold up a scrub: ursula ctl cluster status names archived objects, "+
		"and the cause of overdue deletions (docs/operate/troubleshooting.md#deletions-lag)", timeout)
}

func printScrub(w io.Writer, r *admin.ScrubResult) error {
	holders, versions := scrubHolders(r), oldVersions(r.Nodes)
	if len(holders) == 0 {
		objects := "object"
		if versions != "" {
			objects = "current object"
		}
		_, err := fmt.Fprintf(w, "No file of a node and no %s in the store holds bytes that were deleted before this command.\n%s", objects, versions)
		return err
	}
	fmt.Fprintln(w, "Deleted bytes may still be held by:")
	for _, h := range holders {
		fmt.Fprintln(w, "  "+h)
	}
	fmt.Fprint(w, versions)
	return errors.New("deleted bytes remain; remove what holds them and run the command again")
}

// oldVersions returns a line about the old versions in the store, or "" if it has none. They are no
// error, because no scrub can remove them, and repeating the command would never succeed.
func oldVersions(nodes []admin.NodeScrub) string {
	var unsure []string
	for _, n := range nodes {
		switch {
		case n.Versions != nil && *n.Versions:
			return "warning: the S3 bucket has versioning, or has had it: old versions hold the deleted bytes " +
				"until a lifecycle rule or an operator removes them.\n"
		case n.Versions == nil && n.Done:
			unsure = append(unsure, n.Node)
		}
	}
	if len(unsure) == 0 {
		return ""
	}
	return fmt.Sprintf("warning: if the store is an S3 bucket with versioning, old versions hold the deleted bytes. "+
		"The nodes %v cannot tell: the store did not answer.\n", unsure)
}

// scrubHolders describes everything that still holds deleted bytes, one line each.
func scrubHolders(r *admin.ScrubResult) (lines []string) {
	var forked, expired, damaged, digests admin.Sample
	var backups, stores []string
	for _, g := range r.Groups {
		if !g.Done {
			lines = append(lines, fmt.Sprintf("group %d: no leader has scrubbed its objects", g.Group))
		}
		if g.Held {
			lines = append(lines, fmt.Sprintf("group %d, which keeps what may repair missing or damaged objects; run ursula ctl cold repair, or see --accept-loss", g.Group))
		}
		forked, expired, damaged = joinSamples(forked, g.Forked), joinSamples(expired, g.Expired), joinSamples(damaged, g.Damaged)
		backups = append(backups, g.Backups...)
		digests = joinSamples(digests, g.Digests)
	}
	lines = appendSample(lines, "forks of deleted or trimmed streams", forked)
	lines = append(lines, pinningForks(r.Nodes)...)
	lines = appendSample(lines, "expired streams in their grace period", expired)
	lines = appendSample(lines, "damaged or missing objects, which cannot be rewritten", damaged)
	lines = appendSample(lines, "digests of trimmed streams", digests)
	for _, name := range slices.Compact(slices.Sorted(slices.Values(backups))) {
		lines = append(lines, "backup "+strconv.Quote(name))
	}
	for _, n := range r.Nodes {
		if !n.Done {
			lines = append(lines, fmt.Sprintf("node %s, which is offline: %s", n.Node, n.Unreachable))
		}
		for _, name := range n.Backups {
			lines = append(lines, fmt.Sprintf("backup %q in the directory of node %s", name, n.Node))
		}
		lines, stores = append(lines, n.Holders...), append(stores, n.FormerStores...)
	}
	for _, store := range slices.Compact(slices.Sorted(slices.Values(stores))) {
		lines = append(lines, "the former store "+store)
	}
	if r.EdgeErr != nil {
		lines = append(lines, "the block caches of edges: "+r.EdgeErr.Error())
	}
	return lines
}

// pinningForks describes the forks that keep deleted bytes, one line each. Every replica reports
// its own.
func pinningForks(nodes []admin.NodeScrub) (lines []string) {
	for _, n := range nodes {
		for source, forks := range n.Forks {
			for _, fork := range forks {
				lines = append(lines, fmt.Sprintf("  %q is pinned by the fork %q", source, fork))
			}
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

// maxNamesShown bounds the names in one line.
const maxNamesShown = 20

func joinSamples(a, b admin.Sample) admin.Sample {
	return admin.Sample{Count: a.Count + b.Count, Names: append(a.Names, b.Names...)}
}

func appendSample(lines []string, what string, s admin.Sample) []string {
	if s.Count == 0 {
		return lines
	}
	var names []string
	for _, name := range slices.Sorted(slices.Values(s.Names))[:min(len(s.Names), maxNamesShown)] {
		names = append(names, strconv.Quote(name))
	}
	if more := s.Count - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return append(lines, what+": "+strings.Join(names, ", "))
}
