package storecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/usage"
	"ursula/core/base/shellquote"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/repair"
	"ursula/core/restore"
	"ursula/core/stream"
)

// NewRepair returns `cold repair`. connect returns the cluster that the command line names.
func NewRepair(connect func(context.Context) (repair.Cluster, error)) *cobra.Command {
	var from, accept []string
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "repair [--from STORE] [--dry-run] [OBJECT...]",
		Short: "Repair the missing and damaged objects of a running cluster",
		Long: `Repair the missing and damaged objects of a running cluster.

The command searches the cluster's store with its backups and old versions, the members' disks, former stores, each --from, and the nodes' caches.
If it finds a complete copy of an object, it restores the object under its key. Otherwise it takes the streams' bytes from
other objects. It uses a copy only if it can prove that the bytes are the same. The command reads S3 with this machine's
credentials, and only the nodes write.

If an intact copy has no proof, the report calls it unproven, and prints the command with --accept-copy that takes it.
A copy from another history gives readers wrong bytes, so first read which keys may have been used twice:
docs/reference/object-store.md#reused-keys.

Nodes that keep objects on their own disks first read all their copies and repair the damaged ones. --dry-run skips this step.

In S3, the command finds all missing objects, but only those damaged objects that the nodes have noticed. To find the others,
first run 'ursula ctl cold verify'. It reads every object, and prints a repair command with the keys of the damaged OBJECTs.

You can interrupt the command and run it again. If it cannot repair or check everything, it lists the rest and exits with 1.`,
		Example: `  ursula ctl cold repair --dry-run
  ursula ctl cold repair --from s3://other-bucket/ursula`,
		Args: usage.Args(checkObjectKeys),
	}
	cmd.RunE = func(cmd *cobra.Command, keys []string) (err error) {
		for _, name := range accept {
			if !repair.IsCopyName(name) {
				return usage.Errorf("--accept-copy %q is not the name of a copy: take it from the report of a repair", name)
			}
		}
		list := new(sourceList)
		defer list.close()
		for _, url := range from {
			d, _, err := verifiedStore(cmd, url)
			if err != nil {
				return err
			}
			if !slices.Contains(list.from, d) { // a data directory can be locked only once
				list.from = append(list.from, d)
			}
		}
		list.region = cmd.Flags().Lookup("s3-region").Value.String()
		if list.cluster, err = connect(cmd.Context()); err != nil {
			return err
		}
		p := repairPrinter{out: cmd.OutOrStdout(), notes: cmd.ErrOrStderr(), dryRun: dryRun}
		var progress repair.Progress
		var summary repair.Summary
		var acceptable []string
		err = p.withCheckedCopies(cmd.Context(), list.cluster, keys, func(keys []string) (err error) {
			stop := everyNowAndThen(func() {
				cmd.PrintErrf("progress: %d of %d groups; %d of %d lacking objects have a whole copy; %d MiB rebuilt, %d MiB read\n",
					progress.GroupsDone.Load(), progress.Groups.Load(), progress.Objects.Load(), progress.Lacking.Load(), progress.Bytes.Load()>>20, progress.Read.Load()>>20)
			})
			summary, err = repair.Run(cmd.Context(), list.cluster, repair.Options{
				Open:     list.open,
				Suspects: keys,
				DryRun:   dryRun,
				Accept:   accept,
				Report: func(e repair.Event) {
					p.event(e)
					if e.Kind == repair.Acceptable {
						p.unproven = true
						if !e.Rivals {
							acceptable = append(acceptable, e.Copy)
						}
					}
				},
				Progress: &progress,
			})
			stop()
			return err
		})
		if err != nil && cmd.Context().Err() != nil {
			err = errors.New("interrupted; repeat the command to continue")
		}
		if len(acceptable) > 0 {
			fmt.Fprintf(p.out, "if the cluster's disks and store were never rolled back under release 0.6 or earlier, accept the copies that have no rival with:\n  %s\n",
				acceptCommand(cmd, keys, acceptable))
		}
		return p.end(summary, err)
	}
	cmd.Flags().StringArrayVar(&from, "from", nil, "a further `store` to search, such as a copied backup: s3://BUCKET/PREFIX or dir:PATH of a store or data directory; may be repeated")
	cmd.Flags().StringArrayVar(&accept, "accept-copy", nil, "take this unproven `copy` of an object, by the name that a report has printed; may be repeated")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "read the copies and predict the result, but change nothing")
	config.AddStoreFlags(cmd.Flags())
	return cmd
}

// acceptCommand returns the command line that repeats a repair, and accepts further copies.
func acceptCommand(cmd *cobra.Command, keys, copies []string) string {
	words := []string{cmd.CommandPath()}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			if f.Name != "dry-run" {
				words = append(words, "--"+f.Name+"="+shellquote.Word(value))
			}
		}
	})
	for _, name := range slices.Sorted(slices.Values(copies)) {
		words = append(words, "--accept-copy="+shellquote.Word(name))
	}
	for _, key := range keys {
		words = append(words, shellquote.Word(key))
	}
	return strings.Join(words, " ")
}

