package ctlcmd

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/listing"
	"ursula/cmd/ursula/usage"
	"ursula/core/base/quantity"
	"ursula/core/base/shellquote"
	"ursula/core/base/textfile"
	"ursula/core/client"
)

// buckets has the bucket commands. They use the public port, because the access policy governs
// buckets, not the admin secret.
type buckets struct {
	server   string
	ctl      *connection
	messages func() io.Writer
}

func newBucket(c *connection) *cobra.Command {
	b := &buckets{ctl: c}
	group := usage.Group(&cobra.Command{
		Use:   "bucket",
		Short: "Manage buckets",
		Long:  `Manage buckets through a server's client port. If it requires authentication, set URSULA_TOKEN.`,
		Example: `  ursula ctl bucket create docs max_streams=1000
  ursula ctl bucket ls
  ursula ctl bucket usage docs
  ursula ctl bucket set docs max_bytes=10GB keep_days=30 ttl_seconds=12h max_streams=null
  ursula ctl bucket purge docs`,
	}, b.create(), b.list(), b.usage(), b.set(), b.purge())
	b.messages = group.ErrOrStderr
	group.PersistentFlags().StringVar(&b.server, "server", "http://"+config.Default().Listen, "`URL` of a server")
	return group
}

func (b *buckets) open(attempts int) (*client.Buckets, error) {
	retry := client.Retry{Attempts: attempts, OnFailure: func(err error) { fmt.Fprintf(b.messages(), "ursula: %v; trying again\n", err) }}
	warn := func(message string) { fmt.Fprintf(b.messages(), "ursula: %s\n", message) }
	c, err := client.OpenBuckets(b.server, client.Options{Retry: retry, OnWarning: warn, Token: b.ctl.context.TokenFor(b.server)})
	return c, usage.Wrap(err)
}

const (
	attempts      = 8
	purgeAttempts = 1000 // each attempt deletes streams for 30 s
)

func (b *buckets) create() *cobra.Command {
	cmd := &cobra.Command{Use: "create NAME [SETTING=VALUE ...]", Short: "Create a bucket", Args: usage.Args(cobra.MinimumNArgs(1))}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		settings, err := properties(args[1:])
		if err != nil {
			return err
		}
		c, err := b.open(1)
		if err != nil {
			return err
		}
		return c.Create(cmd.Context(), args[0], settings)
	}
	return cmd
}

func (b *buckets) list() *cobra.Command {
	cmd := &cobra.Command{Use: "ls", Short: "List the buckets and their settings", Args: usage.Args(cobra.NoArgs)}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := b.open(attempts)
		if err != nil {
			return err
		}
		all, err := c.List(cmd.Context())
		if err != nil {
			return err
		}
		if listing.WantsJSON(cmd) {
			return listing.JSON(cmd, all...)
		}
		return printBuckets(cmd.OutOrStdout(), all)
	}
	listing.AddFlag(cmd)
	return cmd
}

func printBuckets(w io.Writer, all []client.Properties) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NAME\tCREATED\tSETTINGS")
	for _, p := range all {
		var name string
		var created int64
		if err := json.Unmarshal(p["bucket_id"], &name); err != nil {
			return fmt.Errorf("bucket without a name: %w", err)
		}
		_ = json.Unmarshal(p["created_at_ms"], &created) // 0 if it is missing
		delete(p, "bucket_id")
		delete(p, "created_at_ms")
		fmt.Fprintf(table, "%s\t%s\t%s\n", name, time.UnixMilli(created).UTC().Format(time.DateTime), strings.Join(assignments(p), " "))
	}
	return table.Flush()
}

// assignments returns NAME=VALUE of each property, in order.
func assignments(p client.Properties) (all []string) {
	for _, name := range slices.Sorted(maps.Keys(p)) {
		all = append(all, name+"="+string(p[name]))
	}
	return all
}

