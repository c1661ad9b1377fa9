package ctlcmd

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/storecmd"
	"ursula/cmd/ursula/usage"
	"ursula/control/admin"
)

// newCold adds the commands that need a node to those that read a store directly.
func newCold(c *connection) *cobra.Command {
	group := storecmd.NewCold()
	group.AddCommand(newListFormer(c), newPurgeFormer(c))
	return group
}

// formerStore is a former store of the node at an admin address.
type formerStore struct {
	admin.FormerStore
	address string
	client  *admin.Client
}

// formerStores asks every node of --admin, because each has its own list.
func (c *connection) formerStores(cmd *cobra.Command) (all []formerStore, _ error) {
	for _, address := range c.admin {
		client, err := c.to(address)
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
		table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "NODE\tSTORE\tSTATE")
		for _, s := range all {
			state := "being copied"
			if s.Copied {
				state = "copied"
			}
			fmt.Fprintf(table, "%s\t%s\t%s\n", s.address, s, state)
		}
		return table.Flush()
	}
	return cmd
}

func newPurgeFormer(c *connection) *cobra.Command {
	var request admin.PurgeRequest
	cmd := &cobra.Command{
		Use:   "purge STORE",
		Short: "Delete the data in a former object store of the nodes in --admin",
		Long: `Delete the data in a former object store of the nodes in --admin.

STORE is a name from "ursula ctl cold former": s3://BUCKET/PREFIX, dir:PATH, or local for the data directory. A node refuses
while the store may still be needed. Files and objects that Ursula did not write are kept. After an interruption, run it again.`,
		Args: usage.Args(cobra.ExactArgs(1)),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		request.Store = args[0]
		targets, err := c.formerStores(cmd)
		if err != nil {
			return err
		}
		if targets = slices.DeleteFunc(targets, func(s formerStore) bool { return s.Store != request.Store }); len(targets) == 0 {
			return fmt.Errorf("%q is not a former store of %s: see ursula ctl cold former", request.Store, c.target())
		}
		var lines []string
		for _, s := range targets {
			lines = append(lines, fmt.Sprintf("Deleting all data in %s, a former store of the node at %s", s, s.address))
		}
		if err := confirm.Ask(cmd, "%s", strings.Join(lines, "\n")); err != nil {
			return err
		}
		for _, s := range targets {
			if err := s.purge(cmd, request); err != nil {
				return fmt.Errorf("purge %s at %s: %w", s, s.address, err)
			}
		}
		return nil
	}
	cmd.Flags().BoolVar(&request.WithBackups, "with-backups", false, "also delete named backups that the current store does not have")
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
		fmt.Fprintf(cmd.ErrOrStderr(), "%s: deleted %d objects, %d left\n", s.address, deleted, done.Left)
		if done.Left == 0 {
			return nil
		}
	}
}