func checkObjectKeys(_ *cobra.Command, keys []string) error {
	for _, key := range keys {
		if _, ok := coldobject.ParseAnyKey(key); !ok {
			return fmt.Errorf("%q is not the key of a cold object, such as g00000/0000000100000001.cold", key)
		}
	}
	if len(keys) > repair.MaxSuspects {
		return fmt.Errorf("name at most %d objects at a time", repair.MaxSuspects)
	}
	return nil
}

// adviseRepair prints the command that repairs what a verification has found.
func adviseRepair(w io.Writer, all []error) {
	damage := slices.DeleteFunc(slices.Clone(all), func(err error) bool { return errors.Is(err, restore.ErrUnneeded) })
	if n := len(all) - len(damage); n > 0 {
		fmt.Fprintf(w, "nothing needs %d of the damaged objects: the nodes delete them after the grace period, or ursula ctl scrub does now\n", n)
	}
	if len(damage) == 0 {
		return
	}
	var keys []string
	for _, err := range damage {
		if corrupt, ok := errors.AsType[*coldobject.CorruptionError](err); ok {
			keys = append(keys, corrupt.Object)
		}
	}
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	fmt.Fprintln(w, "if a running cluster uses this store, its nodes may not know of this damage, so repair it with:")
	for first := true; first || len(keys) > 0; first = false {
		n := min(len(keys), repair.MaxSuspects)
		command := append([]string{"ursula", "ctl", "cold", "repair"}, keys[:n]...)
		fmt.Fprintf(w, "  %s\n", shellquote.Join(command...))
		keys = keys[n:]
	}
}

// repairPrinter prints the events of a repair.
type repairPrinter struct {
	out, notes io.Writer
	dryRun     bool
	unproven   bool // the report names a copy that --accept-copy can take
}

func (p repairPrinter) event(e repair.Event) {
	repaired := "repaired:"
	if p.dryRun {
		repaired = "would repair:"
	}
	lost := "lost:"
	if e.Unreachable {
		lost = "unreachable:"
	}
	switch e.Kind {
	case repair.PutBack:
		fmt.Fprintf(p.out, "%s %s, from %s\n", repaired, e.Key, e.Source)
	case repair.Salvaged:
		fmt.Fprintf(p.out, "%s %d readable bytes have moved out of %s\n", repaired, e.Bytes, e.Key)
	case repair.Rebuilt:
		fmt.Fprintf(p.out, "%s %s, from %s\n", repaired, describeSpan(e), e.Source)
	case repair.Renewed:
		fmt.Fprintf(p.out, "%s %s, from the nodes' state\n", repaired, e.Key)
	case repair.NotNeeded:
		fmt.Fprintf(p.out, "not repaired: nothing needs %s; the nodes delete it after the grace period, or ursula ctl scrub does now\n", e.Key)
	case repair.LostBytes:
		fmt.Fprintf(p.out, "%s %s\n", lost, describeSpan(e))
	case repair.LostObject:
		if len(e.Backups) == 0 {
			fmt.Fprintf(p.out, "%s %s, which a restore needs\n", lost, e.Key)
		}
		for _, backup := range e.Backups {
			fmt.Fprintf(p.out, "%s backup %s: %s\n", lost, backup, e.Key)
		}
	case repair.Archived:
		fmt.Fprintln(p.out, "archived:", e.Key)
	case repair.Unchecked:
		what := e.Key
		if len(e.Backups) > 0 {
			what = "backup " + e.Backups[0]
		}
		fmt.Fprintf(p.out, "not checked: %s: %v\n", what, e.Err)
	case repair.Searched:
		if e.Err == nil {
			fmt.Fprintf(p.out, "searched: %s\n", e.Source)
		} else {
			fmt.Fprintf(p.out, "searched in part: %s: %v\n", e.Source, e.Err)
		}
	case repair.NotSearched:
		fmt.Fprintf(p.out, "not searched: %s: %v\n", e.Source, e.Err)
	case repair.Empty:
		fmt.Fprintf(p.out, "empty: %s\n", e.Source)
	case repair.Unproven:
		fmt.Fprintf(p.out, "unproven: %s has bytes at lost positions, but no proof that they are the same\n", e.Source)
	case repair.Acceptable:
		rivals := ""
		if e.Rivals {
			rivals = "; it has a rival with other bytes, so at most one of them is right"
		}
		fmt.Fprintf(p.out, "unproven: %s has the copy %s, whose key may have been used twice%s\n", e.Source, e.Copy, rivals)
	case repair.Rejected:
		fmt.Fprintf(p.notes, "not used: %s in %s: %v\n", e.Key, e.Source, e.Err)
	case repair.Waiting:
		fmt.Fprintf(p.notes, "trying again: %v\n", e.Err)
	}
}

