package streamcmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/usage"
	"ursula/core/base/quantity"
	"ursula/core/client"
	"ursula/core/subscription/wake"
)

// bucketFlags say which bucket a command is about.
type bucketFlags struct{ server, bucket string }

func (f *bucketFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.server, "server", "http://"+config.Default().Listen, "`URL` of an Ursula server")
	cmd.Flags().StringVar(&f.bucket, "bucket", client.BuiltIn, "bucket of the streams")
}

func (c *connection) openBucket(f bucketFlags) (*client.Bucket, error) {
	if err := usage.BaseURL("server", f.server); err != nil {
		return nil, err
	}
	b, err := client.OpenBucket(f.server, f.bucket, c.options(f.server))
	return b, usage.Wrap(err)
}

// checkNames refuses a prefix or pattern that no name can match, such as a URL: other commands take one.
func checkNames(names string) error {
	if strings.HasPrefix(names, "/") || strings.Contains(names, "//") {
		return usage.Errorf("no stream has such a name: %q. Give the part of the URL after /v1/stream/, and the server with --server", names)
	}
	return nil
}

func newList(c *connection) *cobra.Command {
	var from bucketFlags
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "ls [PREFIX]",
		Short: "List the streams of an Ursula server whose names begin with PREFIX",
		Args:  usage.Args(cobra.MaximumNArgs(1)),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		b, err := c.openBucket(from)
		if err != nil {
			return err
		}
		prefix := ""
		if len(args) > 0 {
			prefix = args[0]
		}
		if err := checkNames(prefix); err != nil {
			return err
		}
		if strings.Contains(prefix, "*") {
			usage.Warn(cmd, "ls takes a prefix, not a pattern: * matches only itself")
		}
		write := writeTable
		if asJSON {
			write = writeJSON
		}
		return write(cmd.OutOrStdout(), b.Streams(cmd.Context(), prefix))
	}
	from.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one JSON object for each stream")
	return cmd
}

func writeJSON(w io.Writer, streams iter.Seq2[client.Listed, error]) error {
	encoder := json.NewEncoder(w)
	for s, err := range streams {
		if err != nil {
			return err
		}
		if err := encoder.Encode(s); err != nil {
			return err
		}
	}
	return nil
}

// perTable is how many rows are aligned with each other. A list of a million streams begins at once.
const perTable = 1000

func writeTable(w io.Writer, streams iter.Seq2[client.Listed, error]) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	rows := 0
	for s, err := range streams {
		if err != nil {
			return err
		}
		if rows == 0 {
			fmt.Fprintln(table, "NAME\tTYPE\tBYTES\tSTATE\tCREATED")
		}
		fmt.Fprintf(table, "%s\t%s\t%d\t%s\t%s\n", s.Name, s.ContentType, s.Size, s.Status, s.Created().UTC().Format(time.DateTime))
		if rows++; rows%perTable == 0 {
			if err := table.Flush(); err != nil {
				return err
			}
		}
	}
	return table.Flush()
}

// readsAtOnce bounds the streams that are read at a time.
const readsAtOnce = 16

// watcher prints what is appended to many streams. It lists them again and again, and reads those whose
// tails have moved: so it needs no connection for each stream, and no state on the server.
//
// Invariant: exactly the bytes before read[name] have been printed, of streams that were there at the
// start from their tails then on, and of later ones from the start.
type watcher struct {
	bucket  *client.Bucket
	pattern string
	out     io.Writer

	mu   sync.Mutex // of out and read
	read map[string]client.Offset
}

