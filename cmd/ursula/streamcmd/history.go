package streamcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/contexts"
	"ursula/cmd/ursula/streamcmd/streamappend"
	"ursula/cmd/ursula/usage"
	"ursula/core/base/quantity"
	"ursula/core/base/shellquote"
	"ursula/core/client"
	"ursula/core/stream"
)

func newFork(c *connection) *cobra.Command {
	var f createFlags
	var record string // a string, because an integer flag would take 010 for 8
	cmd := &cobra.Command{
		Use:   "fork SRC DST",
		Short: "Create a stream that begins with the data of another one on the same server",
		Long: `Create DST as a fork of SRC on the same server, and print the fork's tail offset. A fork begins with the data of its source.

You can repeat the command, even after the source has grown or was trimmed or deleted. It fails with 409 if DST is another
stream or another fork.

--at-record takes a number from the source's Stream-Record-First to its Stream-Record-Next, which 'ursula stream head' prints.
The command then reads the source with the token of DST.`,
		Args: usage.Args(cobra.ExactArgs(2)),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		numbered := cmd.Flags().Changed("at-record")
		if numbered && cmd.Flags().Changed("at") {
			return usage.Errorf("--at and --at-record exclude each other")
		}
		number, err := strconv.ParseUint(record, 10, 64)
		if numbered && err != nil {
			return usage.Errorf("--at-record is the number of a message, from 0, not %q", record)
		}
		from, to, err := c.resolveTwo(cmd, args)
		if err != nil {
			return err
		}
		if !contexts.SameOrigin(from.String(), to.String()) {
			return usage.Errorf("a fork is on the server of its source: use 'ursula stream copy'")
		}
		if from.RawQuery != "" {
			usage.Warn(cmd, "the query of SRC has no effect: the token of DST must also permit reading SRC")
		}
		if err := f.parseExpiry(cmd); err != nil {
			return err
		}
		s, err := open(to, c.options(to.String()))
		if err != nil {
			return err
		}
		f.options.ForkOf = from.EscapedPath()
		if numbered {
			return c.forkAtRecord(cmd, &f, s, *from, *to, number)
		}
		if err = f.create(cmd, s); errors.Is(err, client.ErrNotFound) {
			return fmt.Errorf("fork %s: %w", from.EscapedPath(), err)
		}
		return err
	}
	c.names.add(cmd)
	flags := cmd.Flags()
	flags.StringVar((*string)(&f.options.ForkAt), "at", "", "`offset` of SRC at which the fork diverges; empty: its tail")
	flags.StringVar(&record, "at-record", "", "inherit the messages 0 to `N`-1 of a JSON stream, so that the fork's next message has the number N")
	flags.Var(quantity.DurationFlag(&f.options.TTL, 0), "ttl", "expire after this long without a read or write; default: as SRC")
	flags.StringVar(&f.expiresAt, "expires-at", "", "expire at this `time`, such as 2030-01-31T12:00:00Z")
	return cmd
}

// forkAtRecord creates the fork s. It reads the source with the credential in the fork's URL, to,
// as the server does.
func (c *connection) forkAtRecord(cmd *cobra.Command, f *createFlags, s *client.Stream, from, to url.URL, record uint64) error {
	to.Path, to.RawPath = from.Path, from.RawPath
	source, err := open(&to, c.options(to.String()))
	if err != nil {
		return err
	}
	info, created, err := s.CreateFork(cmd.Context(), source, record, f.options)
	if err != nil {
		return err
	}
	return f.report(cmd, info, created)
}

func newSnapshot(c *connection) *cobra.Command {
	return usage.Group(&cobra.Command{
		Use:   "snapshot",
		Short: "Publish and read the snapshot of a stream on an Ursula server",
		Example: `  ursula stream snapshot put doc --at OFFSET --content-type application/json < state.json
  ursula stream snapshot get doc > state.json
  ursula stream snapshot trim doc`,
	}, newPutSnapshot(c), newGetSnapshot(c), newTrim(c))
}

func newPutSnapshot(c *connection) *cobra.Command {
	var snapshot client.Snapshot
	var replaces string
	cmd := c.command("put", "Publish standard input as the snapshot at an offset, and print its digest", func(cmd *cobra.Command, s *client.Stream) error {
		if snapshot.At == "" {
			return usage.Errorf("--at is needed: the offset after the last message that the snapshot contains")
		}
		return streamappend.SendWhole(cmd.Context(), cmd.InOrStdin(), false, func(open func() io.Reader) error {
			digest, err := s.PublishSnapshotFrom(cmd.Context(), snapshot, replaces, open)
			if err == nil {
				_, err = fmt.Fprintln(cmd.OutOrStdout(), digest)
			}
			return err
		})
	})
	flags := cmd.Flags()
	flags.StringVar((*string)(&snapshot.At), "at", "", "`offset` after the last message that the snapshot contains")
	flags.StringVar(&snapshot.ContentType, "content-type", stream.DefaultContentType, "media type of the snapshot")
	flags.StringVar(&replaces, "replaces", "", "publish only if the current snapshot has this `digest`")
	return cmd
}

func newGetSnapshot(c *connection) *cobra.Command {
	return c.command("get", "Print the snapshot; its offset goes to standard error", func(cmd *cobra.Command, s *client.Stream) error {
		snapshot, err := s.Snapshot(cmd.Context())
		if err != nil {
			return err
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "read on with --from %s\n", shellquote.Word(string(snapshot.At)))
		return writeRaw(cmd.OutOrStdout(), snapshot.Data)
	})
}

func newTrim(c *connection) *cobra.Command {
	cmd := c.command("trim", "Delete the data before the snapshot, and print the first retained offset", func(cmd *cobra.Command, s *client.Stream) error {
		info, err := s.Head(cmd.Context())
		at := client.Offset(info.Header.Get("Stream-Snapshot-Offset"))
		if at == "" {
			return cmp.Or(err, errors.New("the stream has no snapshot"))
		}
		if err := confirm.Ask(cmd, "Deleting the data before offset %s of stream %s", at, redactedURL(s)); err != nil {
			return err
		}
		if err := s.Trim(cmd.Context(), at); err != nil {
			return err
		}
		return printOffset(cmd, at)
	})
	confirm.AddFlag(cmd)
	return cmd
}