func describeSpan(e repair.Event) string {
	name := e.Span.Name
	if owner, ok := strings.CutSuffix(name, string(stream.Name("").Snapshot())); ok {
		return fmt.Sprintf("stream %q: %d bytes of its snapshot", owner, e.Bytes)
	}
	if owner, ok := strings.CutSuffix(name, string(stream.Name("").Fold())); ok {
		return fmt.Sprintf("stream %q: %d bytes of its fold", owner, e.Bytes)
	}
	if e.Span.To == "" {
		return fmt.Sprintf("stream %q: %d bytes from offset %s; the bytes after them cannot be read yet", name, e.Bytes, e.Span.From)
	}
	joined := ""
	if e.Joined {
		joined = ", without the boundaries between their appends"
	}
	return fmt.Sprintf("stream %q: %d bytes from offset %s to %s%s", name, e.Bytes, e.Span.From, e.Span.To, joined)
}

// end prints the summary, and returns the command's error.
func (p repairPrinter) end(s repair.Summary, err error) error {
	done, verdict := "put back %d objects, and rebuilt %d bytes of streams", "; nothing is lacking"
	if p.dryRun {
		done, verdict = "would put back %d objects, and rebuild %d bytes of streams", "; nothing would be lacking"
	}
	if s.Unpredicted > 0 {
		verdict = "; more may be lacking"
		fmt.Fprintln(p.notes, "note: a dry run cannot see which objects a backup needs while its parts or tables are lost, "+
			"so the repair may find further losses, or further copies to accept")
	}
	switch {
	case err == nil:
		_, err = fmt.Fprintf(p.out, done+verdict+"\n", s.Objects, s.Bytes)
		fmt.Fprintln(p.notes, "note: in S3 and in a dry run, damage inside objects that nobody has read is unknown: ursula ctl cold verify finds it")
		return err
	case s != repair.Summary{}:
		fmt.Fprintf(p.out, done+"\n", s.Objects, s.Bytes)
	}
	if !errors.Is(err, repair.ErrLacking) {
		return fmt.Errorf("repair: %w", err)
	}
	unreadable := adviseOnUnreadable(s)
	if s.LostBytes == 0 && s.LostObjects == 0 {
		return fmt.Errorf("%w: %s", err, unreadable)
	} else if unreadable != "" {
		fmt.Fprintln(p.notes, "note:", unreadable)
	}
	return fmt.Errorf("%w: no proven copy was found of %s. %s (docs/operate/lost-objects.md)",
		err, describeLosses(s), p.adviseOnLosses(s))
}

// describeLosses counts what has no proven copy.
func describeLosses(s repair.Summary) string {
	var losses []string
	if s.LostBytes == 1 {
		losses = append(losses, "1 byte of a stream")
	} else if s.LostBytes > 1 {
		losses = append(losses, fmt.Sprintf("%d bytes of streams", s.LostBytes))
	}
	if s.LostObjects == 1 {
		losses = append(losses, "1 object that a backup or a checkpoint needs")
	} else if s.LostObjects > 1 {
		losses = append(losses, fmt.Sprintf("%d objects that backups or checkpoints need", s.LostObjects))
	}
	return strings.Join(losses, ", and of ")
}

// adviseOnLosses returns the next step. It suggests the deletion of a backup only if no copy is in
// sight, and all backups could be checked.
func (p repairPrinter) adviseOnLosses(s repair.Summary) string {
	switch {
	case s.Unread == 1:
		return "1 place could not be searched completely, and may have copies"
	case s.Unread > 1:
		return fmt.Sprintf("%d places could not be searched completely, and may have copies", s.Unread)
	case p.unproven:
		return "Check whether --accept-copy may take the unproven copies, or name further copies with --from. " +
			"Once a backup has its tables back, the repair may report further copies to accept"
	case s.LostBytes > 0:
		return "Name further copies with --from. The repair does not search edges, or recent appends in memory, " +
			"so try to read the streams at each node and edge before a restart"
	case s.Archived > 0 || s.Unchecked > 0:
		return "Name further copies with --from"
	}
	return "Name further copies with --from, or create a new backup and then delete each one that is reported as lost"
}

// adviseOnUnreadable returns the advice on archived and unchecked objects, or "" if there are none.
func adviseOnUnreadable(s repair.Summary) string {
	var advice []string
	if s.Unchecked > 0 {
		advice = append(advice, "what is reported as not checked may lack data: make it readable, and repeat the command "+
			"(docs/operate/lost-objects.md#read-the-report)")
	}
	if s.Archived > 0 {
		advice = append(advice, archiveAdvice)
	}
	return strings.Join(advice, "; ")
}
