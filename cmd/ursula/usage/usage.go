// Package usage distinguishes invalid command lines from failed commands, which have different exit
// codes.
package usage

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"ursula/core/base/shellquote"
)

// Error is an invalid command line.
type Error struct{ err error }

func (e *Error) Error() string { return e.err.Error() }

func (e *Error) Unwrap() error { return e.err }

// Errorf formats an Error.
func Errorf(format string, args ...any) error {
	return &Error{fmt.Errorf(format, args...)}
}

// Wrap returns err as an Error, or nil if err is nil.
func Wrap(err error) error {
	if err == nil {
		return nil
	}
	return &Error{err}
}

// Args wraps the errors of an argument validator as Errors.
func Args(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error { return Wrap(check(cmd, args)) }
}

// Group adds subcommands to cmd, and makes it a usage error to run cmd without one.
func Group(cmd *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	cmd.Args = cobra.ArbitraryArgs // an unknown subcommand arrives as an argument
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return Errorf("unknown command %q", cmd.CommandPath()+" "+args[0])
		}
		return Errorf("%s needs a command", cmd.CommandPath())
	}
	cmd.AddCommand(subcommands...)
	return cmd
}

// Warn prints a line about input that the command accepts but that may not do what the user
// expects.
func Warn(cmd *cobra.Command, format string, args ...any) {
	fmt.Fprintf(cmd.ErrOrStderr(), "ursula: "+format+"\n", args...)
}

// NoEffect warns about each of the named flags that the command line has. The reason completes
// "--flag has no effect". Use it where ignoring a flag is harmless, so that scripts keep working.
func NoEffect(cmd *cobra.Command, reason string, names ...string) {
	for _, name := range names {
		if cmd.Flags().Changed(name) {
			Warn(cmd, "--%s has no effect %s", name, reason)
		}
	}
}

// WarnEmpty warns about each of the named flags that has been given an empty value. That is usually
// an unset shell variable, and the command then acts as if the flag were absent.
func WarnEmpty(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		if flag := cmd.Flags().Lookup(name); flag != nil && flag.Changed && flag.Value.String() == "" {
			Warn(cmd, "--%s is empty, which counts as leaving it out", name)
		}
	}
}

// BaseURL checks the value of a flag that names a server: it has a scheme, and no query or
// fragment. The error does not repeat those, because they may contain a token.
func BaseURL(flag, rawURL string) error {
	if !strings.Contains(rawURL, "://") {
		return Errorf("--%s is a URL, and begins with http:// or https://", flag)
	}
	if i := strings.IndexAny(rawURL, "?#"); i >= 0 {
		base := rawURL[:i]
		if u, err := url.Parse(base); err == nil {
			base = u.Redacted()
		}
		return Errorf("--%s names a server and takes no query or fragment: use %s", flag, shellquote.Word(base))
	}
	return nil
}
