package main

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/server"
	"ursula/cmd/ursula/usage"
)

// serveFunc runs a server until ctx ends, and then drains it. It returns an error if the server
// fails to start or stops early.
type serveFunc func(ctx context.Context, cfg config.Config, log *slog.Logger) error

func newServeCommand(serve serveFunc) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a server",
		Long: `Run a server. Without flags it is a standalone node on 127.0.0.1:4437 that keeps its data in ./data.

Every flag can also be an environment variable (URSULA_HOT_BYTES for --hot-bytes) or a key of the TOML
file that --config names. 'ursula config print' shows the effective settings.`,
		Example: `  # A server that other hosts can reach with a token, and that moves older data to S3
  ursula token new --file tokens.toml --subject backend
  ursula serve --listen 0.0.0.0:4437 --data /var/lib/ursula --cold s3://my-bucket/ursula \
      --auth tokens --auth-tokens tokens.toml

  # The first of three nodes of a cluster
  ursula serve --data /var/lib/ursula --node-id 1 --cluster-listen 10.0.0.1:5437 \
      --peers 1=10.0.0.1:5437,2=10.0.0.2:5437,3=10.0.0.3:5437 \
      --cluster-cert node1.crt --cluster-key node1.key --cluster-ca ca.crt`,
		Args: usage.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			loaded, err := config.Load(cmd.Flags())
			log := loaded.Report(cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			fitMemory(&loaded)
			return serve(cmd.Context(), loaded.Config, log)
		},
	}
	config.AddFlags(cmd.Flags())
	cmd.SetUsageFunc(printGroupedUsage)
	return cmd
}

func newEdgeCommand(serve serveFunc) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "edge",
		Short: "Run a stateless server in front of a cluster",
		Long: `Run a server that stores no data and serves clients through a cluster's nodes. --nodes is required.

Every flag can also be an environment variable or a key of the TOML file, as for 'ursula serve'.`,
		Example: `  ursula edge --nodes 10.0.0.1:5437,10.0.0.2:5437,10.0.0.3:5437 --cold s3://my-bucket/ursula \
      --listen 0.0.0.0:4437 --auth tokens --auth-tokens tokens.toml \
      --cluster-cert edge.crt --cluster-key edge.key --cluster-ca ca.crt`,
		Args: usage.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			loaded, err := config.Load(cmd.Flags())
			log := loaded.Report(cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			if !loaded.Config.Edge() {
				return usage.Wrap(config.ErrNoNodes)
			}
			fitMemory(&loaded)
			return serve(cmd.Context(), loaded.Config, log)
		},
	}
	config.AddEdgeFlags(cmd.Flags())
	cmd.SetUsageFunc(printGroupedUsage)
	return cmd
}

func newConfigCommand() *cobra.Command {
	return usage.Group(&cobra.Command{
		Use:   "config",
		Short: "Show or check the configuration of the server",
	}, newConfigPrintCommand(), newConfigCheckCommand())
}

// loadAndWarn loads the settings of a command, and prints their warnings, also after an error.
func loadAndWarn(cmd *cobra.Command) (config.Loaded, error) {
	loaded, err := config.Load(cmd.Flags())
	printWarnings(cmd.ErrOrStderr(), loaded.Warnings)
	return loaded, err
}

func newConfigPrintCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "print",
		Short:   "Print the effective configuration as TOML, with the source of each value",
		Example: "  ursula config print --hot-bytes 1GiB > ursula.toml",
		Args:    usage.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			loaded, err := loadAndWarn(cmd)
			if err != nil {
				return err
			}
			fitMemory(&loaded)
			_, err = fmt.Fprint(cmd.OutOrStdout(), loaded.TOML())
			return err
		},
	}
	config.AddFlags(cmd.Flags())
	cmd.SetUsageFunc(printGroupedUsage)
	return cmd
}

// printGroupedUsage replaces cobra's alphabetical list of flags, for the commands that take a
// server's settings.
func printGroupedUsage(cmd *cobra.Command) error {
	_, err := fmt.Fprintf(cmd.OutOrStderr(), "Usage:\n  %s\n\nExamples:\n%s\n\n%s", cmd.UseLine(), cmd.Example, config.FlagUsages(cmd.Flags()))
	return err
}

// fitMemory gives a configuration the defaults for this machine.
func fitMemory(loaded *config.Loaded) {
	loaded.Config.SystemMemory = server.SystemMemory()
	loaded.FitMemory(server.ProcessMemory(loaded.Config))
}
