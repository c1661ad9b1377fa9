package streamcmd

import (
	"bytes"
	"cmp"
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/contexts"
	"ursula/cmd/ursula/streamcmd/streamappend"
	"ursula/cmd/ursula/streamcmd/streamcopy"
	"ursula/cmd/ursula/usage"
	"ursula/core/base/quantity"
	"ursula/core/base/textfile"
)

// maxCopiedPage bounds a response of a server that sends a whole stream at once, as the reference
// server does.
const maxCopiedPage = 1 << 30

type copyFlags struct {
	list                   string
	prefix, follow, delete bool
	interval               time.Duration
}

func newCopy(c *connection) *cobra.Command {
	var f copyFlags
	cmd := &cobra.Command{
		Use:   "copy SRC DST",
		Short: "Copy streams from any Durable Streams server",
		Long: `Copy one stream, a list of streams, or all streams with a prefix. A copy has the source's content type, messages, expiry and
closed state, and between Ursula servers also its snapshot and attributes. Its offsets are different.

Each copy is read back and verified. The command prints a line for each stream, with its path, its last offset at the source,
and its last offset in the copy. After an interruption, run the command again: it compares the data that is already there,
and appends the rest exactly once. Concurrent runs are safe.

The summary lists each source that was deleted, recreated or restored. If its copy no longer matches, the copy is kept and the
exit status is 1. With --delete, such a copy is deleted or replaced, if this command created it and nobody else appended to it.
Use the same SRC in all runs, including its host: a run through another URL counts as another writer. Empty copies from
earlier runs may be kept. Never use --delete with a source server that you have rebuilt: it may delete a stream's only copy.

With --list or --prefix, each name is appended to SRC and DST. DST may not be SRC or be below its prefix. URSULA_TOKEN is for
the server of DST. If SRC is on another server, put its token in URSULA_SOURCE_TOKEN.

For the steps of a migration, see docs/use/migrating.md.`,
		Example: `  ursula stream copy http://old:4437/v1/stream/log http://127.0.0.1:4437/v1/stream/log
  ursula stream copy --list names.txt http://old:4437/v1/stream/ http://127.0.0.1:4437/docs/
  ursula stream copy --prefix --follow http://old:4437/v1/stream/chat/ http://127.0.0.1:4437/v1/stream/chat/`,
		Args: usage.Args(cobra.ExactArgs(2)),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, c, args) },
	}
	c.names.add(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.list, "list", "", "`file` with one name, or URL below SRC, per line; - is standard input")
	flags.BoolVar(&f.prefix, "prefix", false, "copy all streams whose URLs begin with SRC")
	flags.BoolVar(&f.follow, "follow", false, "keep copying until all streams are closed; once caught up, an interrupt ends with a last, verified pass")
	flags.BoolVar(&f.delete, "delete", false, "delete, replace or trim the copies that this command created, when their sources are deleted, recreated, restored or trimmed")
	flags.Var(quantity.DurationFlag(&f.interval, time.Second), "interval", "pause between the passes of --follow")
	return cmd
}

func (f *copyFlags) run(cmd *cobra.Command, c *connection, args []string) (err error) {
	job := &streamcopy.Job{Prefix: f.prefix, Delete: f.delete, Out: cmd.OutOrStdout(), Messages: cmd.ErrOrStderr()}
	if job.From, job.To, err = f.locations(cmd, c, args); err != nil {
		return err
	}
	if f.follow {
		job.Follow = f.interval
	} else {
		usage.NoEffect(cmd, "without --follow", "interval")
	}
	switch {
	case f.prefix && job.From.CheckListable() != nil:
		return usage.Errorf("with --prefix, SRC begins with /v1/stream/ or /BUCKET/, or with /v1/buckets/BUCKET/stream/; for other paths use --list")
	case cmd.Flags().Changed("list"):
		if job.Names, err = f.readList(cmd, job.From); err != nil {
			return err
		}
	case !f.prefix:
		job.Names = []string{""}
	}
	return job.Run(cmd.Context())
}

