// Package benchcmd is `ursula bench`. It runs the workloads of infra/bench, and prints their
// reports.
package benchcmd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/usage"
	"ursula/core/base/quantity"
	"ursula/infra/bench"
	"ursula/infra/userfile"
)

// New returns the command with one subcommand for each workload.
func New() *cobra.Command {
	group := usage.Group(&cobra.Command{
		Use:   "bench",
		Short: "Benchmark a Durable Streams server",
		Long: `Benchmark any Durable Streams server. On Linux, pass the server's process id with --pid to measure its CPU and memory.
For a cluster, pass the URLs and process ids of all nodes; each request goes to a random node.`,
	}, newCompareCommand(), newFailoverCommand())
	// Only this project's benchmark scripts, and the program itself, run these commands.
	for _, cmd := range []*cobra.Command{newBareCommand(), newBareHandlerCommand(), newReadyCommand(), newDatasyncCommand(), newGoalsCommand()} {
		cmd.Hidden = true
		group.AddCommand(cmd)
	}
	group.PersistentPreRun = warnOfIgnoredFlags
	for _, w := range workloads() {
		group.AddCommand(newRunCommand(w))
	}
	return group
}

func newRunCommand(w workload) *cobra.Command {
	var server serverFlags
	var opts runFlags
	cmd := &cobra.Command{Use: w.name, Short: w.short, Args: usage.Args(cobra.NoArgs)}
	load := w.flags(cmd.Flags())
	server.add(cmd.Flags())
	opts.add(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		t, err := server.target()
		if err != nil {
			return err
		}
		return opts.run(cmd, load(), t)
	}
	return cmd
}

// warnOfIgnoredFlags reports shared flags that a workload does not use.
func warnOfIgnoredFlags(cmd *cobra.Command, _ []string) {
	const reason = "on this workload, which runs until its work is done"
	switch cmd.Name() {
	case "ready", "many":
		usage.NoEffect(cmd, reason, "warmup", "duration")
	case "failover":
		usage.NoEffect(cmd, reason, "duration")
	}
	usage.WarnEmpty(cmd, "json", "token")
}

// runFlags are the flags of every workload.
type runFlags struct {
	warmup, duration time.Duration
	json             string
	fsync            string
}

func (f *runFlags) add(flags *pflag.FlagSet) {
	flags.Var(quantity.DurationFlag(&f.warmup, 2*time.Second), "warmup", "duration of the load before measuring starts")
	flags.Var(quantity.DurationFlag(&f.duration, 10*time.Second), "duration", "duration of the measurement")
	flags.StringVar(&f.json, "json", "", "also write the report as JSON to this `file`")
	flags.StringVar(&f.fsync, "fsync", "unknown", "whether the server syncs before it acknowledges: yes, no or unknown; only labels the report")
}

func (f *runFlags) run(cmd *cobra.Command, w bench.Workload, t bench.Target) error {
	if err := f.check(); err != nil {
		return err
	}
	result, err := w.Run(cmd.Context(), t, f.options(cmd.ErrOrStderr()))
	if err != nil {
		return err
	}
	report := bench.NewReport(f.fsync)
	report.Results = append(report.Results, result)
	return f.publish(cmd, report)
}

func (f *runFlags) check() error {
	switch f.fsync {
	case "yes", "no", "unknown":
		return nil
	}
	return usage.Errorf("--fsync is yes, no or unknown, not %q", f.fsync)
}

func (f *runFlags) options(progress io.Writer) bench.Options {
	return bench.Options{Warmup: f.warmup, Duration: f.duration, Progress: func(line string) {
		fmt.Fprintln(progress, line)
	}}
}

// publish prints the report, and fails when a run had errors.
func (f *runFlags) publish(cmd *cobra.Command, report bench.Report) error {
	if err := report.WriteTable(cmd.OutOrStdout()); err != nil {
		return err
	}
	if f.json != "" {
		if err := writeFile(cmd.Context(), f.json, report.WriteJSON); err != nil {
			return err
		}
	}
	for _, r := range report.Results {
		if n := r.ErrorCount(); n > 0 {
			return fmt.Errorf("%s on %s had %d errors", r.Workload, r.Target, n)
		}
	}
	return nil
}

func writeFile(ctx context.Context, path string, write func(io.Writer) error) error {
	var content bytes.Buffer
	if err := write(&content); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return userfile.File{Path: path, Perm: 0o666}.Write(ctx, content.Bytes())
}

func target(name string, urls []string, pids []int) (bench.Target, error) {
	t, err := bench.ParseTarget(name, urls, pids...)
	return t, usage.Wrap(err)
}

type serverFlags struct {
	name string
	urls []string
	pids []int
	tokenFlag
}

func (f *serverFlags) add(flags *pflag.FlagSet) {
	f.tokenFlag.add(flags)
	flags.StringVar(&f.name, "name", "server", "name of the server in the report")
	flags.StringSliceVar(&f.urls, "url", []string{"http://" + config.Default().Listen + "/v1/stream"},
		"base URL of the streams; for a cluster, one per node, repeated or comma-separated")
	flags.IntSliceVar(&f.pids, "pid", nil, "process id of the server, or of each node, to measure CPU and memory")
}

func (f *serverFlags) target() (bench.Target, error) {
	t, err := target(f.name, f.urls, f.pids)
	return f.with(t), err
}

type tokenFlag struct{ token string }

func (f *tokenFlag) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.token, "token", "", "bearer token for the server; empty: URSULA_TOKEN")
}

func (f *tokenFlag) with(t bench.Target) bench.Target {
	return t.WithToken(cmp.Or(f.token, os.Getenv("URSULA_TOKEN")))
}

// adminFlags name the nodes of a cluster by their admin addresses.
type adminFlags struct{ urls []string }

func (f *adminFlags) add(flags *pflag.FlagSet) {
	flags.StringSliceVar(&f.urls, "admin", nil, "admin address of each node, such as http://127.0.0.1:4438")
}

func (f *adminFlags) target() (bench.Target, error) { return target("cluster", f.urls, nil) }

// size is the flag value of a number of bytes in an int.
type size int

// sizeFlag sets *p to initial and returns a flag value that writes to p.
func sizeFlag(p *int, initial int) *size {
	*p = initial
	return (*size)(p)
}

func (s *size) Set(text string) error {
	// These flags have always accepted Go's integer literals.
	n, err := strconv.ParseInt(text, 0, 64)
	if err != nil {
		n, err = quantity.ParseSize(text)
	}
	if err != nil {
		return err
	}
	if int64(int(n)) != n {
		return fmt.Errorf("%q is too large for this platform", text)
	}
	*s = size(n)
	return nil
}

func (s *size) String() string { return quantity.FormatSize(int64(*s)) }

func (*size) Type() string { return "size" }
