package storecmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"syscall"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/listing"
	"ursula/cmd/ursula/usage"
	"ursula/core/restore"
	"ursula/core/storage/vfs"
)

// NewCold returns `cold`.
func NewCold() *cobra.Command {
	return usage.Group(&cobra.Command{
		Use:     "cold",
		Short:   "Verify and repair the object store, and manage former stores",
		Example: `  ursula ctl cold verify --from s3://my-bucket/ursula`,
	}, newVerify())
}

func newVerify() *cobra.Command {
	var from string
	cmd := &cobra.Command{
		Use:   "verify [--from STORE]",
		Short: "Read all objects in a store, and check that it can be restored",
		Long: `Read all objects in a store, and check that it can be restored.

It changes nothing, and nodes may use the store meanwhile. Every checksum must match, and every stream must have all of its
bytes, now and in the named backups. Unreferenced objects are reported if their deletion is overdue. The command
fails if it finds a problem, or cannot read the store. It keeps the entries of streams in temporary files, in $TMPDIR.

A node without --cold has its objects in its data directory: give that as dir:PATH. Without --from, it is $URSULA_DATA or
./data. Such a store has no checkpoints, so only the checksums of the objects that are there can be checked.`,
		Args: usage.Args(cobra.NoArgs),
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		source, local, err := verifiedStore(cmd, from)
		if err != nil {
			return err
		}
		store, err := thisMachine().OpenForReading(cmd.Context(), source)
		if err != nil {
			return err
		}
		defer store.Close()
		verify := restore.VerifyWith
		if !source.Shared() {
			verify = restore.VerifyDirectory
		}
		run := func(scratch restore.Scratch) (*restore.Findings, error) {
			ctx, stop := showProgress(cmd.Context(), cmd.ErrOrStderr())
			defer stop()
			return verify(ctx, store, scratch)
		}
		found, err := run(restore.Scratch{FS: vfs.OS{}, Dir: os.TempDir()})
		if errors.Is(err, restore.ErrNoScratch) && !errors.Is(err, syscall.EMFILE) {
			// This happens in a read-only container, for example.
			cmd.PrintErrf("%v: keeping all entries in memory; set TMPDIR to a writable directory to avoid that\n", err)
			found, err = run(restore.Scratch{})
		}
		if local && errors.Is(err, restore.ErrNoStore) { // the node has not written an object yet
			found, err = &restore.Findings{OnlyObjects: true}, nil
		}
		if err != nil {
			return fmt.Errorf("verify %s: %w", source, err)
		}
		if found.OnlyObjects {
			return printObjects(cmd, source, found)
		}
		if err := printFindings(cmd.OutOrStdout(), found); err != nil {
			return err
		}
		adviseRepair(cmd.ErrOrStderr(), found.Damage)
		if len(found.Groups)+len(found.Damage)+len(found.Unsaved) == 0 {
			cmd.PrintErrln("only named backups were checked, because the store has no checkpoints; a member may still need its other objects")
		}
		if n := len(found.Unsaved); n > 0 {
			err = fmt.Errorf("%d groups have no checkpoint here yet, so a restore would lack their streams", n)
		}
		return errors.Join(found.Summary(), err)
	}
	cmd.Flags().StringVar(&from, "from", "", "`store` to read: s3://BUCKET/PREFIX, or dir:PATH of a store or data directory")
	config.AddStoreFlags(cmd.Flags())
	return cmd
}

// printObjects reports on a store without a manifest.
func printObjects(cmd *cobra.Command, source coldstore.Description, f *restore.Findings) error {
	w := cmd.OutOrStdout()
	for _, err := range f.Damage {
		fmt.Fprintln(w, "damaged:", err)
	}
	_, err := fmt.Fprintf(w, "read %d intact objects with %d bytes in %s\n", f.Objects, f.Bytes, source)
	cmd.PrintErrln("note: the store has no checkpoints, so only checksums were checked: not whether an object is missing or still needed, " +
		"nor the journal, nor other members' copies. `ursula ctl cluster status` reports the objects that nodes lack")
	adviseRepair(cmd.ErrOrStderr(), f.Damage)
	return errors.Join(f.Summary(), err)
}

