package ctlcmd

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/usage"
	"ursula/control/admin"
	"ursula/control/membership"
)

func newCluster(c *connection) *cobra.Command {
	return usage.Group(&cobra.Command{
		Use:   "cluster",
		Short: "Show and change the members of the cluster",
	}, newStatus(c), newPlan(c), newVerify(c), newAdd(c), newRemove(c), newReplace(c), newDrain(c), newUndrain(c), newTransfer(c))
}

// change is what a command asks for: how, and when it is reached.
type change struct {
	ask  func(context.Context, *admin.Client) (list uint64, err error)
	goal func(list uint64) admin.Goal
	// warning describes a change that cannot be undone, up to the words "the cluster".
	warning string
}

// command builds a subcommand that changes the members. read makes the change of
// its arguments.
func (c *connection) command(use, short string, args cobra.PositionalArgs, read func(args []string) (change, error)) *cobra.Command {
	var wait waiting
	cmd := &cobra.Command{Use: use, Short: short, Args: usage.Args(args)}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		change, err := read(args)
		if err != nil {
			return err
		}
		client, err := c.open()
		if err != nil {
			return err
		}
		if change.warning != "" {
			if err := confirm.Ask(cmd, "%s the cluster at %s", change.warning, c.target()); err != nil {
				return err
			}
		}
		list, err := change.ask(cmd.Context(), client)
		if err != nil {
			return err
		}
		return wait.await(cmd, client, change.goal(list))
	}
	wait.add(cmd)
	return cmd
}

func newAdd(c *connection) *cobra.Command {
	return c.command("add ID=HOST:PORT", "Let a node join that has been started with an empty directory", cobra.ExactArgs(1),
		func(args []string) (change, error) {
			p, err := parsePeer(args[0])
			return change{
				ask:  func(ctx context.Context, a *admin.Client) (uint64, error) { return a.Add(ctx, p) },
				goal: func(list uint64) admin.Goal { return admin.Joined(p.ID, list) },
			}, err
		})
}

// ofMember builds a subcommand that changes one member, which must be there.
func (c *connection) ofMember(use, short string, ask func(*admin.Client, context.Context, string) (uint64, error),
	goal func(id string, list uint64) admin.Goal) *cobra.Command {
	return c.command(use, short, cobra.ExactArgs(1), func(args []string) (change, error) {
		return change{
			ask:  func(ctx context.Context, a *admin.Client) (uint64, error) { return ask(a, ctx, args[0]) },
			goal: func(list uint64) admin.Goal { return goal(args[0], list) },
		}, usage.Wrap(membership.ValidID(args[0]))
	})
}

func newRemove(c *connection) *cobra.Command {
	cmd := c.command("remove ID", "Let a node leave, dead or alive", cobra.ExactArgs(1), func(args []string) (change, error) {
		return change{
			ask:     func(ctx context.Context, a *admin.Client) (uint64, error) { return a.Remove(ctx, args[0]) },
			goal:    func(list uint64) admin.Goal { return admin.Left(args[0], list) },
			warning: "Removing node " + args[0] + " from",
		}, usage.Wrap(membership.ValidID(args[0]))
	})
	confirm.AddFlag(cmd)
	return cmd
}

func newReplace(c *connection) *cobra.Command {
	cmd := c.command("replace [ID] ID=HOST:PORT", "Put a new disk, or a new node, in the place of a node", cobra.RangeArgs(1, 2),
		func(args []string) (change, error) {
			p, err := parsePeer(args[len(args)-1])
			old := p.ID
			if len(args) == 2 {
				old = args[0]
			}
			if err == nil {
				err = usage.Wrap(membership.ValidID(old))
			}
			return change{
				ask:     func(ctx context.Context, a *admin.Client) (uint64, error) { return a.Replace(ctx, old, p) },
				goal:    func(list uint64) admin.Goal { return admin.Replaced(old, p.ID, list) },
				warning: "Replacing node " + old + " and its disk with " + args[len(args)-1] + " in",
			}, err
		})
	confirm.AddFlag(cmd)
	cmd.Long = `Replace the disk of a node, or the node itself.

replace 2=HOST:PORT lets node 2 come back with an empty directory. Stop node 2 first. replace 2 4=HOST:PORT lets
node 4 join and node 2 leave.`
	return cmd
}

func newDrain(c *connection) *cobra.Command {
	return c.ofMember("drain ID", "Move all leaderships off a node", (*admin.Client).Drain, admin.Drained)
}

func newUndrain(c *connection) *cobra.Command {
	return c.ofMember("undrain ID", "Let a node lead again", (*admin.Client).Undrain, admin.Undrained)
}

func newTransfer(c *connection) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "transfer GROUP ID",
		Short: "Make a node the leader of a group, until the cluster balances its leaders again",
		Args:  usage.Args(cobra.ExactArgs(2)),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		group, err := strconv.ParseUint(args[0], 10, 32)
		if err != nil {
			return usage.Errorf("%q is not the number of a group", args[0])
		}
		if err := membership.ValidID(args[1]); err != nil {
			return usage.Wrap(err)
		}
		client, err := c.open()
		if err != nil {
			return err
		}
		return client.Transfer(cmd.Context(), uint32(group), args[1])
	}
	return cmd
}