// properties parses NAME=VALUE arguments.
func properties(assignments []string) (client.Properties, error) {
	p := make(client.Properties)
	for _, text := range assignments {
		name, value, found := strings.Cut(text, "=")
		if !found {
			return nil, usage.Wrap(fmt.Errorf("%q is not SETTING=VALUE with a number, true, false or null", text))
		}
		// The server ignores the case of names, so units and the confirmation of retention must
		// too.
		name = strings.ToLower(strings.TrimSpace(strings.TrimPrefix(name, textfile.BOM)))
		encoded, err := settingValue(name, value)
		if err != nil {
			return nil, usage.Errorf("%s: %w", name, err)
		}
		if earlier, twice := p[name]; twice && !slices.Equal(earlier, encoded) {
			return nil, usage.Errorf("%s is given twice, as %s and %s", name, earlier, encoded)
		}
		p[name] = encoded
	}
	return p, nil
}

func printProperties(w io.Writer, p client.Properties) {
	for _, one := range assignments(p) {
		fmt.Fprintln(w, one)
	}
}

func (b *buckets) usage() *cobra.Command {
	cmd := &cobra.Command{Use: "usage NAME", Short: "Show a bucket's usage and settings", Args: usage.Args(cobra.ExactArgs(1))}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := b.open(attempts)
		if err != nil {
			return err
		}
		p, err := c.Describe(cmd.Context(), args[0])
		if err == nil && listing.WantsJSON(cmd) {
			return listing.JSON(cmd, p)
		}
		printProperties(cmd.OutOrStdout(), p)
		if deleted, _ := strconv.Atoi(string(p["deleted_streams"])); deleted > 0 {
			usage.Warn(cmd, "deleted streams count until their last fork is deleted; list them with: %s",
				shellquote.Join("ursula", "stream", "ls", "--deleted", "--bucket", args[0], "--server", redacted(b.server)))
		}
		return err
	}
	listing.AddFlag(cmd)
	return cmd
}

func (b *buckets) set() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set NAME SETTING=VALUE ...", Short: "Change settings of a bucket; the value null removes a setting", Args: usage.Args(cobra.MinimumNArgs(2)),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		changes, err := properties(args[1:])
		if err != nil {
			return err
		}
		c, err := b.open(attempts)
		if err != nil {
			return err
		}
		if limits := retention(changes); len(limits) > 0 {
			if err := confirm.Ask(cmd, "Setting %s on bucket %s at %s; data beyond this limit will be deleted",
				strings.Join(limits, " "), args[0], redacted(b.server)); err != nil {
				return err
			}
		}
		p, err := c.Configure(cmd.Context(), args[0], changes)
		printProperties(cmd.OutOrStdout(), p)
		return err
	}
	confirm.AddFlag(cmd)
	return cmd
}

// retention returns the assignments that make the server delete data.
func retention(changes client.Properties) []string {
	return slices.DeleteFunc(assignments(changes), func(assignment string) bool {
		name, value, _ := strings.Cut(assignment, "=")
		return value == "null" || !strings.HasPrefix(name, "keep_")
	})
}

func (b *buckets) purge() *cobra.Command {
	cmd := &cobra.Command{Use: "purge NAME", Short: "Delete a bucket with all its streams", Args: usage.Args(cobra.ExactArgs(1))}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := b.open(purgeAttempts)
		if err != nil {
			return err
		}
		if err := confirm.Ask(cmd, "Deleting bucket %s and all its streams at %s", args[0], redacted(b.server)); err != nil {
			return err
		}
		return c.Purge(cmd.Context(), args[0])
	}
	confirm.AddFlag(cmd)
	return cmd
}

// settingValue converts the value of a bucket's setting to JSON. A size or duration with a unit is
// converted to the unit that the setting's name ends with.
func settingValue(name, value string) (json.RawMessage, error) {
	if json.Valid([]byte(value)) {
		return json.RawMessage(value), nil
	}
	var n int64
	var err error
	switch unit := name[strings.LastIndexByte(name, '_')+1:]; unit {
	case "bytes":
		n, err = quantity.ParseSize(value)
	case "seconds":
		n, err = wholeUnits(value, time.Second, unit)
	case "days":
		n, err = wholeUnits(value, 24*time.Hour, unit)
	default:
		err = fmt.Errorf("%q is not a number, true, false or null", value)
	}
	return strconv.AppendInt(nil, n, 10), err
}

// wholeUnits does not round, because these settings decide when data is deleted.
func wholeUnits(text string, unit time.Duration, name string) (int64, error) {
	d, err := quantity.ParseDuration(text)
	if err == nil && d%unit != 0 {
		err = fmt.Errorf("%q is not a whole number of %s", text, name)
	}
	return int64(d / unit), err
}
