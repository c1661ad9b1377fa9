package streamcmd

import (
	"context"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/usage"
	"ursula/core/client"
)

// isURL tells a URL from a stream's name, which has no empty segment.
func isURL(argument string) bool { return strings.Contains(argument, "://") }

// beginsWithHost reports whether the first segment of a name may be meant as a host or an address.
func beginsWithHost(name string) bool {
	first, _, _ := strings.Cut(name, "/")
	return strings.ContainsAny(first, ".:") || first == "localhost"
}

// resolve returns the URL of a stream that an argument names: by its URL, or as ls prints it.
func (c *connection) resolve(cmd *cobra.Command, argument string) (*url.URL, error) {
	if isURL(argument) {
		return applyQuery(cmd, argument)
	}
	notAName := usage.Errorf("a stream is an http:// or https:// URL, or a name as 'ursula stream ls' prints it. " +
		"To create a stream whose name looks like a URL, give --server")
	explicit := cmd.Flags().Changed("server")
	if argument == "" || strings.HasPrefix(argument, "/") || regexp.MustCompile(`[?&]token=`).MatchString(argument) && !explicit {
		return nil, notAName
	}
	b, err := c.openBucket(c.names)
	if err != nil {
		return nil, err
	}
	s, err := b.Stream(argument)
	if err != nil {
		return nil, usage.Wrap(err)
	}
	if regexp.MustCompile(`^[^/]+:\d+/|(^|/)v1/(streams?|buckets/[^/]+/stream)/`).MatchString(argument) && !explicit && !c.exists(cmd.Context(), s.URL()) {
		return nil, notAName // it is probably a URL without its scheme
	}
	return url.Parse(s.URL())
}

const existsTimeout = 5 * time.Second

// exists asks once for a stream.
func (c *connection) exists(ctx context.Context, rawURL string) bool {
	ctx, cancel := context.WithTimeout(ctx, existsTimeout)
	defer cancel()
	s, err := client.Open(rawURL, client.Options{Retry: client.Retry{Attempts: 1}, Token: c.options(rawURL).Token})
	if err == nil {
		_, err = s.Head(ctx)
	}
	return err == nil
}

func (c *connection) resolveTwo(cmd *cobra.Command, args []string) (from, to *url.URL, err error) {
	if from, err = c.resolve(cmd, args[0]); err == nil {
		to, err = c.resolve(cmd, args[1])
	}
	for _, u := range []*url.URL{from, to} {
		if err == nil {
			_, err = open(u, client.Options{})
		}
	}
	return from, to, err
}

// checkNameFlags refuses flags that would not select the target of a command, because it has only
// URLs.
func checkNameFlags(cmd *cobra.Command, args []string) error {
	if (cmd.Flags().Changed("server") || cmd.Flags().Changed("bucket")) && len(args) > 0 && cmd.Name() != "ls" && cmd.Name() != "watch" &&
		!slices.ContainsFunc(args, func(argument string) bool { return !isURL(argument) }) {
		return usage.Errorf("--server and --bucket go with the name of a stream, not with a URL")
	}
	return nil
}
