package streamcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/usage"
	"ursula/core/base/quantity"
	"ursula/core/base/shellquote"
	"ursula/core/client"
)

type readFlags struct {
	from string
	raw  bool
	mode string
	last int
}

func (f *readFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.from, "from", string(client.Start), "`offset` to start at: -1 for the start, now for the tail")
	cmd.Flags().BoolVar(&f.raw, "raw", false, "print JSON as it was sent, in arrays, instead of one message per line")
	cmd.Flags().Var(new(quantity.Size), "page-bytes", "maximum bytes per request (default: 4MiB for read without --raw, otherwise the server's limit)")
}

// defaultPageBytes limits the memory of a read, which holds one page at a time.
const defaultPageBytes = 4 << 20

// pageBytes returns the page size that a command asks for, or 0 for the server's. Raw output has
// one JSON array for each page, so it is not split without need. Live batches are small anyway.
func pageBytes(cmd *cobra.Command) int64 {
	flag := cmd.Flags().Lookup("page-bytes")
	if flag == nil {
		return 0
	}
	if size := *flag.Value.(*quantity.Size); size > 0 {
		return int64(size)
	}
	if raw, _ := cmd.Flags().GetBool("raw"); raw || cmd.Name() == "tail" {
		return 0
	}
	return defaultPageBytes
}

func newRead(c *connection) *cobra.Command {
	var f readFlags
	cmd := c.command("read", "Print a stream", func(cmd *cobra.Command, s *client.Stream) error {
		_, err := f.print(cmd, s, s.Pages(cmd.Context(), client.Offset(f.from)))
		return err
	})
	f.add(cmd)
	return cmd
}

func newTail(c *connection) *cobra.Command {
	var f readFlags
	cmd := c.command("tail", "Print a stream and follow it until it is closed",
		func(cmd *cobra.Command, s *client.Stream) error { return f.tail(cmd, s) })
	f.add(cmd)
	cmd.Flags().StringVar(&f.mode, "mode", "auto", "how to wait: sse, long-poll or auto")
	cmd.Flags().IntVarP(&f.last, "lines", "n", 0, "start with the last `N` lines or JSON messages, instead of the whole stream")
	return cmd
}

// tail follows the stream. An interrupt is the usual way to end it, and no failure.
func (f *readFlags) tail(cmd *cobra.Command, s *client.Stream) error {
	modes := map[string]client.Mode{"auto": client.Auto, "sse": client.SSE, "long-poll": client.LongPoll}
	mode, known := modes[f.mode]
	if !known {
		return usage.Errorf("--mode is sse, long-poll or auto, not %q", f.mode)
	}
	if cmd.Flags().Changed("lines") {
		if err := f.printLast(cmd, s); err != nil {
			return err
		}
	}
	at, err := f.print(cmd, s, s.Tail(cmd.Context(), client.Offset(f.from), mode))
	if !errors.Is(err, context.Canceled) {
		return err
	}
	if at != "" { // something was read
		fmt.Fprintf(cmd.ErrOrStderr(), "resume with --from %s\n", shellquote.Word(string(at)))
	}
	return nil
}

// printLast prints the last lines, and moves the start of the read past them.
func (f *readFlags) printLast(cmd *cobra.Command, s *client.Stream) error {
	if f.last < 0 || f.raw || cmd.Flags().Changed("from") {
		return usage.Errorf("-n takes a number from 0 on, and excludes --from and --raw")
	}
	lines, next, err := lastLines(cmd, s, f.last)
	if err != nil {
		return err
	}
	f.from = string(next)
	return writeRaw(cmd.OutOrStdout(), lines)
}

// print writes batches to standard output, and returns the offset after the last one.
func (f *readFlags) print(cmd *cobra.Command, s *client.Stream, batches iter.Seq2[client.Batch, error]) (client.Offset, error) {
	write, err := f.writer(cmd.Context(), s)
	if err != nil {
		return "", err
	}
	at, first := client.Offset(f.from), client.Offset("")
	for b, err := range batches {
		if err != nil {
			return at, suggestSnapshot(cmd.Context(), s, err)
		}
		if b.Snapshot != "" {
			usage.Warn(cmd, snapshotInstead, b.Snapshot)
		} else if b.First != first && isTrimmed(cmd.Context(), s, b.First, b.Next) {
			usage.Warn(cmd, "%s", describeTrim(cmd.Context(), s, b.First))
		}
		if err := write(cmd.OutOrStdout(), b.Data); err != nil {
			return at, err
		}
		at, first = b.Next, b.First
	}
	return at, nil
}

func (f *readFlags) writer(ctx context.Context, s *client.Stream) (func(io.Writer, []byte) error, error) {
	if f.raw {
		return writeRaw, nil
	}
	info, err := s.Head(ctx)
	return writerFor(info), err
}

func writerFor(info client.Info) func(io.Writer, []byte) error {
	if client.IsJSON(info.ContentType) {
		return writeMessages
	}
	return writeRaw
}

func writeRaw(w io.Writer, data []byte) error {
	_, err := w.Write(data)
	return err
}

func writeMessages(w io.Writer, data []byte) error {
	messages, err := client.Messages(data)
	if err != nil {
		return err
	}
	lines := bytes.NewBuffer(make([]byte, 0, len(data)))
	for _, m := range messages {
		if !bytes.ContainsAny(m, "\r\n") {
			lines.Write(m)
		} else if err := json.Compact(lines, m); err != nil {
			// Other servers keep the writer's line breaks.
			return err
		}
		lines.WriteByte('\n')
	}
	return writeRaw(w, lines.Bytes())
}
