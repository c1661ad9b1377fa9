package storecmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/usage"
	"ursula/core/node/restore"
)

// NewCopyBackup returns `backup copy`.
func NewCopyBackup() *cobra.Command {
	var from, to string
	cmd := &cobra.Command{
		Use:   "copy NAME --from STORE --to STORE",
		Short: "Copy a backup to another store, from which it can be restored",
		Long: `Copy a backup to another store, from which it can be restored.

It needs no node. Backups of one cluster may go to the same store, which then has each object once. No cluster can use
that store, until one is restored there.`,
		Args: usage.Args(cobra.ExactArgs(1)),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		source, err := storeOf(cmd, "from", from)
		if err != nil {
			return err
		}
		target, err := storeOf(cmd, "to", to)
		if err != nil {
			return err
		}
		return copyBackup(cmd, source, target, args[0])
	}
	cmd.Flags().StringVar(&from, "from", "", "`store` that has the backup: s3://BUCKET/PREFIX or dir:PATH")
	cmd.Flags().StringVar(&to, "to", "", "`store` that gets the copy")
	config.AddStoreFlags(cmd.Flags())
	return cmd
}

func copyBackup(cmd *cobra.Command, source, target coldstore.Description, name string) error {
	from, err := coldstore.OpenForReading(cmd.Context(), source)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := coldstore.Open(cmd.Context(), target)
	if err != nil {
		return err
	}
	defer to.Close()
	copied, err := restore.CopyBackup(cmd.Context(), from, to, name)
	if err != nil {
		return fmt.Errorf("copy backup %s to %s: %w", name, target, err)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "backup %s is in %s; %d bytes were not there yet\n", name, target, copied)
	return err
}
