package storecmd

import (
	"fmt"
	"strconv"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/node/restore"
)

// ListBackups carries out `backup list --from`. The command must have the flags of config.AddStoreFlags.
func ListBackups(cmd *cobra.Command, from string) error {
	source, err := storeOf(cmd, "from", from)
	if err != nil {
		return err
	}
	store, err := coldstore.OpenForReading(cmd.Context(), source)
	if err != nil {
		return err
	}
	defer store.Close()
	all, err := restore.ListBackups(cmd.Context(), store)
	if err != nil {
		return fmt.Errorf("list the backups in %s: %w", source, err)
	}
	table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NAME\tASKED FOR\tSTATE")
	for _, b := range all {
		fmt.Fprintf(table, "%s\t%.16s\t%s\n", printableKey(b.Name), printableKey(b.Request), backupState(b))
	}
	return table.Flush()
}

func backupState(b restore.StoredBackup) string {
	switch {
	case b.Unreadable != nil:
		return "damaged: " + printableKey(b.Unreadable.Error())
	case b.Partial:
		return "incomplete: some groups have no part"
	case len(b.Missing) > 0:
		return DescribeDamage(len(b.Missing), b.Missing[0])
	}
	return "complete"
}

// DescribeDamage is the state of a backup that lacks objects.
func DescribeDamage(missing int, first string) string {
	if missing == 1 {
		return "damaged: the object " + first + " is missing"
	}
	return fmt.Sprintf("damaged: %d objects are missing, such as %s", missing, first)
}

// printableKey escapes control characters. Anybody who can write to a store chooses its keys.
func printableKey(s string) string {
	quoted := strconv.Quote(s)
	return quoted[1 : len(quoted)-1]
}