func printFindings(w io.Writer, f *restore.Findings) error {
	if err := printGroups(w, f.Groups); err != nil {
		return err
	}
	for _, err := range f.Damage {
		fmt.Fprintln(w, "damaged:", err)
	}
	printArchived(w, f.Archived)
	for _, group := range f.Unsaved {
		fmt.Fprintln(w, "no checkpoint: group", group)
	}
	for _, key := range f.Unknown {
		fmt.Fprintln(w, "not needed:", key)
	}
	printDropped(w, f.Lost, false) // there are none if a group cannot be read
	for _, id := range f.Backups {
		fmt.Fprintf(w, "backup: %s (%.16s)\n", printableKey(id.Name), printableKey(id.Request))
	}
	for _, id := range f.Unfinished {
		fmt.Fprintf(w, "unfinished: backup %s (%.16s) lacks the part of a group, and was not checked; "+
			"unless it is being created or deleted, it is damaged: see ursula ctl backup list\n",
			printableKey(id.Name), printableKey(id.Request))
	}
	_, err := fmt.Fprintf(w, "\nread %d objects with %d bytes; %d of them wait to be deleted; %d named backups\n",
		f.Objects, f.Bytes, f.Pending, len(f.Backups))
	return err
}

// ListBackups carries out `backup list --from`. The command must have the flags of
// config.AddStoreFlags.
func ListBackups(cmd *cobra.Command, from string) error {
	source, err := storeOf(cmd, "from", from)
	if err != nil {
		return err
	}
	store, err := thisMachine().OpenForReading(cmd.Context(), source)
	if err != nil {
		return err
	}
	defer store.Close()
	all, err := restore.ListBackups(cmd.Context(), store)
	if err != nil {
		return fmt.Errorf("list the backups in %s: %w", source, err)
	}
	var rows []ListedBackup
	for _, b := range all {
		rows = append(rows, ListedBackup{printableKey(b.Name), printableKey(b.Request), backupState(b) == "complete", backupState(b)})
	}
	if len(rows) > 0 {
		defer printUnchecked(cmd.ErrOrStderr(), "the backups' objects", source)
	}
	if slices.ContainsFunc(all, func(b restore.StoredBackup) bool { return len(b.Missing) > 0 }) {
		cmd.PrintErrln("warning: if a running cluster uses this store, its nodes may not know of this damage: run ursula ctl cold repair")
	}
	return PrintBackups(cmd, rows)
}

// ListedBackup is a row of `ursula ctl backup list`.
type ListedBackup struct {
	Name     string `json:"name"`
	Request  string `json:"request"` // begins with its time
	Complete bool   `json:"complete"`
	State    string `json:"state"`
}

// PrintBackups prints the list of backups.
func PrintBackups(cmd *cobra.Command, all []ListedBackup) error {
	return listing.Print(cmd, all, "NAME\tASKED FOR\tSTATE", func(b ListedBackup) []string { return []string{b.Name, fmt.Sprintf("%.16s", b.Request), b.State} })
}

func backupState(b restore.StoredBackup) string {
	switch {
	case b.Unreadable != nil:
		return "damaged: " + printableKey(b.Unreadable.Error())
	case b.Partial:
		return "incomplete: some groups have no part"
	case len(b.Missing) > 0:
		return DescribeDamage(len(b.Missing), b.Missing[0])
	case b.Withheld != nil:
		return "unreadable: " + printableKey(b.Withheld.Error())
	}
	return "complete"
}

// DescribeDamage is the state of a backup that lacks objects.
func DescribeDamage(missing int, first string) string {
	if missing == 1 {
		return "damaged: the object " + first + " is missing or damaged"
	}
	return fmt.Sprintf("damaged: %d objects are missing or damaged, such as %s", missing, first)
}

// printableKey escapes control characters. Anybody who can write to a store chooses its keys.
func printableKey(s string) string {
	quoted := strconv.Quote(s)
	return quoted[1 : len(quoted)-1]
}
