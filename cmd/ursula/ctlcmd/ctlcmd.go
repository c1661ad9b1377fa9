// Package ctlcmd is `ursula ctl`: the cluster for people at a shell. Tables and what
// a script may keep go to standard output; progress goes to standard error. The work
// is done by control/admin and control/rollout, and for buckets by core/client; this package
// joins it to flags.
package ctlcmd

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/config"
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
  ursula ctl cluster replace 2=127.0.0.2:5437   # an empty disk in the place of node 2's
  ursula ctl rollout plan --admin http://127.0.0.1:4438,http://127.0.0.2:4438,http://127.0.0.3:4438
  ursula ctl rollout run
  ursula ctl bucket set docs max_bytes=1000000000
  ursula ctl restore --from s3://my-bucket/ursula --data /var/lib/ursula   # after the loss of every node`,
	}, newCluster(c), newRollout(c), newBackup(c), newScrub(c), newBucket(), storecmd.NewRestore(), storecmd.NewRecover(), newCold(c))
	group.PersistentPreRunE = c.checkFlags
	group.PersistentFlags().StringSliceVar(&c.admin, "admin", []string{"http://" + config.Default().AdminListen},
		"admin `URLs` of nodes; the first one that answers is used")
	group.PersistentFlags().StringVar(&c.secretFile, "secret-file", "data/admin-secret",
		"`file` with the secret that changes need, in the data directory of any member; "+secretVar+" holds the secret itself")
	return group
}

// secretVar names the environment variable that goes before the file.
const secretVar = "URSULA_ADMIN_SECRET"

// connection reaches the cluster.
type connection struct {
	admin      []string
	secretFile string
	pause      time.Duration // between two looks at what is awaited
}

func (c *connection) open() (*admin.Client, error) { return c.to(c.admin...) }

// status returns what the cluster says of itself.
func (c *connection) status(ctx context.Context) (admin.Status, error) {
	client, err := c.open()
	if err != nil {
		return admin.Status{}, err
	}
	return client.Status(ctx)
}

func (c *connection) to(addresses ...string) (*admin.Client, error) {
	client, err := admin.NewClient(c.secret(), addresses...)
	if err != nil {
		return nil, usage.Wrap(err)
	}
	client.Pause = c.pause
	return client, nil
}

// secret is empty where there is none to be found: the server says then what it needs.
func (c *connection) secret() string {
	if secret := os.Getenv(secretVar); secret != "" {
		return secret
	}
	content, err := textfile.Read(c.secretFile)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(content))
}

// waiting is for commands that ask for something that takes its time.
type waiting struct {
	noWait  bool
	timeout time.Duration
}

func (w *waiting) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&w.noWait, "no-wait", false, "return without waiting for completion")
	cmd.Flags().Var(quantity.DurationFlag(&w.timeout, 10*time.Minute), "timeout", "maximum wait for completion; the change continues after it")
}

// await waits for what was asked for, and tells how far it is.
func (w *waiting) await(cmd *cobra.Command, client *admin.Client, goal admin.Goal) error {
	if w.noWait {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(cmd.Context(), w.timeout,
		fmt.Errorf("not complete after %v; the change continues: see ursula ctl cluster status", w.timeout))
	defer cancel()
	return client.Await(ctx, goal, func(progress string) { fmt.Fprintln(cmd.ErrOrStderr(), progress) })
}

// parsePeer reads ID=HOST:PORT.
func parsePeer(text string) (membership.Peer, error) {
	p, err := membership.ParsePeer(text)
	return p, usage.Wrap(err)
}
