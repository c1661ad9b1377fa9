package storecmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/base/shellquote"
	"ursula/core/node"
	"ursula/core/restore"
	"ursula/core/stream"
)

// printPlan says what a restore keeps and loses.
func printPlan(w io.Writer, r *restore.Report, source coldstore.Description, drill bool) error {
	if err := printGroups(w, r.Groups); err != nil {
		return err
	}
	if r.Deleted > 0 {
		fmt.Fprintf(w, "%d streams were deleted after their last checkpoint, and stay deleted\n", r.Deleted)
	}
	printDropped(w, r.Lost, len(r.Losses) > 0)
	for _, name := range r.Detached {
		fmt.Fprintf(w, "trimmed: the fork %q keeps only its own bytes, because what it reads of its source is not there\n", name)
	}
	for _, file := range r.Repaired {
		fmt.Fprintf(w, "repaired: %s is damaged, and all of its entries are recovered\n", file)
	}
	printArchived(w, r.Archived)
	if r.Rebuilt > 0 {
		fmt.Fprintf(w, "found: %d bytes of streams whose objects are missing or damaged are in other objects\n", r.Rebuilt)
	}
	for _, name := range r.Renamed {
		fmt.Fprintf(w, "renamed: a backup with the name of another one is kept as %s\n", name)
	}
	for _, name := range r.Unfinished {
		fmt.Fprintf(w, "unfinished: the backup %q lacks parts, and keeps objects. Once the node runs, delete it: %s\n",
			name, shellquote.Join("ursula", "ctl", "backup", "delete", name))
	}
	printLosses(w, r)
	printFallback(w, r.Fallback)
	if r.Uncovered > 0 {
		fmt.Fprintf(w, "warning: %d of %d groups are in none of these directories, and lack all appends after their last checkpoint. "+
			"If other nodes have survived, pass their directories too\n", r.Uncovered, len(r.Groups))
	}
	if r.Replaces {
		fmt.Fprintln(w, "warning: this replaces an earlier restore into the same store, whose data directory is then useless. "+
			"Start only the new directory. Two copies need two stores: see --to")
	}
	printSettings(w, r.Settings, drill)
	if r.Webhooks > 0 && !drill {
		fmt.Fprintf(w, "warning: once the node starts, %d subscriptions call the original's webhooks with the original's keys, "+
			"and may repeat finished jobs. Unless this node replaces the original, use --drill\n", r.Webhooks)
	}
	printKept(w, r, source)
	return nil
}

func printFallback(w io.Writer, older string) {
	if older != "" {
		fmt.Fprintf(w, "warning: the newest backup of this name is incomplete, so this is the older backup %q\n", older)
	}
}

func printKept(w io.Writer, r *restore.Report, source coldstore.Description) {
	if r.Kept != "" {
		fmt.Fprintf(w, "the state that %s has now is kept as the backup %s, until you delete that; a dry run or a refused plan makes no backup\n", source, r.Kept)
	}
}

// printSettings names the buckets whose settings the operator should check.
func printSettings(w io.Writer, s restore.Settings, drill bool) {
	settings := "bucket settings"
	if len(s.KeptPrivate) > 0 {
		settings = "the other bucket settings"
		fmt.Fprintln(w, "private: these buckets were made private or deleted later, so they are restored without public_read:", strings.Join(s.KeptPrivate, ", "))
	}
	if len(s.Public)+len(s.Deleting) == 0 {
		return
	}
	fmt.Fprintf(w, "check: %s are as of %s UTC, and any later change is undone, also for newer data\n", settings, s.AsOf.UTC().Format(time.DateTime))
	if len(s.Public) > 0 {
		fmt.Fprintln(w, "check: anybody can read these buckets once the node serves:", strings.Join(s.Public, ", "))
	}
	if len(s.Deleting) > 0 {
		when := "the node starts"
		if drill {
			when = "the drill is promoted"
		}
		fmt.Fprintf(w, "check: these buckets expire, trim or compact streams once %s: %s\n", when, strings.Join(s.Deleting, ", "))
	}
}

func printLosses(w io.Writer, r *restore.Report) {
	for _, loss := range r.Losses {
		fmt.Fprintln(w, "lost:", loss)
	}
}

