package streamcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/contexts"
	"ursula/cmd/ursula/streamcopy"
	"ursula/cmd/ursula/usage"
	"ursula/core/base/quantity"
	"ursula/core/base/textfile"
	"ursula/core/client"
	"ursula/core/stream"
)

// maxCopiedPage bounds a response of a server that sends a whole stream at once, as the reference server does.
const maxCopiedPage = 1 << 30

type copyFlags struct {
	list           string
	prefix, follow bool
	interval       time.Duration
}

func newCopy(c *connection) *cobra.Command {
	var f copyFlags
	cmd := &cobra.Command{
		Use:   "copy SRC DST",
		Short: "Copy streams from any Durable Streams server",
		Long: `Copy a stream, a list of streams, or all with a prefix. The copy has the source's content type, JSON messages, expiry and
closure, and from an Ursula server its snapshot and attributes. Its offsets are different.

Each copy is read back and verified. If the command is interrupted, run it again: it compares what is there, and appends the
rest exactly once. It prints a line for each stream, with the name and the last offsets of the source and of the copy.

With --list or --prefix, names are appended to SRC and DST. URSULA_TOKEN is for DST's server; give another server's token in
URSULA_SOURCE_TOKEN.`,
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
	flags.BoolVar(&f.follow, "follow", false, "keep copying until all streams are closed; an interrupt ends with a last, verified pass")
	flags.Var(quantity.DurationFlag(&f.interval, time.Second), "interval", "pause between the passes of --follow")
	return cmd
}

// end is the source or the destination: a stream's URL, or the beginning of many.
type end struct {
	url     *url.URL
	options client.Options
}

// base is the URL without its query and password.
func (e end) base() string { return e.url.Scheme + "://" + e.url.Host + e.url.EscapedPath() }

// canonical is the same for the usual spellings of one URL.
func (e end) canonical() string {
	host := strings.ToLower(e.url.Hostname())
	if host == "localhost" {
		host = "127.0.0.1"
	}
	return host + ":" + cmp.Or(e.url.Port(), map[string]string{"http": "80", "https": "443"}[e.url.Scheme]) + e.url.Path
}

// stream opens the stream whose URL has a further, percent-encoded part.
func (e end) stream(suffix string) (*client.Stream, error) {
	u := *e.url
	u.RawPath = u.EscapedPath() + suffix
	path, err := url.PathUnescape(u.RawPath)
	if err != nil {
		return nil, err
	}
	u.Path = path
	return open(&u, e.options)
}

func (f *copyFlags) run(cmd *cobra.Command, c *connection, args []string) error {
	from, to, err := f.ends(cmd, c, args)
	if err != nil {
		return err
	}
	job := &streamcopy.Job{Growing: f.prefix, Out: cmd.OutOrStdout(), Messages: cmd.ErrOrStderr()}
	if f.follow {
		job.Follow = f.interval
	} else {
		usage.NoEffect(cmd, "without --follow", "interval")
	}
	sources, err := f.sources(cmd, from)
	if err != nil {
		return err
	}
	job.Pairs = func(ctx context.Context) iter.Seq2[streamcopy.Pair, error] {
		return func(yield func(streamcopy.Pair, error) bool) {
			for s, err := range sources(ctx) {
				pair := streamcopy.Pair{Name: from.url.EscapedPath() + s.suffix, Tail: s.tail}
				if err == nil {
					pair.From, err = from.stream(s.suffix)
				}
				if err == nil {
					pair.To, err = to.stream(s.suffix)
				}
				if !yield(pair, err) || err != nil {
					return
				}
			}
		}
	}
	return job.Run(cmd.Context())
}

func (f *copyFlags) ends(cmd *cobra.Command, c *connection, args []string) (from, to end, err error) {
	if from.url, to.url, err = c.resolveTwo(cmd, args); err != nil {
		return from, to, err
	}
	switch {
	case f.prefix && cmd.Flags().Changed("list"):
		err = usage.Errorf("--list and --prefix exclude each other")
	case f.interval <= 0:
		err = usage.Errorf("--interval is a positive duration, not %v", f.interval)
	case from.canonical() == to.canonical():
		err = usage.Errorf("SRC and DST are the same")
	case f.prefix && strings.HasPrefix(to.canonical(), from.canonical()):
		err = usage.Errorf("DST begins with SRC, so the copies would be copied again")
	case !f.prefix && !cmd.Flags().Changed("list") && strings.HasSuffix(from.url.Path, "/") && strings.HasSuffix(to.url.Path, "/"):
		err = usage.Errorf("SRC and DST end with a slash: copy many streams with --prefix or --list")
	case (f.prefix || f.list != "") && strings.HasSuffix(from.url.Path, "/") != strings.HasSuffix(to.url.Path, "/"):
		err = usage.Errorf("names are appended to SRC and DST, so end both with a slash, or neither")
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConnsPerHost = 2 * streamcopy.AtOnce
	to.options = c.options(to.base())
	to.options.HTTP, to.options.PageBytes, to.options.MaxBatch = &http.Client{Transport: transport}, defaultPageBytes, maxCopiedPage
	from.options = to.options
	if contexts.SameOrigin(from.base(), c.context.Server) && !contexts.SameOrigin(from.base(), to.base()) {
		from.options.Token = c.context.Token
	} else if !contexts.SameOrigin(from.base(), to.base()) {
		from.options.Token = ""
	}
	from.options.Token = cmp.Or(from.url.Query().Get("token"), os.Getenv("URSULA_SOURCE_TOKEN"), from.options.Token)
	return from, to, err
}

// source is a stream to copy.
type source struct {
	suffix string        // after SRC, percent-encoded
	tail   client.Offset // if a listing has shown the stream open
}

type sources = func(context.Context) iter.Seq2[source, error]

func fixed(suffixes ...string) sources {
	return func(context.Context) iter.Seq2[source, error] {
		return func(yield func(source, error) bool) {
			for _, suffix := range suffixes {
				if !yield(source{suffix: suffix}, nil) {
					return
				}
			}
		}
	}
}

func (f *copyFlags) sources(cmd *cobra.Command, from end) (sources, error) {
	switch {
	case f.prefix:
		return prefixed(from)
	case !cmd.Flags().Changed("list"):
		return fixed(""), nil
	case !strings.HasSuffix(from.url.Path, "/"):
		return nil, usage.Errorf("with --list, SRC and DST end with a slash")
	}
	var text []byte
	var err error
	if f.list != "-" {
		text, err = textfile.Read(f.list)
	} else if text, err = readAll(cmd.Context(), cmd.InOrStdin()); err == nil {
		text, err = textfile.Decode(text)
	}
	if err != nil {
		return nil, fmt.Errorf("--list: %w", err)
	}
	var suffixes []string
	seen, number := make(map[string]bool), 0
	for line := range bytes.Lines(text) {
		name := string(bytes.TrimRight(line, "\r\n"))
		if number++; strings.TrimSpace(name) == "" {
			continue
		}
		suffix, err := from.suffixOf(name)
		if err != nil {
			return nil, usage.Errorf("--list, line %d: %w", number, err)
		}
		if !seen[suffix] {
			suffixes, seen[suffix] = append(suffixes, suffix), true
		}
	}
	return fixed(suffixes...), nil
}

// suffixOf returns the percent-encoded name in a line of a list. A URL or a path keeps its spelling, which matters to the
// reference server.
func (e end) suffixOf(line string) (suffix string, err error) {
	name := line
	if suffix = client.EscapeName(name); isURL(line) || line[0] == '/' {
		var below bool
		if suffix, below = strings.CutPrefix(strings.TrimPrefix(line, e.url.Scheme+"://"+e.url.Host), e.url.EscapedPath()); !below {
			return "", errors.New("a URL or path must begin with SRC")
		}
		if name, err = url.PathUnescape(suffix); err != nil {
			return "", err
		}
	}
	_, err = stream.MakeName(client.BuiltIn, name)
	return suffix, err
}

// prefixed lists the streams whose URLs begin with from's: by Ursula's listing, or else by a subscription.
func prefixed(from end) (sources, error) {
	base, escaped, builtIn := strings.Cut(from.url.EscapedPath(), "/v1/stream/")
	bucket := client.BuiltIn
	if !builtIn {
		var inBucket bool
		if bucket, escaped, inBucket = strings.Cut(strings.TrimPrefix(base, "/"), "/"); !inBucket || bucket == client.BuiltIn {
			return nil, usage.Errorf("with --prefix, SRC begins with /v1/stream/ or /BUCKET/; for other paths use --list")
		}
		base = ""
	}
	prefix, _ := url.PathUnescape(escaped) // it is a part of a valid path
	b, err := client.OpenBucket((&url.URL{Scheme: from.url.Scheme, User: from.url.User, Host: from.url.Host}).String()+base, bucket, from.options)
	return func(ctx context.Context) iter.Seq2[source, error] {
		return func(yield func(source, error) bool) {
			for l, err := range b.Streams(ctx, prefix) {
				if builtIn && (hasStatus(err, http.StatusNotFound) || hasStatus(err, http.StatusBadRequest)) {
					linked(ctx, b, escaped, yield)
					return
				}
				if l.Status != "Open" {
					l.Next = ""
				}
				if !yield(source{client.EscapeName(strings.TrimPrefix(l.Name, prefix)), l.Next}, err) {
					return
				}
			}
		}
	}, usage.Wrap(err)
}

// linked lists the streams of a server without listings. The reference server keeps paths as clients have encoded them.
func linked(ctx context.Context, b *client.Bucket, prefix string, yield func(source, error) bool) {
	paths, err := b.Linked(ctx, prefix)
	if err != nil {
		yield(source{}, fmt.Errorf("the source has neither listings nor subscriptions, so name its streams with --list: %w", err))
		return
	}
	for _, path := range paths {
		suffix := strings.TrimPrefix(path, prefix)
		if u, err := url.Parse("/./" + suffix); err != nil || u.EscapedPath() != "/./"+suffix {
			suffix = client.EscapeName(suffix)
		}
		if !yield(source{suffix: suffix}, nil) {
			return
		}
	}
}
