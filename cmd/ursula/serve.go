package main

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/usage"
)

// serveFunc runs a server until ctx ends, and then drains it. Its error is why the
// server did not start, or what ended it before its time.
type serveFunc func(ctx context.Context, cfg config.Config, log *slog.Logger) error

func newServeCommand(serve serveFunc) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a server",
		Long: `Run a server. Every flag can also be an environment variable (URSULA_HOT_BYTES for --hot-bytes)
or a key of the TOML file that --config names. 'ursula config print' shows the effective settings.`,
		Args: usage.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			loaded, err := config.Load(cmd.Flags())
			log := loaded.Report(cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			return serve(cmd.Context(), loaded.Config, log)
		},
	}
	config.AddFlags(cmd.Flags())
	return cmd
}

func newEdgeCommand(serve serveFunc) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "edge",
		Short: "Run a stateless server in front of a cluster",
		Long: `Run a server that stores no data and serves clients through a cluster's nodes. --nodes lists the
cluster addresses of some of them. Every flag can also be an environment variable or a key of the TOML file, as for 'ursula serve'.`,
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
			return serve(cmd.Context(), loaded.Config, log)
		},
	}
	config.AddEdgeFlags(cmd.Flags())
	return cmd
}

func newConfigCommand() *cobra.Command {
	return usage.Group(&cobra.Command{
		Use:   "config",
		Short: "Show the configuration of the server",
	}, newConfigPrintCommand())
}

func newConfigPrintCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "print",
		Short: "Print the effective configuration as TOML, with the source of each value",
		Args:  usage.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			loaded, err := config.Load(cmd.Flags())
			printWarnings(cmd.ErrOrStderr(), loaded.Warnings)
			if err != nil {
				return err
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), loaded.TOML())
			return err
		},
	}
	config.AddFlags(cmd.Flags())
	return cmd
}
