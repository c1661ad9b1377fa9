package ctlcmd

import (
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ursula/cmd/ursula/usage"
	"ursula/core/base/textfile"
)

// checkFlags runs before every command. It refuses flags that would make the command act on the
// wrong target, and warns about those that it does not use.
func (c *connection) checkFlags(cmd *cobra.Command, args []string) error {
	if err := checkAdminFlag(cmd, args); err != nil {
		return err
	}
	if server := cmd.Flags().Lookup("server"); server != nil {
		if err := usage.BaseURL("server", server.Value.String()); err != nil {
			return err
		}
	}
	usage.WarnEmpty(cmd, "backup", "to", "from", "into", "prefer", "node-id", "start")
	if noWait, _ := cmd.Flags().GetBool("no-wait"); noWait {
		usage.NoEffect(cmd, "with --no-wait", "timeout")
	}
	if asJSON, _ := cmd.Flags().GetBool("json"); asJSON {
		usage.NoEffect(cmd, "with --json, which has all groups", "groups")
	}
	warnOfStoreFlags(cmd)
	c.warnOfSecretFile(cmd)
	return nil
}

// warnOfStoreFlags reports flags about S3 on a command that opens no store there.
func warnOfStoreFlags(cmd *cobra.Command) {
	for _, name := range []string{"from", "to"} {
		if store, _ := cmd.Flags().GetString(name); strings.HasPrefix(store, "s3:") {
			return
		}
	}
	if cmd.Name() == "recover" && !cmd.Flags().Changed("from") { // the directories may name one
		return
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if strings.HasPrefix(f.Name, "s3-") {
			usage.NoEffect(cmd, "without a store in S3", f.Name)
		}
	})
}

// warnOfSecretFile reports a --secret-file that is not used. Commands that only read need no
// secret, so this is no error.
func (c *connection) warnOfSecretFile(cmd *cobra.Command) {
	flags := cmd.Flags()
	switch {
	case !flags.Changed("secret-file"):
	case flags.Lookup("server") != nil:
		usage.NoEffect(cmd, "on buckets: put a token into URSULA_TOKEN", "secret-file")
	case flags.Changed("from") || flags.Changed("data"):
		usage.NoEffect(cmd, "on a command that asks no node", "secret-file")
	case os.Getenv(secretVar) != "":
		usage.NoEffect(cmd, "while "+secretVar+" is set", "secret-file")
	default:
		if _, err := textfile.Read(c.secretFile); err != nil {
			usage.Warn(cmd, "--secret-file: %v; continuing without a secret", err)
		}
	}
}
