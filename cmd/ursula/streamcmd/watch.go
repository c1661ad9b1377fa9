package streamcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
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

// watcher prints what is appended to many streams. It polls the listing and reads the streams whose
// tails have moved, so it needs neither a connection per stream nor state on the server.
//
// Invariant: the bytes before a stream's offset have been printed or reported as skipped. Streams
// that existed at startup count from their tails at that time, and later ones from their start.
type watcher struct {
	bucket  *client.Bucket
	pattern string
	streams map[string]*watched // by name

	mu       sync.Mutex // guards out and messages
	out      io.Writer
	messages io.Writer
}

// watched is how far a stream has been printed. During a poll it belongs to the goroutine that
// reads the stream.
type watched struct {
	at     client.Offset
	closed bool // nothing follows at
	lost   bool // the stream has been reported as deleted
}

func newWatch(c *connection) *cobra.Command {
	var in bucketFlags
	var all bool
	var pause time.Duration
	cmd := &cobra.Command{
		Use:   "watch PATTERN",
		Short: "Follow all streams on an Ursula server that match a pattern",
		Long: `Follow all streams that match PATTERN, including new ones. Each output line has the stream's name, a tab, and a message or
line. Each message is printed once, even across reconnects. This command needs an Ursula server.

In PATTERN, * matches one segment of a name and ** any number of segments. Quote the pattern to protect it from the shell.

Data that is trimmed or deleted before it could be printed is reported on standard error. A stream that is created and
deleted within one --interval is missed.`,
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
		w := &watcher{bucket: b, pattern: args[0], streams: make(map[string]*watched), out: cmd.OutOrStdout(), messages: cmd.ErrOrStderr()}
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
		if err := w.poll(ctx, all); err != nil {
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

// poll prints what is new in all streams. Unless all is set, streams that it has not seen begin at
// their tails.
func (w *watcher) poll(ctx context.Context, all bool) error {
	reading, ctx := errgroup.WithContext(ctx)
	reading.SetLimit(readsAtOnce)
	found := make(map[string]*watched)
	var failed error
	for s, err := range w.bucket.Streams(ctx, wake.Prefix(w.pattern)) {
		failed = err
		if err != nil {
			break
		}
		if !wake.Match(w.pattern, s.Name) || found[s.Name] != nil {
			continue
		}
		state := w.streams[s.Name]
		if state == nil && all {
			state = &watched{at: client.Start}
		} else if state == nil {
			state = &watched{at: s.Next}
		}
		found[s.Name] = state
		delete(w.streams, s.Name)
		if state.at == s.Next {
			state.closed = s.Status == "Closed"
		} else {
			reading.Go(func() error { return w.print(ctx, s, state) })
		}
	}
	if err := cmp.Or(reading.Wait(), failed); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(w.streams)) {
		w.reportDeleted(name, w.streams[name])
	}
	w.streams = found
	return nil
}

// print prints what is new in a stream.
func (w *watcher) print(ctx context.Context, s client.Listed, state *watched) error {
	stream, err := w.bucket.Stream(s.Name)
	if err != nil {
		return err
	}
	for b, err := range stream.Pages(ctx, state.at) {
		switch {
		case errors.Is(err, client.ErrNotFound), hasCode(err, "stream-gone"):
			w.reportDeleted(s.Name, state)
			return nil
		case errors.Is(err, client.ErrGone) && state.at != resumeOffset(err):
			w.warn(s.Name, "%s; %s", skipped(err, state.at), cmp.Or(describeFold(ctx, stream), "continuing at offset "+string(resumeOffset(err))))
			*state = watched{at: resumeOffset(err)}
			return w.print(ctx, s, state)
		case err != nil:
			return err
		case b.Snapshot != "":
			w.warn(s.Name, snapshotInstead, b.Snapshot)
		case isTrimmed(ctx, stream, b.First, b.Next):
			w.warn(s.Name, "%s", describeTrim(ctx, stream, b.First))
		}
		if err := w.write(s, b); err != nil {
			return err
		}
		*state = watched{at: b.Next, closed: b.Closed}
	}
	return nil
}

// resumeOffset returns where to continue after an offset was refused, because the stream was
// recreated or trimmed.
func resumeOffset(err error) client.Offset {
	if refused, ok := errors.AsType[*client.Error](err); ok && refused.Next != "" {
		return refused.Next
	}
	return client.Start
}

// skipped says why a stream no longer has an offset.
func skipped(err error, at client.Offset) string {
	if hasCode(err, "offset-not-retained") {
		return fmt.Sprintf("skipped data after offset %s, which has been trimmed", at)
	}
	return fmt.Sprintf("it was recreated or restored, so any data after offset %s was skipped", at)
}

// reportDeleted reports a stream that cannot be read any more, once, unless all of it has been
// printed.
func (w *watcher) reportDeleted(name string, state *watched) {
	if !state.closed && !state.lost {
		w.warn(name, "it was deleted, has expired or may not be read, so any data after offset %s was skipped", state.at)
	}
	state.lost = true
}

func (w *watcher) warn(name, format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fmt.Fprintf(w.messages, "ursula: stream %q: %s\n", name, fmt.Sprintf(format, args...))
}

func (w *watcher) write(s client.Listed, b client.Batch) error {
	var lines bytes.Buffer
	if err := writerFor(client.Info{ContentType: s.ContentType})(&lines, b.Data); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for line := range bytes.Lines(lines.Bytes()) {
		if _, err := fmt.Fprintf(w.out, "%s\t%s\n", s.Name, bytes.TrimSuffix(line, []byte("\n"))); err != nil {
			return err
		}
	}
	return nil
}
