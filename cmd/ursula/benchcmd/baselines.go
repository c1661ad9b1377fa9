package benchcmd

import (
	"fmt"
	"net"
	"os"
	"os/exec"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/usage"
	"ursula/infra/bench"
	"ursula/infra/bench/goals"
)

// bareHandler is the hidden command that startBare runs as a child.
const bareHandler = "bare-handler"

func newBareCommand() *cobra.Command {
	var opts runFlags
	cmd := &cobra.Command{
		Use:   "bare",
		Short: "Measure a baseline: appends to an empty net/http handler in a child process",
		Args:  usage.Args(cobra.NoArgs),
	}
	load := appendFlags(cmd.Flags())
	opts.add(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		t, stop, err := startBare()
		if err != nil {
			return err
		}
		defer stop()
		return opts.run(cmd, load(), t)
	}
	return cmd
}

func startBare() (bench.Target, func(), error) {
	self, err := os.Executable()
	if err != nil {
		return bench.Target{}, nil, fmt.Errorf("find this program: %w", err)
	}
	child := exec.Command(self, "bench", bareHandler)
	child.Stderr = os.Stderr
	return bench.StartBare(child)
}

func newBareHandlerCommand() *cobra.Command {
	return &cobra.Command{
		Use:  bareHandler,
		Args: usage.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return err
			}
			fmt.Fprintln(cmd.OutOrStdout(), ln.Addr())
			return bench.ServeBare(cmd.Context(), ln)
		},
	}
}

func newDatasyncCommand() *cobra.Command {
	var w bench.Datasync
	var opts runFlags
	cmd := &cobra.Command{
		Use:   "datasync",
		Short: "Measure a baseline: synced writes to a file",
		Args:  usage.Args(cobra.NoArgs),
	}
	cmd.Flags().StringVar(&w.Dir, "dir", ".", "`directory` on the disk to measure")
	cmd.Flags().Var(sizeFlag(&w.Payload, 512), "payload", "size of each write")
	opts.add(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return opts.run(cmd, w, bench.Target{Name: "disk", URL: w.Dir})
	}
	return cmd
}

func newGoalsCommand() *cobra.Command {
	var comparison, edge, growth bool
	cmd := &cobra.Command{
		Use:   "goals DIRECTORY",
		Short: "Check the reports in a directory against the performance goals for a cluster",
		Args:  usage.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			list := goals.Cluster
			switch {
			case edge && growth, comparison && (edge || growth):
				return usage.Errorf("--comparison, --edge and --growth exclude each other")
			case comparison:
				list = goals.Comparison
			case edge:
				list = goals.Edges
			case growth:
				list = goals.Growth
			}
			runs, err := goals.Load(args[0])
			if err != nil {
				return err
			}
			return goals.WriteTable(cmd.OutOrStdout(), goals.Evaluate(runs.Select(list()), runs))
		},
	}
	cmd.Flags().BoolVar(&comparison, "comparison", false, "check the goals against other servers and settings instead")
	cmd.Flags().BoolVar(&edge, "edge", false, "check the goals for edges instead")
	cmd.Flags().BoolVar(&growth, "growth", false, "check the goals for a cluster with more nodes than replicas instead")
	return cmd
}