// printRestored prints the summary, without a final newline.
func printRestored(w io.Writer, r *restore.Report, store coldstore.Description) {
	if r.Copied > 0 {
		fmt.Fprintf(w, "copied %d bytes to %s\n", r.Copied, store)
	}
	if r.TakesOver {
		printUnchecked(w, earlierObjects, store)
	}
	var streams int
	var bytes uint64
	for _, g := range r.Groups {
		streams, bytes = streams+g.Streams, bytes+g.Bytes
	}
	except := ""
	if len(r.Losses) > 0 {
		except = " except for the losses listed above"
	}
	fmt.Fprintf(w, "\n%d streams with %d bytes are back%s, as of the last change of each group.", streams, bytes, except)
	if r.Uncovered > 0 {
		fmt.Fprintf(w, " %d groups may have lost acknowledged appends: see the warning above.", r.Uncovered)
	}
}

const earlierObjects = "any objects that the store already had"

// printUnchecked says that a command has relied on the objects that it found in a store.
func printUnchecked(w io.Writer, objects string, store coldstore.Description) {
	command := append([]string{"ursula", "ctl", "cold", "verify"}, storeFlags("--from", store)...)
	fmt.Fprintln(w, "note: the contents of", objects, "were not checked. To check them:", shellquote.Join(command...))
}

func printNextStep(w io.Writer, o node.Options, store coldstore.Description) error {
	command := []string{"ursula", "serve", "--data", o.Dir}
	if store.URL != "" {
		command = append(command, storeFlags("--cold", store)...)
	}
	if o.NodeID != node.DefaultNodeID {
		command = append(command, "--node-id", o.NodeID)
	}
	_, err := fmt.Fprintf(w, " To go on:\n\n  %s\n", shellquote.Join(command...))
	return err
}

// storeFlags returns the arguments that name a store in the given flag, and say how to reach it.
func storeFlags(flag string, store coldstore.Description) []string {
	words := []string{flag, store.URL}
	if !store.Shared() {
		return words
	}
	for _, f := range [][2]string{{"endpoint", store.Endpoint}, {"region", store.Region}, {"kms-key", store.KMSKey}} {
		if f[1] != "" {
			words = append(words, "--s3-"+f[0], f[1])
		}
	}
	if store.PathStyle {
		words = append(words, "--s3-path-style")
	}
	return words
}

// printGroups prints a table of groups, with their origins if any is a data directory.
func printGroups(w io.Writer, groups []restore.Group) error {
	if len(groups) == 0 {
		return nil // a store of copies
	}
	origins := slices.ContainsFunc(groups, func(g restore.Group) bool { return g.From != "" && g.From != restore.TheStore })
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(columns, from string) {
		if origins {
			columns += "\t" + cmp.Or(from, "-")
		}
		fmt.Fprintln(table, columns)
	}
	row("GROUP\tLAST CHANGE\tSTREAMS\tBYTES", "FROM")
	for i, g := range groups {
		last := "-"
		if !g.LastChange.IsZero() {
			last = g.LastChange.UTC().Format(time.DateTime)
		}
		row(fmt.Sprintf("%d\t%s\t%d\t%d", i, last, g.Streams, g.Bytes), g.From)
	}
	return table.Flush()
}

// printDropped names the forks that lack their source. Without damage, the only cause is that
// groups are saved at different moments. That needs no --partial, so it is not listed as a loss.
func printDropped(w io.Writer, forks []stream.Name, damage bool) {
	format := "skipped: the fork %q is newer than the saved state of its source, or was deleted before that was saved\n"
	if damage {
		format = "lost: the fork %q, because what it reads of its source is not there\n"
	}
	for _, name := range forks {
		fmt.Fprintf(w, format, name)
	}
}

// archiveAdvice follows a list of archived objects.
const archiveAdvice = "archived objects are not lost, but cannot be read: restore them, and move them to a storage class that needs no restore " +
	"(docs/operate/lost-objects.md#archived-objects)"

func printArchived(w io.Writer, keys []string) {
	for _, key := range keys {
		fmt.Fprintln(w, "archived:", key)
	}
	if len(keys) > 0 {
		fmt.Fprintln(w, "note:", archiveAdvice)
	}
}