func newWatch(c *connection) *cobra.Command {
	var in bucketFlags
	var all bool
	var pause time.Duration
	cmd := &cobra.Command{
		Use:   "watch PATTERN",
		Short: "Follow all streams on an Ursula server that match a pattern",
		Long: `Follow all matching streams, including new ones. Each output line has the stream's name, a tab, and a message or line.
In PATTERN, * matches one segment of a name and ** any number of them. Quote it to protect it from the shell.`,
		Example: `  ursula stream watch 'chat/*'
  ursula stream watch '**' --all | grep error`,
		Args: usage.Args(cobra.ExactArgs(1)),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if pause <= 0 {
			return usage.Errorf("--interval is a positive duration, not %v", pause)
		}
		if err := checkNames(args[0]); err != nil {
			return err
		}
		for segment := range strings.SplitSeq(args[0], "/") {
			if strings.Contains(segment, "*") && segment != "*" && segment != "**" {
				usage.Warn(cmd, "%q matches only itself: * and ** stand for whole segments", segment)
			}
		}
		b, err := c.openBucket(in)
		if err != nil {
			return err
		}
		w := &watcher{bucket: b, pattern: args[0], out: cmd.OutOrStdout(), read: make(map[string]client.Offset)}
		if err = w.run(cmd.Context(), all, pause); cmd.Context().Err() != nil {
			return nil // an interrupt is the usual end
		}
		return err
	}
	in.add(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "start with the existing data")
	cmd.Flags().Var(quantity.DurationFlag(&pause, time.Second), "interval", "poll interval")
	return cmd
}

func (w *watcher) run(ctx context.Context, all bool, pause time.Duration) error {
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for {
		if err := w.look(ctx, all); err != nil {
			return err
		}
		all = true
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}

// look prints what is new in all streams. Unless all is set, streams that it has not seen begin at their tails.
func (w *watcher) look(ctx context.Context, all bool) error {
	reading, ctx := errgroup.WithContext(ctx)
	reading.SetLimit(readsAtOnce)
	found := make(map[string]bool)
	var failed error
	for s, err := range w.bucket.Streams(ctx, wake.Prefix(w.pattern)) {
		if failed = err; err != nil {
			break
		}
		if !wake.Match(w.pattern, s.Name) {
			continue
		}
		found[s.Name] = true
		if at := w.begin(s, all); at != s.Next {
			reading.Go(func() error { return w.print(ctx, s, at) })
		}
	}
	if err := cmp.Or(reading.Wait(), failed); err != nil {
		return err
	}
	maps.DeleteFunc(w.read, func(name string, _ client.Offset) bool { return !found[name] })
	return nil
}

// begin returns where to read on in a stream.
func (w *watcher) begin(s client.Listed, all bool) client.Offset {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, known := w.read[s.Name]; !known {
		w.read[s.Name] = client.Start
		if !all {
			w.read[s.Name] = s.Next
		}
	}
	return w.read[s.Name]
}

// kept returns the offset at which a stream begins that does not have the one that was asked for: it is
// a new one of the same name, or has lost its oldest bytes.
func kept(err error) client.Offset {
	if refused, ok := errors.AsType[*client.Error](err); ok && refused.Next != "" {
		return refused.Next
	}
	return client.Start
}

// print prints a stream from an offset on. One that was deleted meanwhile has no more to print.
func (w *watcher) print(ctx context.Context, s client.Listed, at client.Offset) error {
	stream, err := w.bucket.Stream(s.Name)
	if err != nil {
		return err
	}
	for b, err := range stream.Pages(ctx, at) {
		switch {
		case errors.Is(err, client.ErrNotFound):
			return nil
		case errors.Is(err, client.ErrGone) && at != kept(err):
			return w.print(ctx, s, kept(err))
		case err != nil:
			return err
		}
		if err := w.write(s, b); err != nil {
			return err
		}
	}
	return nil
}

// write prints a batch and notes that.
func (w *watcher) write(s client.Listed, b client.Batch) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	var lines bytes.Buffer
	write := writeRaw
	if client.IsJSON(s.ContentType) {
		write = writeMessages
	}
	if err := write(&lines, b.Data); err != nil {
		return err
	}
	for line := range bytes.Lines(lines.Bytes()) {
		if _, err := fmt.Fprintf(w.out, "%s\t%s\n", s.Name, bytes.TrimSuffix(line, []byte("\n"))); err != nil {
			return err
		}
	}
	w.read[s.Name] = b.Next
	return nil
}
