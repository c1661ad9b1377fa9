package ctlcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/listing"
	"ursula/cmd/ursula/storecmd"
	"ursula/cmd/ursula/usage"
	"ursula/control/admin"
	"ursula/control/placement"
	"ursula/core/base/backoff"
	"ursula/core/cold/backup"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
)

func newBackup(c *connection) *cobra.Command {
	return usage.Group(&cobra.Command{
		Use:   "backup",
		Short: "Manage named backups in the object store",
		Example: `  ursula ctl backup create before-upgrade
  ursula ctl backup list
  ursula ctl backup list --from s3://my-bucket/ursula
  ursula ctl backup copy before-upgrade --from s3://my-bucket/ursula --to s3://other-bucket/ursula
  ursula ctl backup delete before-upgrade
  ursula ctl restore --from s3://my-bucket/ursula --backup before-upgrade --to s3://my-bucket/new --drill --data /var/lib/ursula`,
	}, newCreateBackup(c), newListBackups(c), newDeleteBackup(c), storecmd.NewCopyBackup())
}

func newCreateBackup(c *connection) *cobra.Command {
	var wait waitFlags
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Write a checkpoint and keep it as a named backup",
		Args:  usage.Args(cobra.ExactArgs(1)),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id := manifest.BackupID{Name: args[0], Request: backup.NewRequest(time.Now())}
		if err := id.Check(); err != nil {
			return usage.Wrap(err)
		}
		client, err := c.open()
		if err != nil {
			return err
		}
		if err := client.CreateBackup(cmd.Context(), id.Name, id.Request); err != nil {
			return err
		}
		warnOfStores(cmd, client)
		return wait.awaitBackup(cmd, client, id.Name, backupCreated(id))
	}
	wait.add(cmd)
	return cmd
}

func newDeleteBackup(c *connection) *cobra.Command {
	var wait waitFlags
	var acceptLoss bool
	cmd := &cobra.Command{
		Use:   "delete NAME",
		Short: "Delete a backup and the objects that only it references",
		Args:  usage.Args(cobra.ExactArgs(1)),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		client, err := c.open()
		if err != nil {
			return err
		}
		if err := confirm.Ask(cmd, "Deleting backup %s of the server at %s", args[0], c.target()); err != nil {
			return err
		}
		remove := func() error { return client.AcceptingLoss(acceptLoss).DeleteBackup(cmd.Context(), args[0]) }
		if err := wait.submit(cmd, client, remove); err != nil {
			return err
		}
		return wait.awaitBackup(cmd, client, args[0], backupDeleted(args[0]))
	}
	addAcceptLoss(cmd, &acceptLoss)
	confirm.AddFlag(cmd)
	wait.add(cmd)
	return cmd
}

// addAcceptLoss adds the flag without which a server refuses to remove the last good copy of
// damaged data.
func addAcceptLoss(cmd *cobra.Command, accept *bool) {
	cmd.Flags().BoolVar(accept, "accept-loss", false, "continue even if this removes the last good copy of damaged data")
}

// warnOfStores says that a complete backup may be spread over two stores, or need archived or
// denied objects. It is only advice, so it ignores errors.
func warnOfStores(cmd *cobra.Command, client *admin.Client) {
	stores, _ := client.FormerStores(cmd.Context())
	for _, s := range stores {
		if !s.Copied {
			cmd.PrintErrf("warning: backups need the former store %s too, until ursula ctl cold former lists it as copied\n", s.Store)
		}
	}
	// A member that has not changed its store knows no former one.
	status, _ := client.AnyStatus(cmd.Context())
	used := make(map[string]bool)
	for _, m := range status.Members {
		if m.Reachable {
			used[m.Cold.Store] = true
		}
	}
	if slices.ContainsFunc(status.Members, func(m placement.MemberStatus) bool { return m.Health.ArchivedObjects.Count > 0 }) {
		cmd.PrintErrln("warning: some objects are archived: a backup that needs them cannot be copied or read until they are restored (docs/operate/lost-objects.md#archived-objects)")
	}
	if slices.ContainsFunc(status.Members, func(m placement.MemberStatus) bool { return m.Health.RefusedObjects.Count > 0 }) {
		cmd.PrintErrln("warning: the store refuses to deliver some objects: a backup that needs them cannot be copied or restored; " +
			"ursula ctl cluster status names them")
	}
	if len(used) > 1 {
		cmd.PrintErrln("warning: the members use different stores: a backup that is made now can be restored only after the change of store has ended")
	}
}

