package streamcmd

import (
	"errors"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/contexts"
	"ursula/cmd/ursula/streamcmd/check"
	"ursula/cmd/ursula/usage"
)

// NewCheck returns `ursula check`, which takes URLs, credentials and contexts like `ursula stream`.
func NewCheck() *cobra.Command {
	c, options := &connection{}, check.Options{Transport: http.DefaultTransport.(*http.Transport)}
	cmd := &cobra.Command{
		Use:   "check URL",
		Short: "Test streams through a load balancer, CDN or relay",
		Long: `Test whether streams work through a load balancer, CDN or relay. The steps cover writes, conditions, binary data, reads,
long-polls and SSE, both with plain headers and with those of a page on the same origin that accepts gzip.

Each step prints a line with its duration, and a failure names its likely cause and remedy. A step has one attempt, and
is left out if it depends on a step that failed. The exit status is 1 if a step fails, or is marked "skip" because an
interrupt or the overall time limit cut it short. Live reads wait 250 ms for their message, and are then repeated with a
silence of --idle to find idle timeouts.

A step marked "warn" does not fail the check. It reports a URL at which documents will not work, a missing Stream-Identity,
a redirect of a path with two consecutive slashes, or a step without a result, such as a 1 MiB upload over a slow link.

The command creates a scratch stream below URL, named ursula-check- with a random suffix. It deletes that stream even after
an interrupt. If it cannot, the stream expires after about 10 minutes. The credential, from the URL, URSULA_TOKEN or the
context, must permit create, append, read and delete below URL. A URL without a path means /v1/stream/. A name in place of
the URL is looked up in --bucket on --server, or in the current context.

The command does not test CORS, Brotli, zstd, body limits above 1 MiB, long headers, X-Forwarded headers, percent-encoded
names, query parameters other than offset and live, forks, restarts, or whether a relay refuses the right users. Below __ds,
it tests only a bootstrap and the PUT of a snapshot. It looks for the Stream-Identity and Stream-Snapshot headers only in
responses, and for a wrong max-age only in catch-up reads.`,
		Example: `  ursula check https://streams.example.com
  ursula check https://app.example.com/api/streams/
  ursula check --context production chat`,
		Args: usage.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if options.Timeout <= 0 || options.Idle < 0 {
				return usage.Errorf("--timeout must be positive, and --idle must not be negative")
			}
			if c.context, err = contexts.Apply(cmd); err != nil {
				return err
			}
			if err := checkNameFlags(cmd, args); err != nil {
				return err
			}
			if !isURL(args[0]) && beginsWithHost(args[0]) && !cmd.Flags().Changed("server") {
				return usage.Errorf("a URL begins with http:// or https://. To check a name that looks like a host, give --server")
			}
			u, err := c.resolve(cmd, args[0])
			if _, malformed := errors.AsType[*url.Error](err); malformed || err == nil && (u.Host == "" || u.Scheme != "http" && u.Scheme != "https") {
				// The URL is not quoted, because it may have a password.
				return usage.Errorf("the URL is not a valid http:// or https:// URL")
			}
			if err != nil {
				return err
			}
			options.Token = c.context.TokenFor(u.String())
			warnOfUser(cmd, u, options.Token)
			return check.Run(cmd.Context(), u, options, cmd.OutOrStdout())
		},
	}
	c.messages = cmd.ErrOrStderr
	c.names.add(cmd)
	contexts.AddFlag(cmd)
	cmd.Flags().DurationVar(&options.Timeout, "timeout", check.DefaultTimeout, "time limit of each step")
	cmd.Flags().DurationVar(&options.Idle, "idle", check.DefaultIdle, "time without data that live reads must survive, shorter than the server's --sse-rotate; 0: skip these steps")
	return cmd
}
