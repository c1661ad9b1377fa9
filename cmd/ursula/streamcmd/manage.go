package streamcmd

import (
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/listing"
	"ursula/cmd/ursula/usage"
	"ursula/core/base/quantity"
	"ursula/core/base/textfile"
	"ursula/core/client"
	"ursula/core/streamappend"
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
same settings.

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
	if err := f.complete(cmd); err != nil {
		return err
	}
	return f.create(cmd, s)
}

func (f *createFlags) create(cmd *cobra.Command, s *client.Stream) error {
	info, created, err := s.Create(cmd.Context(), f.options)
	if err != nil {
		return err
	}
	return f.report(cmd, info, created)
}

func (f *createFlags) report(cmd *cobra.Command, info client.Info, created bool) error {
	if !created && len(f.options.Body) > 0 {
		fmt.Fprintln(cmd.ErrOrStderr(), "the stream existed already, so the data was not appended")
	} else if !created {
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

// complete sets the expiry and the initial data.
func (f *createFlags) complete(cmd *cobra.Command) (err error) {
	if err := f.parseExpiry(cmd); err != nil {
		return err
	}
	if f.options.Body, err = f.body(cmd); err != nil || !client.IsJSON(f.options.ContentType) {
		return err
	}
	text, err := textfile.Decode(f.options.Body)
	if err != nil {
		return err
	}
	f.options.Body, err = streamappend.JSONBody(text)
	return err
}

func (f *createFlags) body(cmd *cobra.Command) ([]byte, error) {
	if cmd.Flags().Changed("data") || atTerminal(cmd.InOrStdin()) {
		return []byte(f.data), nil
	}
	shared := mayBeShared(cmd.InOrStdin())
	data, err := streamappend.ReadAll(cmd.Context(), cmd.InOrStdin())
	if shared && len(data) > 0 {
		usage.Warn(cmd, "read %d bytes of initial data from standard input. If they were meant for a 'while read' loop, add </dev/null or --data ''", len(data))
	}
	return data, err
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