// lastReadable returns the name of the backup that must stay because all newer complete ones are
// unreadable, and a warning that says so. The name is empty if there is none.
func lastReadable(all []admin.Backup) (name, advice string) {
	complete := slices.DeleteFunc(slices.Clone(all), func(b admin.Backup) bool { return !b.Complete() })
	slices.SortFunc(complete, func(a, b admin.Backup) int { return cmp.Compare(b.Request, a.Request) })
	readable := slices.IndexFunc(complete, func(b admin.Backup) bool { return b.Withheld == "" && b.Unchecked == "" })
	if readable <= 0 {
		return "", ""
	}
	name = complete[readable].Name
	return name, fmt.Sprintf("warning: %s is the newest backup that is known to be readable, and may have the only readable "+
		"copy of some bytes: keep it until the store delivers all of backup %s", name, complete[0].Name)
}

// backupGoal evaluates the list of backups. It returns the backup that is awaited, which has no
// name if it is gone, and an error if the goal cannot be reached any more.
type backupGoal func(all []admin.Backup) (b admin.Backup, reached bool, err error)

// backupCreated is reached when the backup of this request is complete. Another backup of its name
// does not count.
func backupCreated(id manifest.BackupID) backupGoal {
	return func(all []admin.Backup) (admin.Backup, bool, error) {
		b, found := findBackup(all, func(b admin.Backup) bool { return b.Name == id.Name && b.Request == id.Request })
		switch {
		case !found || b.Deleted:
			return b, false, fmt.Errorf("another command has deleted backup %s meanwhile", id.Name)
		case b.Damaged():
			return b, false, fmt.Errorf("backup %s is incomplete because objects are missing or damaged. It is kept for a partial restore; "+
				"keep older backups, and run ursula ctl cold repair", id.Name)
		}
		return b, b.Complete(), nil
	}
}

// backupDeleted is reached when no backup has the name.
func backupDeleted(name string) backupGoal {
	return func(all []admin.Backup) (admin.Backup, bool, error) {
		b, found := findBackup(all, func(b admin.Backup) bool { return b.Name == name })
		if found && !b.Deleted {
			return b, false, fmt.Errorf("another command has created backup %s meanwhile: see ursula ctl backup list", name)
		}
		return b, !found, nil
	}
}

// awaitBackup waits until a goal is reached or unreachable, and prints its progress.
func (w *waitFlags) awaitBackup(cmd *cobra.Command, client *admin.Client, name string, goal backupGoal) error {
	if w.noWait {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(cmd.Context(), w.timeout,
		fmt.Errorf("not complete after %v; the work continues: see ursula ctl backup list", w.timeout))
	defer cancel()
	said := ""
	for {
		all, err := client.Backups(ctx)
		b, reached, failed := goal(all)
		progress := describe(b)
		if err != nil {
			progress = err.Error() // it may be temporary
		}
		if progress != said && ctx.Err() == nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "backup %s: %s\n", name, progress)
			said = progress
		}
		if err == nil && (reached || failed != nil) {
			return failed
		}
		if err := backoff.Sleep(ctx, client.Pause); err != nil {
			return err
		}
	}
}

func findBackup(all []admin.Backup, matches func(admin.Backup) bool) (_ admin.Backup, found bool) {
	if i := slices.IndexFunc(all, matches); i >= 0 {
		return all[i], true
	}
	return admin.Backup{}, false
}

func describe(b admin.Backup) string {
	switch {
	case b.Name == "":
		return "deleted"
	case b.Deleted:
		return "being deleted"
	case b.Damage != "":
		return b.Damage
	case b.Complete():
		return "complete"
	case b.Damaged():
		return storecmd.DescribeDamage(b.Missing, b.FirstMissing)
	}
	return fmt.Sprintf("%d of %d groups", b.Groups, b.Of)
}

func newListBackups(c *connection) *cobra.Command {
	var from string
	cmd := &cobra.Command{
		Use:   "list [--from STORE]",
		Short: "List the backups in the store",
		Long: `List the backups in the store.

Without --from, the command asks a node, which checks that its store has each group's part of a backup. With --from, it
reads the store itself, needs no node, and also checks that every object that a backup needs is still there.`,
		Args: usage.Args(cobra.NoArgs),
	}
	cmd.Flags().StringVar(&from, "from", "", "`store` to read instead of asking the nodes: s3://BUCKET/PREFIX or dir:PATH")
	config.AddStoreFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if cmd.Flags().Changed("from") {
			return storecmd.ListBackups(cmd, from)
		}
		client, err := c.open()
		if err != nil {
			return err
		}
		all, err := client.CheckedBackups(cmd.Context())
		if err != nil {
			return err
		}
		warnOfStores(cmd, client)
		var rows []storecmd.ListedBackup
		for _, b := range all {
			if b.Unchecked != "" {
				cmd.PrintErrf("warning: cannot check that the store still has backup %s: %s\n", b.Name, b.Unchecked)
			}
			if b.Withheld != "" {
				cmd.PrintErrf("warning: backup %s needs an archived or denied object: %s\n", b.Name, b.Withheld)
			}
			rows = append(rows, storecmd.ListedBackup{Name: b.Name, Request: b.Request, Complete: b.Complete(), State: describe(b)})
		}
		if name, advice := lastReadable(all); name != "" {
			cmd.PrintErrln(advice)
		}
		return storecmd.PrintBackups(cmd, rows)
	}
	listing.AddFlag(cmd)
	return cmd
}

