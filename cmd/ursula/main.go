// Command ursula is a server for durable streams, with tools to use, measure and configure one.
// This package only wires the commands.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/activation"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/daemon"
	"ursula/cmd/ursula/filecheck"
	"ursula/cmd/ursula/server"
	"ursula/cmd/ursula/terminal"
	"ursula/core/base/backoff"
	"ursula/infra/aws/remotefile"
	"ursula/infra/aws/s3"
	"ursula/infra/timerslack"
)

func main() {
	if len(os.Args) > 1 && slices.Contains([]string{"serve", "bench"}, os.Args[1]) {
		timerslack.Widen() // these commands make many system calls
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	command := func(ctx context.Context, stdout, stderr io.Writer) int {
		return run(ctx, os.Args[1:], os.Stdin, stdout, stderr)
	}
	if !isDaemon(os.Args[1:]) {
		os.Exit(command(ctx, os.Stdout, os.Stderr))
	}
	stdout, _ := terminal.Protect(os.Stdout) // whole lines leave nothing to flush
	stderr, _ := terminal.Protect(os.Stderr)
	os.Exit(daemon.Run(ctx, stdout, stderr, command))
}

// isDaemon reports whether a command line runs a node, an edge or the agent. The output of
// other commands is their result, so they wait for its reader and end with it.
func isDaemon(args []string) bool {
	cmd, _, err := newRoot().Find(args)
	return err == nil && slices.Contains([]string{"ursula serve", "ursula edge", "ursula agent"}, cmd.CommandPath())
}

// serve runs a server until ctx ends. It prints a banner to standard output; everything after that
// is a log record.
func serve(ctx context.Context, cfg config.Config, log *slog.Logger, stdout io.Writer, stderr *daemon.Output) error {
	stderr.ReportWith(cfg.Log.Logger)
	sockets := activation.Files(true) // from systemd, or whoever else follows its protocol
	return withFiles(ctx, cfg, log, func(cfg config.Config, unusable func() []string) error {
		return server.RunWithSockets(ctx, sockets, cfg, log, stderr.Dropped, unusable, stdout)
	})
}

// withFiles runs a server with copies of the remote files that cfg names, as soon as it has them
// all. A node keeps them with its data, and can start while the originals are unreadable or
// invalid.
func withFiles(ctx context.Context, cfg config.Config, log *slog.Logger, serve func(cfg config.Config, unusable func() []string) error) (err error) {
	dir := filepath.Join(cfg.Data, copiesDir)
	if cfg.Edge() {
		dir = filepath.Join(os.TempDir(), "ursula-"+rand.Text())
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	copies := placeFiles(&cfg, dir)
	if err := awaitFiles(ctx, copies, log); err != nil {
		return err
	}
	var keeper sync.WaitGroup
	defer keeper.Wait()
	keeping, stop := context.WithCancel(ctx)
	defer stop()
	keeper.Go(func() { copies.Keep(keeping, log) })
	return copies.Explain(serve(cfg, copies.Unusable))
}

// placeFiles makes cfg name copies of its remote files in dir, which are yet to be fetched.
func placeFiles(cfg *config.Config, dir string) *remotefile.Copies {
	store := cfg.Cold.Store
	copies := remotefile.New(dir, s3.Options{Endpoint: store.Endpoint, Region: store.Region, PathStyle: store.PathStyle})
	filecheck.Place(cfg, copies)
	return copies
}

const (
	// copiesDir is where a node keeps the copies of remote files, in its data directory.
	copiesDir = "files"
	// filesPause is the time between two attempts to get the files before the start.
	filesPause = 5 * time.Second
	// filesTimeout is how long an attempt may take.
	filesTimeout = 10 * time.Second
)

// awaitFiles fetches the remote files, falling back on earlier copies. It retries, because a new
// cluster may not have written them yet.
func awaitFiles(ctx context.Context, copies *remotefile.Copies, log *slog.Logger) error {
	for {
		fetching, cancel := context.WithTimeout(ctx, filesTimeout)
		err := copies.Fetch(fetching)
		cancel()
		if err == nil {
			return nil
		}
		if copies.Complete() {
			log.Warn("remote files cannot be read, starting with their last copies", "error", err)
			return nil
		}
		log.Warn("waiting for remote files", "error", err)
		if err := backoff.Sleep(ctx, filesPause); err != nil {
			return err
		}
	}
}
