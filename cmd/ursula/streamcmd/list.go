package streamcmd

import (
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/listing"
	"ursula/cmd/ursula/usage"
	"ursula/core/client"
)

type bucketFlags struct{ server, bucket string }

func (f *bucketFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.server, "server", "http://"+config.Default().Listen, "`URL` of an Ursula server, without /v1/stream")
	cmd.Flags().StringVar(&f.bucket, "bucket", client.BuiltIn, "bucket of the streams")
}

func (c *connection) openBucket(f bucketFlags) (*client.Bucket, error) {
	if err := usage.BaseURL("server", f.server); err != nil {
		return nil, err
	}
	b, err := client.OpenBucket(f.server, f.bucket, c.options(f.server))
	return b, usage.Wrap(err)
}

// checkNames refuses a prefix or pattern that no name can match, such as a URL: other commands take
// one.
func checkNames(names string) error {
	if strings.HasPrefix(names, "/") || strings.Contains(names, "//") {
		return usage.Errorf("no stream has such a name: %q. Give the part of the URL after /v1/stream/, and the server with --server", names)
	}
	return nil
}

func newList(c *connection) *cobra.Command {
	var from bucketFlags
	var asJSON, attributes, deleted bool
	cmd := &cobra.Command{
		Use:   "ls [PREFIX]",
		Short: "List the streams of an Ursula server whose names begin with PREFIX",
		Long: `List the streams of an Ursula server whose names begin with PREFIX. For exact names in scripts, use --json.

With --deleted, the command lists the deleted and expired streams whose data forks still use. It shows only streams that the
token may read, and at most 100 forks of each. A fork that is itself deleted has its own row.`,
		Args: usage.Args(cobra.MaximumNArgs(1)),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if attributes && !asJSON {
			return usage.Errorf("--attrs needs --json")
		}
		if attributes && deleted {
			return usage.Errorf("--attrs and --deleted exclude each other")
		}
		b, err := c.openBucket(from)
		if err != nil {
			return err
		}
		prefix := ""
		if len(args) > 0 {
			prefix = args[0]
		}
		if err := checkNames(prefix); err != nil {
			return err
		}
		if strings.Contains(prefix, "*") {
			usage.Warn(cmd, "ls takes a prefix, not a pattern: * matches only itself")
		}
		if attributes {
			b = b.WithAttributes()
		}
		switch ctx, out := cmd.Context(), cmd.OutOrStdout(); {
		case deleted && asJSON:
			return writeJSON(out, b.DeletedStreams(ctx, prefix))
		case deleted:
			return writeTable(out, "NAME\tTYPE\tBYTES\tFORKS", deletedRow, b.DeletedStreams(ctx, prefix))
		case asJSON:
			return writeJSON(out, b.Streams(ctx, prefix))
		default:
			return writeTable(out, "NAME\tTYPE\tBYTES\tSTATE\tCREATED", streamRow, b.Streams(ctx, prefix))
		}
	}
	from.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one JSON object for each stream")
	cmd.Flags().BoolVar(&attributes, "attrs", false, "with --json, include the attributes of each stream")
	cmd.Flags().BoolVar(&deleted, "deleted", false, "list only the deleted or expired streams that forks keep, with their bytes and forks")
	return cmd
}

func streamRow(s client.Listed) string {
	return fmt.Sprintf("%s\t%s\t%d\t%s\t%s", listing.Cell(s.Name), listing.Cell(s.ContentType), s.Size, s.Status, s.Created().UTC().Format(time.DateTime))
}

func deletedRow(s client.DeletedStream) string {
	forks := s.Forks
	if others := s.ForkCount - len(forks); others > 0 {
		forks = append(forks, fmt.Sprintf("(%d not shown)", others))
	}
	return fmt.Sprintf("%s\t%s\t%d\t%s", listing.Cell(s.Name), listing.Cell(s.ContentType), s.Size, listing.Cell(strings.Join(forks, ", ")))
}

func writeJSON[T any](w io.Writer, streams iter.Seq2[T, error]) error {
	encoder := json.NewEncoder(w)
	for s, err := range streams {
		if err != nil {
			return err
		}
		if err := encoder.Encode(s); err != nil {
			return err
		}
	}
	return nil
}

// perTable is the number of rows that are aligned together, so that a long listing starts printing
// at once.
const perTable = 1000

func writeTable[T any](w io.Writer, heading string, row func(T) string, streams iter.Seq2[T, error]) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	rows := 0
	for s, err := range streams {
		if err != nil {
			return err
		}
		if rows == 0 {
			fmt.Fprintln(table, heading)
		}
		fmt.Fprintln(table, row(s))
		rows++
		if rows%perTable == 0 {
			if err := table.Flush(); err != nil {
				return err
			}
		}
	}
	return table.Flush()
}