// newCold adds the commands that need a node to those that read a store directly.
func newCold(c *connection) *cobra.Command {
	group := storecmd.NewCold()
	group.AddCommand(newListFormer(c), newPurgeFormer(c), storecmd.NewRepair(func(ctx context.Context) (repair.Cluster, error) {
		client, err := c.open()
		if err != nil {
			return nil, err
		}
		// A repair waits for nodes that restart, but not for a wrong address.
		if _, err := client.Status(ctx); errors.Is(err, admin.ErrUnreachable) {
			return nil, cmp.Or(ctx.Err(), err)
		}
		return client.Repair(), nil
	}))
	return group
}

// formerStore is a former store of the node at an admin address.
type formerStore struct {
	admin.FormerStore
	Node   string `json:"node"`
	client *admin.Client
}

// formerStores asks every node of --admin, because each has its own list.
func (c *connection) formerStores(cmd *cobra.Command) (all []formerStore, _ error) {
	for _, address := range c.admin {
		client, err := c.clientFor(address)
		if err != nil {
			return nil, err
		}
		stores, err := client.FormerStores(cmd.Context())
		if err != nil {
			return nil, fmt.Errorf("%s: %w", redacted(address), err)
		}
		for _, s := range stores {
			all = append(all, formerStore{s, redacted(address), client})
		}
	}
	return all, nil
}

func (s formerStore) String() string {
	if s.Endpoint == "" {
		return s.Store
	}
	return s.Store + " (" + redacted(s.Endpoint) + ")"
}

func newListFormer(c *connection) *cobra.Command {
	cmd := &cobra.Command{Use: "former", Short: "List the former object stores of the nodes in --admin", Args: usage.Args(cobra.NoArgs)}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		all, err := c.formerStores(cmd)
		if err != nil {
			return err
		}
		return listing.Print(cmd, all, "NODE\tSTORE\tSTATE", func(s formerStore) []string {
			if s.Copied {
				return []string{s.Node, s.String(), "copied"}
			}
			return []string{s.Node, s.String(), "being copied"}
		})
	}
	listing.AddFlag(cmd)
	return cmd
}

func newPurgeFormer(c *connection) *cobra.Command {
	var request admin.PurgeRequest
	cmd := &cobra.Command{
		Use:   "purge STORE",
		Short: "Delete the data in a former object store of the nodes in --admin",
		Long: `Delete the data in a former object store of the nodes in --admin.

STORE is a name from "ursula ctl cold former": s3://BUCKET/PREFIX, dir:PATH, or local for the data directory. A node refuses
to purge a store that may still be needed. Files and objects that Ursula did not write are kept. After an interruption, run it again.`,
		Args: usage.Args(cobra.ExactArgs(1)),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		request.Store = args[0]
		targets, err := c.formerStores(cmd)
		if err != nil {
			return err
		}
		targets = slices.DeleteFunc(targets, func(s formerStore) bool { return s.Store != request.Store })
		if len(targets) == 0 {
			return fmt.Errorf("%q is not a former store of %s: see ursula ctl cold former", request.Store, c.target())
		}
		var lines []string
		for _, s := range targets {
			lines = append(lines, fmt.Sprintf("Deleting all data in %s, a former store of the node at %s", s, s.Node))
		}
		if err := confirm.Ask(cmd, "%s", strings.Join(lines, "\n")); err != nil {
			return err
		}
		for _, s := range targets {
			if err := s.purge(cmd, request); err != nil {
				return fmt.Errorf("purge %s at %s: %w", s, s.Node, err)
			}
		}
		return nil
	}
	cmd.Flags().BoolVar(&request.WithBackups, "with-backups", false, "also delete named backups that the current store does not have")
	addAcceptLoss(cmd, &request.AcceptLoss)
	confirm.AddFlag(cmd)
	return cmd
}

func (s formerStore) purge(cmd *cobra.Command, request admin.PurgeRequest) error {
	for deleted := 0; ; {
		done, err := s.client.Purge(cmd.Context(), request)
		if err != nil {
			return err
		}
		deleted += done.Deleted
		if done.Deleted == 0 && done.Left > 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "%s: verifying the copies in the current store\n", s.Node)
			continue
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "%s: deleted %d objects, %d left\n", s.Node, deleted, done.Left)
		if done.Left == 0 {
			return nil
		}
	}
}
