package streamcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"ursula/cmd/ursula/usage"
	"ursula/core/base/quantity"
	"ursula/core/client"
	"ursula/core/subscription/wake"
)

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
		Short: "Print what is appended to all streams of an Ursula server that match, also to new ones",
		Long: `Print what is appended to all streams that match, also to new ones: the stream's name, a tab, and a message or line.
In PATTERN, * stands for one segment of a name and ** for any number of them. Quote it, so that the shell leaves it alone.`,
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
	cmd.Flags().BoolVar(&all, "all", false, "begin with what the streams have already")
	cmd.Flags().Var(quantity.DurationFlag(&pause, time.Second), "interval", "pause between two looks at the streams")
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
