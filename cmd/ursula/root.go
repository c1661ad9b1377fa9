package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"runtime"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/agentcmd"
	"ursula/cmd/ursula/benchcmd"
	"ursula/cmd/ursula/chartcmd"
	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/contexts"
	"ursula/cmd/ursula/ctlcmd"
	"ursula/cmd/ursula/daemon"
	"ursula/cmd/ursula/release"
	"ursula/cmd/ursula/streamcmd"
	"ursula/cmd/ursula/terminal"
	"ursula/cmd/ursula/tokencmd"
	"ursula/cmd/ursula/usage"
	"ursula/core/client"
)

// Exit codes of the program.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2
)

// run carries out a command line and returns its exit code. An error is one line on
// stderr, which may be followed by what to do about it. All output to a terminal is escaped.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	stdout, flushOut := terminal.Protect(stdout)
	defer flushOut()
	stderr, flushErr := terminal.Protect(stderr)
	defer flushErr()
	root := newRoot()
	root.SetArgs(args)
	root.SetIn(stdin)
	output := &checkedOutput{out: stdout}
	root.SetOut(output)
	root.SetErr(stderr)
	warnOfVariables(root, args)
	cmd, err := root.ExecuteContextC(ctx)
	if err = cmp.Or(err, output.err()); err == nil {
		return exitOK
	}
	fmt.Fprintf(stderr, "ursula: %v\n", err)
	if text := advice(cmd, err); text != "" {
		fmt.Fprintln(stderr, text)
	}
	if _, ok := errors.AsType[*usage.Error](err); !ok {
		return exitFailed
	}
	fmt.Fprintf(stderr, "Try '%s --help'.\n", cmd.CommandPath())
	return exitUsage
}

func newRoot() *cobra.Command {
	var root *cobra.Command
	start := func(ctx context.Context, cfg config.Config, log *slog.Logger) error {
		return serve(ctx, cfg, log, root.OutOrStdout(), daemon.OutputOf(root.ErrOrStderr()))
	}
	root = usage.Group(&cobra.Command{
		Use:           "ursula",
		Short:         "Durable streams over plain HTTP",
		Version:       release.Version(),
		SilenceErrors: true,
		SilenceUsage:  true,
	},
		newServeCommand(start),
		newEdgeCommand(start),
		newConfigCommand(),
		streamcmd.New(),
		streamcmd.NewCheck(),
		tokencmd.New(),
		ctlcmd.New(),
		contexts.New(),
		agentcmd.New(),
		chartcmd.New(),
		benchcmd.New(),
		newVersionCommand(),
	)
	usage.CheckPathFlags(root)
	root.SetVersionTemplate(versionLine())
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return usage.Wrap(err) })
	return root
}

func newVersionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of this program",
		Args:  usage.Args(cobra.NoArgs),
		Run: func(cmd *cobra.Command, _ []string) {
			fmt.Fprint(cmd.OutOrStdout(), versionLine())
		},
	}
}

func versionLine() string {
	return fmt.Sprintf("ursula %s (%s, %s/%s)\n", release.Version(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

// advice tells the user what to do if a server has refused a request of cmd, or returns "".
func advice(cmd *cobra.Command, err error) string {
	refused, ok := errors.AsType[*client.Error](err)
	switch {
	case !ok:
		return ""
	case errors.Is(err, client.ErrFenced):
		return "This producer has been used with epoch " + refused.Epoch + ". Pass that --epoch to resume its input, or a higher one for new input."
	case refused.Status == http.StatusUnauthorized && os.Getenv("URSULA_TOKEN") == "":
		return "Put a valid token into the environment variable URSULA_TOKEN, or use a signed URL that has not expired."
	case refused.Status == http.StatusUnauthorized:
		return "Replace the token in URSULA_TOKEN. If the URL has a token, that one is sent instead."
	case refused.Status == http.StatusForbidden:
		return "Use a token or signed URL that permits this operation, or change the server's policy file."
	case refused.Status == http.StatusRequestEntityTooLarge && cmd.CommandPath() == "ursula stream create":
		return "Create the stream without data, then use 'ursula stream append', which sends large input in batches."
	case refused.Status == http.StatusRequestEntityTooLarge:
		return "Send less at once, or raise the server's limit (ursula serve --max-body)."
	}
	return map[string]string{
		"stream-not-found":      "Check the URL, or create the stream with 'ursula stream create'.",
		"bucket-not-found":      "Check the name with 'ursula ctl bucket ls', or create the bucket with 'ursula ctl bucket create'.",
		"stream-exists":         "'ursula stream head' shows the settings of the existing stream.",
		"content-type-mismatch": "Leave out --content-type to use the stream's.",
		"bucket-full":           "'ursula ctl bucket usage' shows the bucket's limits. Delete data, or raise them with 'ursula ctl bucket set'.",
		"offset-not-retained":   "Pass a retained offset to --from; 'ursula stream head' shows the stream's offsets.",
	}[refused.Code]
}

// warnOfVariables reports unknown variables for the commands that do not load a configuration,
// which would report them.
func warnOfVariables(root *cobra.Command, args []string) {
	if cmd, _, err := root.Find(args); err == nil && cmd.Flags().Lookup("config") == nil {
		printWarnings(root.ErrOrStderr(), config.UnknownVariables(os.Environ()))
	}
}

func printWarnings(w io.Writer, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintf(w, "ursula: warning: %s\n", warning)
	}
}
