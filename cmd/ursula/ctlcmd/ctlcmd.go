// Package ctlcmd is `ursula ctl`. Results go to standard output, and progress to standard error.
// The work is done by control/admin and control/rollout, and for buckets by core/client.
package ctlcmd

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/contexts"
	"ursula/cmd/ursula/storecmd"
	"ursula/cmd/ursula/usage"
	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/core/base/quantity"
	"ursula/core/base/textfile"
)

// New returns the command with its subcommands.
func New() *cobra.Command { return newCommand(&connection{pause: 500 * time.Millisecond}) }

func newCommand(c *connection) *cobra.Command {
	group := usage.Group(&cobra.Command{
		Use:   "ctl",
		Short: "Manage a cluster",
		Example: `  ursula ctl cluster status
  ursula ctl cluster add 4=127.0.0.4:5437
  ursula ctl cluster verify --admin http://127.0.0.1:4438,http://127.0.0.2:4438,http://127.0.0.3:4438
  ursula ctl cluster replace 2=127.0.0.2:5437   # give node 2 an empty disk
  ursula ctl rollout plan --admin http://127.0.0.1:4438,http://127.0.0.2:4438,http://127.0.0.3:4438
  ursula ctl rollout run
  ursula ctl bucket set docs max_bytes=1000000000
  ursula ctl restore --from s3://my-bucket/ursula --data /var/lib/ursula   # after the loss of every node`,
	}, newCluster(c), newRollout(c), newBackup(c), newScrub(c), newBucket(c), storecmd.NewRestore(), storecmd.NewRecover(),
		storecmd.NewPromote(), newCold(c))
	group.PersistentPreRunE = c.checkFlags
	contexts.AddFlag(group)
	group.PersistentFlags().StringSliceVar(&c.admin, "admin", []string{"http://" + config.Default().AdminListen},
		"admin `URLs` of nodes; the first one that answers is used")
	group.PersistentFlags().StringVar(&c.secretFile, "secret-file", "data/admin-secret",
		"`file` with the admin secret, from any member's data directory; or set "+secretVar+" to the secret")
	return group
}

// secretVar names the environment variable that takes precedence over --secret-file.
const secretVar = "URSULA_ADMIN_SECRET"

// connection has the admin addresses and the secret.
type connection struct {
	admin      []string
	secretFile string
	context    contexts.Context
	noAdmin    bool          // neither the context nor a flag names an admin address
	pause      time.Duration // poll interval while waiting

	savedSecret       string // the context's file, unless --secret-file overrides it
	warnOfSavedSecret func() // says once that it is not used
}

func (c *connection) open() (*admin.Client, error) { return c.clientFor(c.admin...) }

func (c *connection) status(ctx context.Context) (admin.Status, error) {
	client, err := c.open()
	if err != nil {
		return admin.Status{}, err
	}
	return client.Status(ctx)
}

func (c *connection) clientFor(addresses ...string) (*admin.Client, error) {
	if c.noAdmin { // the default would be another deployment than the context's
		return nil, usage.Errorf("context %q has no admin address: pass --admin, or save one with 'ursula context set'", c.context.Name)
	}
	client, err := admin.NewClient(c.secret(addresses), addresses...)
	if err != nil {
		return nil, usage.Wrap(err)
	}
	client.Pause = c.pause
	return client, nil
}

// secret returns the admin secret for some addresses. It is empty if there is none: the server then
// says what it needs.
func (c *connection) secret(addresses []string) string {
	if secret := strings.TrimSpace(os.Getenv(secretVar)); secret != "" {
		return secret
	}
	file := c.secretFile
	if c.savedSecret != "" {
		if slices.ContainsFunc(addresses, func(a string) bool { return !c.context.HasAdmin(a) }) {
			c.warnOfSavedSecret()
		} else {
			file = c.savedSecret
		}
	}
	content, err := textfile.Read(file)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(content))
}

// waitFlags are the flags of commands that start an asynchronous change.
type waitFlags struct {
	noWait  bool
	timeout time.Duration
}

func (w *waitFlags) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&w.noWait, "no-wait", false, "return without waiting for completion")
	cmd.Flags().Var(quantity.DurationFlag(&w.timeout, 10*time.Minute), "timeout", "maximum wait for completion; the change continues after it")
}

// await waits for a goal, and prints its progress.
func (w *waitFlags) await(cmd *cobra.Command, client *admin.Client, goal admin.Goal) error {
	if w.noWait {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(cmd.Context(), w.timeout,
		fmt.Errorf("not complete after %v; the change continues: see ursula ctl cluster status", w.timeout))
	defer cancel()
	return client.Await(ctx, goal, func(progress string) { fmt.Fprintln(cmd.ErrOrStderr(), progress) })
}

func parsePeer(text string) (membership.Peer, error) {
	p, err := membership.ParsePeer(text)
	return p, usage.Wrap(err)
}

// target names the cluster that a command changes.
func (c *connection) target() string {
	var all []string
	for _, address := range c.admin {
		all = append(all, redacted(address))
	}
	return strings.Join(all, ", ")
}

// redacted returns a URL without its password.
func redacted(address string) string {
	if u, err := url.Parse(strings.TrimSpace(address)); err == nil {
		return u.Redacted()
	}
	return address
}

// checkAdminFlag handles --admin, which every ctl command inherits, on the commands that take their
// target from another flag. If that flag is absent, the command would act on a default that the
// operator did not mean, so it is refused. Otherwise the target is clear, and scripts that pass
// --admin to every command keep working.
func checkAdminFlag(cmd *cobra.Command, _ []string) error {
	if !cmd.Flags().Changed("admin") || isRepair(cmd) {
		return nil
	}
	for _, name := range []string{"server", "from", "data"} {
		if cmd.Flags().Changed(name) {
			fmt.Fprintf(cmd.ErrOrStderr(), "ursula: --admin has no effect: --%s names the target of this command\n", name)
			return nil
		}
	}
	if cmd.Flags().Lookup("server") != nil {
		return usage.Errorf("%s uses the public port of a server, not --admin: name it with --server", cmd.CommandPath())
	}
	return nil
}

// isRepair reports whether a command is `cold repair`, which asks the nodes even with --from.
func isRepair(cmd *cobra.Command) bool { return cmd.Name() == "repair" }

// checkFlags runs before every command. It refuses flags that would make the command act on the
// wrong target, and warns about those that it does not use.
func (c *connection) checkFlags(cmd *cobra.Command, args []string) (err error) {
	if c.context, err = contexts.Apply(cmd); err != nil {
		return err
	}
	c.noAdmin = c.context.Name != "" && len(c.context.Admin) == 0 && !cmd.Flags().Changed("admin")
	if !cmd.Flags().Changed("secret-file") {
		c.savedSecret = c.context.SecretFile
	}
	c.warnOfSavedSecret = sync.OnceFunc(func() {
		usage.Warn(cmd, "the admin secret of context %q is not used, because it was saved for other addresses; --secret-file names one", c.context.Name)
	})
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
	if isRepair(cmd) || cmd.Name() == "recover" && !cmd.Flags().Changed("from") {
		// The nodes or directories may name an S3 store.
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
	case flags.Changed("from") && !isRepair(cmd) || flags.Changed("data"):
		usage.NoEffect(cmd, "on a command that asks no node", "secret-file")
	case os.Getenv(secretVar) != "":
		usage.NoEffect(cmd, "while "+secretVar+" is set", "secret-file")
	default:
		if _, err := textfile.Read(c.secretFile); err != nil {
			usage.Warn(cmd, "--secret-file: %v; continuing without a secret", err)
		}
	}
}
