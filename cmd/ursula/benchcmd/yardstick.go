package benchcmd

import (
	"github.com/spf13/cobra"

	"ursula/cmd/ursula/usage"
	"ursula/infra/bench"
	"ursula/infra/bench/goals"
)

// newDatasyncCommand measures a disk.
func newDatasyncCommand() *cobra.Command {
	var w bench.Datasync
	var opts runFlags
	cmd := &cobra.Command{
		Use:   "datasync",
		Short: "Write to a file and sync each write, as a yardstick",
		Args:  usage.Args(cobra.NoArgs),
	}
	cmd.Flags().StringVar(&w.Dir, "dir", ".", "directory on the disk to measure")
	cmd.Flags().Var(sizeFlag(&w.Payload, 512), "payload", "bytes of one write")
	opts.add(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return opts.run(cmd, w, bench.Target{Name: "disk", URL: w.Dir})
	}
	return cmd
}

// newGoalsCommand judges reports.
func newGoalsCommand() *cobra.Command {
	var edge, growth bool
	cmd := &cobra.Command{
		Use:   "goals DIRECTORY",
		Short: "Tell from the reports in a directory whether a cluster reaches its goals",
		Args:  usage.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			list := goals.Cluster
			switch {
			case edge && growth:
				return usage.Errorf("--edge and --growth exclude each other")
			case edge:
				list = goals.Edges
			case growth:
				list = goals.Growth
			}
			runs, err := goals.Load(args[0])
			if err != nil {
				return err
			}
			return goals.WriteTable(cmd.OutOrStdout(), goals.Judge(list(), runs))
		},
	}
	cmd.Flags().BoolVar(&edge, "edge", false, "the goals of its edges instead")
	cmd.Flags().BoolVar(&growth, "growth", false, "the goals of one with more nodes than replicas instead")
	return cmd
}
