package streamcmd

import (
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/listing"
	"ursula/cmd/ursula/streamcmd/streamappend"
	"ursula/cmd/ursula/usage"
	"ursula/core/base/quantity"
	"ursula/core/client"
)

type createFlags struct {
	options   client.CreateOptions
	expiresAt string
	data      string
}

func newCreate(c *connection) *cobra.Command {
	var f createFlags
	cmd := c.command("create", "Create a stream; succeeds if it exists with the same settings",
		func(cmd *cobra.Command, s *client.Stream) error { return f.run(cmd, s) })
	cmd.Long = `Create a stream, and print the offset after its initial data. The command also succeeds if the stream exists with the
same settings, and begins with that data.

The initial data is --data, or standard input if that is a pipe or a file. In a 'while read' loop, add </dev/null, or the
command stores the loop's input.`
	flags := cmd.Flags()
	flags.StringVar(&f.options.ContentType, "content-type", "application/octet-stream", "media type of the stream")
	flags.Var(quantity.DurationFlag(&f.options.TTL, 0), "ttl", "expire after this long without a read or write, in whole seconds")
	flags.StringVar(&f.expiresAt, "expires-at", "", "expire at this `time`, such as 2030-01-31T12:00:00Z")
	flags.BoolVar(&f.options.Closed, "closed", false, "create the stream closed, with only its initial data")
	flags.StringVar(&f.data, "data", "", "initial data, instead of standard input")
	return cmd
}

func (f *createFlags) run(cmd *cobra.Command, s *client.Stream) error {
	if err := f.parseExpiry(cmd); err != nil {
		return err
	}
	in := &countingReader{in: cmd.InOrStdin()}
	shared := mayBeShared(in.in)
	if cmd.Flags().Changed("data") || atTerminal(in.in) {
		in.in, shared = strings.NewReader(f.data), false
	}
	var info client.Info
	var created bool
	isJSON := client.IsJSON(f.options.ContentType)
	err := streamappend.SendWhole(cmd.Context(), in, isJSON, func(open func() io.Reader) (err error) {
		n, _ := open().Read(make([]byte, 1)) // CreateFrom reports an error
		info, created, err = s.CreateFrom(cmd.Context(), f.options, open)
		if err == nil && !created && n > 0 {
			return requireInitialData(cmd.Context(), s, open(), isJSON)
		}
		return err
	})
	if read := in.count.Load(); shared && read > 0 {
		usage.Warn(cmd, "read %d bytes of initial data from standard input. If they were meant for a 'while read' loop, add </dev/null or --data ''", read)
	}
	if err != nil {
		return err
	}
	return f.report(cmd, info, created)
}

// countingReader counts the bytes that are read through it.
type countingReader struct {
	in    io.Reader
	count atomic.Int64
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.in.Read(p)
	c.count.Add(int64(n))
	return n, err
}

func (f *createFlags) create(cmd *cobra.Command, s *client.Stream) error {
	info, created, err := s.Create(cmd.Context(), f.options)
	if err != nil {
		return err
	}
	return f.report(cmd, info, created)
}

func (f *createFlags) report(cmd *cobra.Command, info client.Info, created bool) error {
	if !created {
		fmt.Fprintln(cmd.ErrOrStderr(), "the stream existed already")
	}
	return printOffset(cmd, info.Next)
}

func (f *createFlags) parseExpiry(cmd *cobra.Command) (err error) {
	if f.options.TTL%time.Second != 0 || f.options.TTL < 0 {
		return usage.Errorf("--ttl is a number of whole seconds, not %v", f.options.TTL)
	}
	if f.options.TTL > 0 && f.expiresAt != "" {
		return usage.Errorf("--ttl and --expires-at exclude each other")
	}
	if cmd.Flags().Changed("ttl") && f.options.TTL == 0 {
		usage.Warn(cmd, "--ttl 0 sets no time to live")
	}
	if f.expiresAt != "" {
		if f.options.ExpiresAt, err = time.Parse(time.RFC3339, f.expiresAt); err != nil {
			return usage.Errorf("--expires-at is a time such as 2030-01-31T12:00:00Z, not %q", f.expiresAt)
		}
	}
	return nil
}

// mayBeShared reports whether another command may have read the start of in. A pipe does not show
// that, so it always may.
func mayBeShared(in io.Reader) bool {
	file, ok := in.(*os.File)
	if !ok {
		return false
	}
	position, err := file.Seek(0, io.SeekCurrent)
	return err != nil || position > 0
}

// atTerminal reports whether in is a device such as a terminal or /dev/null, from which no initial
// data is expected.
func atTerminal(in io.Reader) bool {
	file, ok := in.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err != nil || info.Mode()&os.ModeCharDevice != 0
}

// printOffset prints an offset for scripts to keep.
func printOffset(cmd *cobra.Command, at client.Offset) error {
	_, err := fmt.Fprintln(cmd.OutOrStdout(), at)
	return err
}

func newHead(c *connection) *cobra.Command {
	cmd := c.command("head", "Print a stream's tail offset and settings, and the source of a fork", func(cmd *cobra.Command, s *client.Stream) error {
		info, err := s.Head(cmd.Context())
		if err != nil {
			return err
		}
		if listing.WantsJSON(cmd) {
			headers := make(map[string]string)
			for name, values := range info.Header {
				headers[strings.ToLower(name)] = strings.Join(values, ", ")
			}
			return listing.JSON(cmd, headers)
		}
		for _, name := range slices.Sorted(maps.Keys(info.Header)) {
			for _, value := range info.Header[name] {
				fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\n", name, value)
			}
		}
		return nil
	})
	listing.AddFlag(cmd)
	return cmd
}

func newClose(c *connection) *cobra.Command {
	return c.irreversible("close", "Close a stream and print its final offset", "Permanently closing", func(cmd *cobra.Command, s *client.Stream) error {
		final, err := s.Close(cmd.Context())
		if err != nil {
			return err
		}
		return printOffset(cmd, final)
	})
}

func newDelete(c *connection) *cobra.Command {
	return c.irreversible("delete", "Delete a stream", "Deleting", func(cmd *cobra.Command, s *client.Stream) error {
		return s.Delete(cmd.Context())
	})
}

// irreversible builds a subcommand that names its stream, and asks on a terminal, before it runs.
func (c *connection) irreversible(name, short, action string, run func(*cobra.Command, *client.Stream) error) *cobra.Command {
	cmd := c.command(name, short, func(cmd *cobra.Command, s *client.Stream) error {
		if err := confirm.Ask(cmd, "%s stream %s", action, redactedURL(s)); err != nil {
			return err
		}
		return run(cmd, s)
	})
	confirm.AddFlag(cmd)
	return cmd
}

// redactedURL returns a stream's URL without anything that may be a credential.
func redactedURL(s *client.Stream) string {
	u, _ := url.Parse(s.URL()) // Open has parsed it
	u.User, u.RawQuery = nil, ""
	return u.String()
}
