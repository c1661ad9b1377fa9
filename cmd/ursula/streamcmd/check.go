package streamcmd

import (
	"errors"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/contexts"
	"ursula/cmd/ursula/usage"
	"ursula/core/client/check"
)

// NewCheck returns `ursula check`, which takes URLs, credentials and contexts like `ursula stream`.
func NewCheck() *cobra.Command {
	c, options := &connection{}, check.Options{Transport: http.DefaultTransport.(*http.Transport)}
	cmd := &cobra.Command{
		Use:   "check URL",
		Short: "Test streams through a load balancer, CDN or relay",
		Long: `Test streams through a load balancer, CDN or relay, with plain and with a browser's headers. Each step prints a line with
its time, and a failure names its likely cause and remedy. The exit status is 1 if a step fails.

The command creates a scratch stream below URL, which it deletes, and which expires if it cannot. A URL without a path
means /v1/stream/. A name in place of the URL is looked up in --bucket on --server, or in the current context.

The credential, from the URL, URSULA_TOKEN or the context, must permit create, append, read and delete below URL.`,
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
	cmd.Flags().DurationVar(&options.Idle, "idle", check.DefaultIdle, "silence that live reads must survive, below the server's --sse-rotate; 0: skip these steps")
	return cmd
}
