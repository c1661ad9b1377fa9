package storecmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/usage"
	"ursula/core/node/restore"
)

// NewCold returns `cold`.
func NewCold() *cobra.Command {
	return usage.Group(&cobra.Command{
		Use:     "cold",
		Short:   "Look after the store of cold objects",
		Example: `  ursula ctl cold verify --from s3://my-bucket/ursula`,
	}, newVerify())
}

func newVerify() *cobra.Command {
	var from string
	cmd := &cobra.Command{
		Use:   "verify --from STORE",
		Short: "Read everything in a store, and check that it could be restored",
		Long: `Read everything in a store, and check that it could be restored.

It changes nothing, and nodes may use the store meanwhile. Every checksum must match, and every stream must have all of its
bytes, now and in the named backups. Objects that nothing needs are reported if nodes should have deleted them. The command
ends with an error if it finds anything wrong.`,
		Args: usage.Args(cobra.NoArgs),
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		source, err := storeOf(cmd, "from", from)
		if err != nil {
			return err
		}
		store, err := coldstore.OpenForReading(cmd.Context(), source)
		if err != nil {
			return err
		}
		defer store.Close()
		found, err := restore.Verify(cmd.Context(), store)
		if err != nil {
			return fmt.Errorf("verify %s: %w", source, err)
		}
		if err := printFindings(cmd.OutOrStdout(), found); err != nil {
			return err
		}
		return found.Summary()
	}
	cmd.Flags().StringVar(&from, "from", "", "`store` to read: s3://BUCKET/PREFIX or dir:PATH")
	config.AddStoreFlags(cmd.Flags())
	return cmd
}

func printFindings(w io.Writer, f *restore.Findings) error {
	if err := printGroups(w, f.Groups); err != nil {
		return err
	}
	for _, err := range f.Damage {
		fmt.Fprintln(w, "damaged:", err)
	}
	for _, key := range f.Unknown {
		fmt.Fprintln(w, "not needed:", key)
	}
	printLost(w, f.Lost)
	for _, id := range f.Backups {
		fmt.Fprintf(w, "backup: %s (%.16s)\n", printableKey(id.Name), printableKey(id.Request))
	}
	_, err := fmt.Fprintf(w, "\nread %d objects with %d bytes; %d of them wait to be deleted; %d named backups\n",
		f.Objects, f.Bytes, f.Leaving, len(f.Backups))
	return err
}
