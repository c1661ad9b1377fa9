package storecmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/usage"
	"ursula/core/node/datadir"
	"ursula/core/storage/vfs"
)

// checkPurpose checks --drill and --promote. A copy in another store fences nobody, so only the
// operator knows whether the original still runs.
func (r *restoration) checkPurpose(source, target coldstore.Description) error {
	switch {
	case r.drill && r.promote:
		return usage.Errorf("--drill and --promote exclude each other")
	case r.drill && source.URL != "" && target == source:
		return usage.Errorf("--drill must not take over %s: name a scratch store with --to", source)
	case r.to != "" && !r.drill && !r.promote && !r.dryRun:
		return usage.Errorf("--to needs --drill or --promote: --drill for a copy that calls no webhooks and expires nothing, " +
			"or --promote if the new cluster replaces the original")
	}
	return nil
}

// isDrill reports whether the new directory is that of a drill.
func (r *restoration) isDrill() bool { return r.drill || r.fromDrill && !r.promote }

// NewPromote returns `promote`.
func NewPromote() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "promote --data DIR",
		Short: "End a drill, so that its node can replace the original",
		Long: `End a drill, so that its node can replace the original.

From its next start without --drill, the node calls the original's webhooks with the original's keys, and expires and trims
everything that is due. Nothing fences the original, so stop it first.`,
		Example: `  ursula ctl promote --data /var/lib/ursula-drill`,
		Args:    usage.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return promote(cmd, dir) },
	}
	cmd.Flags().StringVar(&dir, "data", "", "data `directory` of the drill")
	confirm.AddFlag(cmd)
	return cmd
}

func promote(cmd *cobra.Command, dir string) error {
	if dir == "" {
		return usage.Errorf("--data is missing")
	}
	switch drill, err := datadir.IsDrill(vfs.OS{}, dir); {
	case err != nil:
		return err
	case !drill:
		return fmt.Errorf("%s is not the data directory of a drill", dir)
	}
	if err := confirm.Ask(cmd, "Promoting the drill in %s; its node will call the original's webhooks", dir); err != nil {
		return err
	}
	if err := datadir.Promote(vfs.OS{}, dir); err != nil {
		return err
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), "promoted: the drill ends when the node next starts without --drill")
	return err
}
