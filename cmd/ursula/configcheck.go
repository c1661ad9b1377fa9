package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/accesspolicy"
	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/filecheck"
	"ursula/cmd/ursula/usage"
	"ursula/core/node/datadir"
	"ursula/core/storage/vfs"
)

func newConfigCheckCommand() *cobra.Command {
	node := &cobra.Command{
		Use:     "serve",
		Short:   "Check the configuration of a node, and that it fits the data directory",
		Example: "  ursula config check serve --node-id 1 --data /var/lib/ursula",
		Args:    usage.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			loaded, err := loadAndWarn(cmd)
			if err != nil {
				return err
			}
			c := loaded.Config
			directory := datadir.Options{FS: vfs.OS{}, Dir: c.Data, NodeID: c.Cluster.NodeID, Engine: c.Engine, Groups: c.Groups}
			return verdict(cmd, datadir.Check(directory, !c.Cluster.Enabled()), checkStart(cmd, c, filepath.Join(c.Data, copiesDir)))
		},
	}
	config.AddFlags(node.Flags())
	node.SetUsageFunc(printGroupedUsage)

	edge := &cobra.Command{
		Use:     "edge",
		Short:   "Check the configuration of an edge",
		Example: "  ursula config check edge --nodes 10.0.0.1:5437 --auth tokens --auth-tokens tokens.toml",
		Args:    usage.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			loaded, err := loadAndWarn(cmd)
			if err != nil {
				return err
			}
			if !loaded.Config.Edge() {
				return usage.Wrap(config.ErrNoNodes)
			}
			return verdict(cmd, checkStart(cmd, loaded.Config, ""))
		},
	}
	config.AddEdgeFlags(edge.Flags())
	edge.SetUsageFunc(printGroupedUsage)

	function := &cobra.Command{
		Use:   "lambda",
		Short: "Check the environment variables of a Lambda function",
		Args:  usage.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			loaded, err := config.LoadForLambda()
			printed := config.UnknownVariables(os.Environ()) // by warnOfVariables
			printWarnings(cmd.ErrOrStderr(), slices.DeleteFunc(loaded.Warnings, func(w string) bool { return slices.Contains(printed, w) }))
			if err != nil {
				return err
			}
			return verdict(cmd, checkStart(cmd, loaded.Config, ""))
		},
	}

	return usage.Group(&cobra.Command{
		Use:   "check",
		Short: "Check that a server would start, without starting it",
		Long: `Check that a server would start, without starting it. Give the command the server's flags and environment, and
run it as the server's user. It changes nothing, so the server may be running.

It validates the settings, and reads the tokens, the policy, the URL key and the certificates, also from Secrets Manager
or S3. It refuses a certificate that clients or other servers would refuse, such as an expired one.
It does not open ports, read the journal, or contact other servers, the object store or the issuer.`,
	}, node, edge, function)
}

// verdict returns the problems, or says that there are none.
func verdict(cmd *cobra.Command, problems ...error) error {
	if err := errors.Join(problems...); err != nil {
		return err
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), "the configuration is valid")
	return err
}

// checkStart opens the files and the object store that any kind of server needs for its start.
// lastCopies is the directory of the copies on which a node falls back, or "".
func checkStart(cmd *cobra.Command, c config.Config, lastCopies string) error {
	log := config.Log{Level: slog.LevelWarn}.Logger(cmd.ErrOrStderr())
	ctx, cancel := context.WithTimeout(cmd.Context(), filesTimeout)
	defer cancel()
	dir, err := os.MkdirTemp("", "ursula-check-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if lastCopies != "" {
		// There may be none. Fetch then needs the originals.
		_ = os.CopyFS(dir, os.DirFS(lastCopies))
	}
	copies := placeFiles(&c, dir)
	if err := copies.Fetch(ctx); err != nil {
		if !copies.Complete() {
			return err
		}
		log.Warn("remote files cannot be read, so a start would use their last copies", "error", err)
	}
	_, err = accesspolicy.Open(accesspolicy.Options{Access: c.Access, AdminSecret: func() string { return "" }, Now: time.Now, Log: log})
	return copies.Explain(errors.Join(err, filecheck.Certificates(c), checkStore(ctx, c.Cold.Store)))
}

// checkStore finds what is missing in the settings of S3, such as the region. It sends no request.
func checkStore(ctx context.Context, d coldstore.Description) error {
	if !d.Shared() {
		return nil
	}
	store, err := coldstore.OpenForReading(ctx, d)
	if err != nil {
		return err
	}
	store.Close()
	return nil
}
