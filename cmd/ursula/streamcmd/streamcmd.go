// Package streamcmd is `ursula stream`. Data uses standard input and output, offsets for scripts
// are printed on a line of their own, and everything else goes to standard error. The work is done
// by core/client and by the packages below this one: streamappend, streamcopy and check.
package streamcmd

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/contexts"
	"ursula/cmd/ursula/usage"
	"ursula/core/client"
)

// New returns the command with its subcommands.
func New() *cobra.Command {
	c := &connection{http: &http.Client{Transport: newTransport(responseTimeout)}}
	group := usage.Group(&cobra.Command{
		Use:   "stream",
		Short: "Create, write and read streams on any Durable Streams server",
		Long: `Create, write and read streams on any Durable Streams server. Only ls, watch and snapshot need an Ursula server.
If the server requires authentication, set URSULA_TOKEN or use a signed URL. The token of a signed URL takes precedence.

A STREAM is a URL, or a name such as chats/42. A name is looked up in --bucket on --server, or in the current context.

For input, output, retries and exit codes, see docs/reference/commands/conventions.md.`,
		Example: `  ursula stream create http://127.0.0.1:4437/v1/stream/log --content-type text/plain </dev/null
  echo hello | ursula stream append http://127.0.0.1:4437/v1/stream/log
  ursula stream tail http://127.0.0.1:4437/v1/stream/log
  ursula stream ls chat/
  ursula stream watch 'chat/*'`,
	},
		newCreate(c), newAppend(c), newRead(c), newTail(c), newHead(c), newClose(c), newDelete(c), newList(c), newWatch(c),
		newFork(c), newSnapshot(c), newCopy(c),
	)
	c.messages = group.ErrOrStderr
	group.PersistentPreRunE = func(cmd *cobra.Command, args []string) (err error) {
		if c.context, err = contexts.Apply(cmd); err != nil {
			return err
		}
		usage.WarnEmpty(cmd, "producer", "seq", "expires-at", "content-type", "at", "replaces")
		if c.attempts == 0 {
			usage.Warn(cmd, "--attempts 0 means the default: use 1 for no retries, or -1 for no limit")
		}
		return checkNameFlags(cmd, args)
	}
	contexts.AddFlag(group)
	group.PersistentFlags().IntVar(&c.attempts, "attempts", 8, "consecutive failures before giving up; -1: never give up. Deletes and single appends are not retried")
	return group
}

// connection opens the stream that a command names.
type connection struct {
	attempts int
	messages func() io.Writer
	names    bucketFlags // where names are looked up
	context  contexts.Context
	http     *http.Client
	warned   sync.Map // the client's warnings that have been printed
}

func open(u *url.URL, o client.Options) (*client.Stream, error) {
	s, err := client.Open(u.String(), o)
	return s, usage.Wrap(err)
}

func (c *connection) options(rawURL string) client.Options {
	return client.Options{
		HTTP: c.http, Token: c.context.TokenFor(rawURL), OnWarning: c.warn,
		Retry: client.Retry{Attempts: c.attempts, OnFailure: c.reportRetry},
	}
}

func (c *connection) warn(message string) {
	if _, repeated := c.warned.LoadOrStore(message, true); !repeated {
		fmt.Fprintf(c.messages(), "ursula: %s\n", message)
	}
}

func (c *connection) reportRetry(err error) {
	fmt.Fprintf(c.messages(), "ursula: %v; trying again\n", err)
}

// command builds a subcommand that works on one stream.
func (c *connection) command(name, short string, run func(cmd *cobra.Command, s *client.Stream) error) *cobra.Command {
	cmd := &cobra.Command{
		Use:   name + " STREAM",
		Short: short,
		Args:  usage.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			u, err := c.resolve(cmd, args[0])
			if err != nil {
				return err
			}
			options := c.options(u.String())
			options.PageBytes = pageBytes(cmd)
			warnOfUser(cmd, u, options.Token)
			s, err := open(u, options)
			if err != nil {
				return err
			}
			err = run(cmd, s)
			s.AddReason(cmd.Context(), err)
			return err
		},
	}
	c.names.add(cmd)
	return cmd
}

func warnOfUser(cmd *cobra.Command, u *url.URL, token string) {
	if u.User != nil && (token != "" || u.Query().Has("token")) {
		usage.Warn(cmd, "the user name in the URL has no effect, because a token is sent instead")
	}
}

// applyQuery handles the query of a stream's URL, and returns the URL to open. A parameter that
// corresponds to a flag of the command sets it. Other parameters of reads are refused. The token
// and parameters that Ursula does not know stay in the URL, and go with every request.
func applyQuery(cmd *cobra.Command, rawURL string) (*url.URL, error) {
	if strings.Contains(rawURL, "#") {
		return nil, usage.Errorf("the URL has a fragment, which no server receives; write a # in a stream's name as %%23")
	}
	base, rawQuery, _ := strings.Cut(rawURL, "?") // errors must not repeat a token
	u, err := url.Parse(base)
	if err != nil {
		return nil, usage.Errorf("stream URL: %w", err)
	}
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return nil, usage.Errorf("the query of the URL: %w", err)
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if err := applyParameter(cmd, query, name); err != nil {
			return nil, err
		}
	}
	u.RawQuery = query.Encode()
	return u, nil
}

func applyParameter(cmd *cobra.Command, query url.Values, name string) error {
	flag, known := map[string]string{
		"offset": "from", "live": "mode", "max_bytes": "page-bytes",
		"token": "", "cursor": "", "record": "", "tail_records": "", "max_records": "", "record_view": "",
	}[name]
	value, flags := query.Get(name), cmd.Flags()
	switch {
	case !known:
		return nil
	case len(query[name]) > 1 || value == "":
		return usage.Errorf("the URL must have one value for %s, and not an empty one", name)
	case name == "token":
		return nil
	case name == "live" && cmd.Name() == "read":
		return usage.Errorf("read does not support live in the URL: use ursula stream tail")
	case flags.Lookup(flag) == nil:
		return usage.Errorf("%s does not support %s in the URL: remove it, or send this request with an HTTP client", cmd.Name(), name)
	}
	given, before := flags.Changed(flag), flags.Lookup(flag).Value.String()
	if err := flags.Set(flag, value); err != nil {
		return usage.Errorf("%s in the URL: %w", name, err)
	}
	if given && flags.Lookup(flag).Value.String() != before {
		return usage.Errorf("%s=%s in the URL contradicts --%s %s", name, value, flag, before)
	}
	query.Del(name)
	return nil
}