func (f *copyFlags) locations(cmd *cobra.Command, c *connection, args []string) (from, to *streamcopy.Location, err error) {
	from, to = &streamcopy.Location{}, &streamcopy.Location{}
	if from.URL, to.URL, err = c.resolveTwo(cmd, args); err != nil {
		return from, to, err
	}
	switch {
	case f.prefix && cmd.Flags().Changed("list"):
		err = usage.Errorf("--list and --prefix exclude each other")
	case f.interval <= 0:
		err = usage.Errorf("--interval is a positive duration, not %v", f.interval)
	case from.Canonical() == to.Canonical():
		err = usage.Errorf("SRC and DST are the same")
	case f.prefix && from.Contains(to):
		err = usage.Errorf("DST begins with SRC, so the copies would be copied again")
	case !f.prefix && !cmd.Flags().Changed("list") && strings.HasSuffix(from.URL.Path, "/") && strings.HasSuffix(to.URL.Path, "/"):
		err = usage.Errorf("SRC and DST end with a slash: copy many streams with --prefix or --list")
	case (f.prefix || f.list != "") && strings.HasSuffix(from.URL.Path, "/") != strings.HasSuffix(to.URL.Path, "/"):
		err = usage.Errorf("names are appended to SRC and DST, so end both with a slash, or neither")
	}
	source, destination := withoutSecrets(from.URL), withoutSecrets(to.URL)
	to.Options = c.options(destination)
	to.Options.PageBytes, to.Options.MaxBatch = defaultPageBytes, maxCopiedPage
	from.Options = to.Options
	if contexts.SameOrigin(source, c.context.Server) && !contexts.SameOrigin(source, destination) {
		from.Options.Token = c.context.Token
	} else if !contexts.SameOrigin(source, destination) {
		from.Options.Token = ""
	}
	from.Options.Token = cmp.Or(from.URL.Query().Get("token"), os.Getenv("URSULA_SOURCE_TOKEN"), from.Options.Token)
	return from, to, err
}

// withoutSecrets returns a URL without its query and password.
func withoutSecrets(u *url.URL) string { return u.Scheme + "://" + u.Host + u.EscapedPath() }

// maxListBytes limits the file of --list. It is room for millions of names.
const maxListBytes = 256 << 20

// listText returns the decoded file of --list. A program may take any time to write it.
func (f *copyFlags) listText(cmd *cobra.Command) ([]byte, error) {
	in := cmd.InOrStdin()
	if f.list != "-" {
		file, err := os.Open(f.list)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		in = file
	}
	raw, err := streamappend.ReadUpTo(cmd.Context(), in, maxListBytes+1)
	if err != nil {
		return nil, err
	}
	if len(raw) > maxListBytes {
		return nil, fmt.Errorf("it is larger than %d MiB: give each run a part of it", maxListBytes>>20)
	}
	return textfile.Decode(raw)
}

// readList returns the distinct names in the file of --list.
func (f *copyFlags) readList(cmd *cobra.Command, from *streamcopy.Location) (names []string, err error) {
	if !strings.HasSuffix(from.URL.Path, "/") {
		return nil, usage.Errorf("with --list, SRC and DST end with a slash")
	}
	text, err := f.listText(cmd)
	if err != nil {
		return nil, fmt.Errorf("--list: %w", err)
	}
	seen, spellings, number := make(map[string]bool), make(map[string]string), 0
	for line := range bytes.Lines(text) {
		line := string(bytes.TrimRight(line, "\r\n"))
		number++
		if strings.TrimSpace(line) == "" {
			continue
		}
		name, err := from.NameOf(line)
		if err != nil {
			return nil, usage.Errorf("--list, line %d: %w", number, err)
		}
		if seen[name] {
			continue
		}
		if decoded, _ := url.PathUnescape(name); f.delete { // NameOf has decoded it before
			if other, taken := spellings[decoded]; taken {
				return nil, usage.Errorf("--list, line %d: %s and %s are spellings of one name, and would replace each other's copy", number, other, name)
			}
			spellings[decoded] = name
		}
		names, seen[name] = append(names, name), true
	}
	return names, nil
}
