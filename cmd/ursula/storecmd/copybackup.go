package storecmd

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/usage"
	"ursula/core/base/quantity"
	"ursula/core/base/shellquote"
	"ursula/core/restore"
)

// NewCopyBackup returns `backup copy`.
func NewCopyBackup() *cobra.Command {
	var from, to string
	var newest bool
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "copy {NAME | --newest} --from STORE --to STORE",
		Short: "Copy a backup to another store, from which it can be restored",
		Long: `Copy a backup to another store, from which it can be restored.

No node needs to run. Backups of one cluster can share a destination, which stores each object once. A cluster can use
the destination as its object store only after you have restored a backup there.

--newest is for a job that runs by itself: see docs/operate/daily-backups.md. It passes over incomplete backups, and
those that a loss or a restore has left. It fails if there is no other backup, or if the newest one is damaged.

With --max-age, a backup whose oldest part is older than that is still copied, and the command then exits with 1. This
tells a job that the cluster makes no backups any more, or makes them in another store.

--s3-kms-key names the key for the destination. Reading the source needs no such flag.`,
		Args: usage.Args(func(cmd *cobra.Command, args []string) error {
			if !newest {
				return cobra.ExactArgs(1)(cmd, args)
			}
			if len(args) > 0 {
				return errors.New("give either a backup's name or --newest")
			}
			return nil
		}),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("max-age") && maxAge <= 0 {
			return usage.Errorf("--max-age must be positive")
		}
		source, err := storeOf(cmd, "from", from)
		if err != nil {
			return err
		}
		target, err := storeOf(cmd, "to", to)
		if err != nil {
			return err
		}
		return copyBackup(cmd, source, target, args, maxAge)
	}
	cmd.Flags().BoolVar(&newest, "newest", false, "copy the newest complete backup, in place of NAME")
	cmd.Flags().Var(quantity.DurationFlag(&maxAge, 0), "max-age",
		"fail after the copy if the backup is older than this (default: no limit)")
	cmd.Flags().StringVar(&from, "from", "", "source `store`: s3://BUCKET/PREFIX or dir:PATH")
	cmd.Flags().StringVar(&to, "to", "", "destination `store`")
	config.AddStoreFlags(cmd.Flags())
	return cmd
}

// copyBackup copies the backup that args names, or else the newest one. A maxAge of 0 is no limit.
func copyBackup(cmd *cobra.Command, source, target coldstore.Description, args []string, maxAge time.Duration) error {
	began := time.Now() // a long copy does not make its backup stale
	from, err := thisMachine().OpenForReading(cmd.Context(), source)
	if err != nil {
		return err
	}
	defer from.Close()
	var name string
	var passedOver []string
	if len(args) > 0 {
		name = args[0]
	} else if name, passedOver, err = restore.NewestBackup(cmd.Context(), from); err != nil {
		return fmt.Errorf("find the newest backup in %s: %w", source, withDamageAdvice(err, source))
	}
	for _, newer := range passedOver {
		cmd.PrintErrf("warning: passing over the newer backup %s, which lacks parts: "+
			"it is being made or deleted, or the store has lost them\n", printableKey(newer))
	}
	if isInside(target, source) {
		cmd.PrintErrf("warning: %s is inside %s, so the copy is lost together with the source, and whoever may read "+
			"the source may read the admin secret in the copy: choose a destination elsewhere\n", target, source)
	}
	to, err := thisMachine().Open(cmd.Context(), target)
	if err != nil {
		return err
	}
	defer to.Close()
	ctx, stop := showProgress(cmd.Context(), cmd.ErrOrStderr())
	copied, err := restore.CopyBackup(ctx, from, to, name)
	stop()
	if err != nil {
		return fmt.Errorf("copy backup %s to %s: %w", name, target, withDamageAdvice(err, source))
	}
	if maxAge > 0 && began.Sub(copied.Saved) > maxAge {
		// The alarm of terraform/modules/backup-copy counts the line of a success, so a stale
		// backup must not print it.
		err = fmt.Errorf("backup %s is in %s, but is stale: its oldest part is from %s UTC, and --max-age is %s. "+
			"Check that the cluster makes backups, and that its store is still %s",
			name, target, copied.Saved.UTC().Format(time.DateTime), cmd.Flag("max-age").Value, source)
	} else {
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "backup %s is in %s; %d bytes were not there yet\n",
			name, target, copied.Bytes)
	}
	if copied.Archived > 0 {
		cmd.PrintErrf("warning: %d objects of the backup are archived in %s, and must be made readable before a restore "+
			"(docs/operate/lost-objects.md#archived-objects)\n", copied.Archived, target)
	} else if copied.ReadArchived {
		cmd.PrintErrf("warning: %s has archived objects, and those that the backup needs must be made readable "+
			"before a restore (docs/operate/lost-objects.md#archived-objects)\n", target)
	}
	printFallback(cmd.ErrOrStderr(), copied.Fallback)
	printUnchecked(cmd.ErrOrStderr(), earlierObjects, target)
	return err
}

// isInside reports whether one store is in a subdirectory, or under a longer prefix, of another.
// Both must have the same endpoint.
func isInside(inner, outer coldstore.Description) bool {
	innerBucket, innerPath, innerErr := inner.Parse()
	outerBucket, outerPath, outerErr := outer.Parse()
	if innerErr != nil || outerErr != nil || innerBucket != outerBucket {
		return false
	}
	relative, err := filepath.Rel(filepath.Join("/", outerPath), filepath.Join("/", innerPath))
	return err == nil && relative != "." && filepath.IsLocal(relative)
}

// withDamageAdvice adds the next steps to the error of a damaged backup.
func withDamageAdvice(err error, source coldstore.Description) error {
	if !errors.Is(err, restore.ErrDamagedBackup) {
		return err
	}
	verify := append([]string{"ursula", "ctl", "cold", "verify"}, storeFlags("--from", source)...)
	return fmt.Errorf("%w. Repair the source (docs/operate/lost-objects.md), or copy an intact backup by its name. "+
		"To list the damage: %s", err, shellquote.Join(verify...))
}
