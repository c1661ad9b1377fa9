// Package storecmd has the commands of `ursula ctl` that work on an object store or on data
// directories, without a server. Results go to standard output. The work is done by core/restore
// and core/cold/manifest.
package storecmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/usage"
	"ursula/control/stores"
	"ursula/core/cold"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs"
	"ursula/infra/aws/s3"
)

// Machine is the disk and the object stores on which `restore` and `recover` work.
type Machine struct {
	FS                   vfs.FS
	Open, OpenForReading func(context.Context, coldstore.Description) (coldstore.Store, error)
}

func thisMachine() Machine {
	return Machine{vfs.OS{}, withRetries(coldstore.Open), withRetries(coldstore.OpenForReading)}
}

type opener = func(context.Context, coldstore.Description) (coldstore.Store, error)

// withRetries makes the stores in S3 that open returns repeat their calls.
func withRetries(open opener) opener {
	return func(ctx context.Context, d coldstore.Description) (coldstore.Store, error) {
		store, err := open(ctx, d)
		if err != nil || !d.Shared() {
			return store, err
		}
		return &s3.Retrying{Opened: store}, nil
	}
}

// NewRestore returns `restore`.
func NewRestore() *cobra.Command { return thisMachine().Restore() }

// Restore returns `restore` for a machine.
func (m Machine) Restore() *cobra.Command {
	r := restoration{Machine: m, dir: config.Default().Data, nodeID: config.Default().Cluster.NodeID}
	var asOf string
	cmd := &cobra.Command{
		Use:   "restore --from STORE",
		Short: "Create the first node of a new cluster from an object store",
		Long: `Create the first node of a new cluster from an object store.

Use this command when the disks of all nodes are lost, or to go back to a named backup. If any disk has survived, use
'ursula ctl recover', which also keeps the appends that are not in the store yet.

The new cluster takes over the store, which fences the old nodes: they can no longer write to it. The command refuses to take
over while a running cluster writes the store's heartbeat or checkpoints, or if a member has used the directory. With --to,
the new cluster continues in another store, and the old store is not changed. That needs --drill for a copy that may run
beside the original, or --promote for its replacement.

With --as-of, each group goes back to its last checkpoint before that time, even if the objects have been deleted since.
This needs an S3 bucket with versioning, and --to.

A bucket that the store knows to have been made private or deleted later is restored without public_read.

Groups are saved at different moments, so a fork may be newer than the saved state of its source. Such a fork is listed as
skipped, which is not an error. A backup has every fork that was acknowledged before the backup was requested.`,
		Example: `  ursula ctl restore --from s3://my-bucket/ursula --data /var/lib/ursula
  ursula serve --cold s3://my-bucket/ursula --data /var/lib/ursula`,
		Args: usage.Args(cobra.NoArgs),
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		source, err := storeOf(cmd, "from", r.from)
		if err != nil {
			return err
		}
		if cmd.Flags().Changed("as-of") {
			return r.restoreAsOf(cmd, source, asOf)
		}
		return r.restore(cmd, source)
	}
	cmd.Flags().StringVar(&r.from, "from", "", "`store` of the lost nodes: s3://BUCKET/PREFIX or dir:PATH")
	cmd.Flags().StringVar(&r.options.Backup, "backup", "", "`name` of the backup to restore (default: the newest state)")
	cmd.Flags().StringVar(&asOf, "as-of", "", "read a versioned S3 bucket as it was at this `time`, such as 2026-12-22T16:11:22Z")
	cmd.Flags().StringVar(&r.dir, "data", r.dir, "data `directory` of the new node; it must not exist, or be empty")
	cmd.Flags().StringVar(&r.nodeID, "node-id", r.nodeID, "`id` of the new node in its cluster")
	r.addFlags(cmd)
	return cmd
}

// restoration is the arguments that `restore` and `recover` share.
type restoration struct {
	Machine
	from, to       string
	later          string // see restore.Options.Later
	dir, nodeID    string // the new node's data directory and id
	drill, promote bool
	dryRun         bool
	noNextStep     bool
	options        restore.Options

	inputs    []string     // directories that must not change
	recorded  coldstore.S3 // how the survivors reached S3
	fromDrill bool         // a survivor is the directory of a drill
}

func (r *restoration) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&r.to, "to", "", "another `store` to continue in, which gets copies of the objects (default: the same one); needs --drill or --promote")
	flags.BoolVar(&r.drill, "drill", false, "create a copy that calls no webhooks and expires nothing, until ursula ctl promote")
	flags.BoolVar(&r.promote, "promote", false, "create the replacement of the original, which calls its webhooks")
	flags.BoolVar(&r.options.Partial, "partial", false, "accept the listed losses, and keep everything else")
	flags.BoolVar(&r.options.Force, "force", false, "take the store over without checking that its cluster has stopped")
	flags.BoolVar(&r.dryRun, "dry-run", false, "print what would be kept and lost, and change nothing; losses are an error without --partial")
	flags.BoolVar(&r.noNextStep, "no-next-step", false, "do not print how to start the node; for ursula agent recover")
	flags.Lookup("no-next-step").Hidden = true
	confirm.AddFlag(cmd)
	config.AddStoreFlags(flags)
}

// storeOf describes the store that a flag names.
func storeOf(cmd *cobra.Command, flag, url string) (coldstore.Description, error) {
	d, err := config.LoadStore(cmd.Flags(), url)
	if err != nil {
		return d, usage.Errorf("--%s: %w", flag, err)
	}
	return d, nil
}

// restore opens the stores, and prepares and executes the plan. source has no URL if there is no
// store.
func (r *restoration) restore(cmd *cobra.Command, source coldstore.Description) error {
	target, err := r.target(cmd, source)
	if err != nil {
		return err
	}
	if err := r.checkPurpose(source, target); err != nil {
		return err
	}
	var from coldstore.Store
	if source.URL != "" {
		open := r.OpenForReading
		if target == source && !r.dryRun {
			open = r.Open
			// The lock on a directory shows that its node has stopped.
			r.options.Force = r.options.Force || !source.Shared()
		}
		from, err = open(cmd.Context(), source)
		if err != nil {
			return err
		}
		defer from.Close()
		r.options.Directory = !source.Shared()
	}
	return r.restoreFrom(cmd, from, source, target)
}

// restoreFrom is restore with a source that is open, or nil.
func (r *restoration) restoreFrom(cmd *cobra.Command, from coldstore.Store, source, target coldstore.Description) (err error) {
	store := from // the new node's store
	if target != source {
		open := r.Open
		if r.dryRun {
			open = r.OpenForReading
		}
		if store, err = open(cmd.Context(), target); err != nil {
			return err
		}
		defer store.Close()
		r.options.To = store
	}
	if r.later != "" {
		later, err := r.OpenForReading(cmd.Context(), coldstore.Description{URL: r.later, S3: source.S3})
		if err != nil {
			return err
		}
		defer later.Close()
		r.options.Later = later
	}
	r.options.Node = r.newNode(target, store)
	r.options.Waiting = func(most time.Duration) {
		cmd.PrintErrf("the heartbeat in %s is recent: watching it for up to %s to see that its cluster has stopped\n", source, most.Round(time.Second))
	}
	if err := r.execute(cmd, from, source, target); err != nil {
		return fmt.Errorf("%s: %w", strings.TrimSpace(cmd.Name()+" "+source.URL), err)
	}
	return nil
}

// target returns the store in which the new cluster continues, and checks that nothing is written
// to an input.
func (r *restoration) target(cmd *cobra.Command, source coldstore.Description) (target coldstore.Description, err error) {
	target = source
	if r.to != "" {
		if target, err = storeOf(cmd, "to", r.to); err != nil {
			return target, err
		}
		if target.S3 == (coldstore.S3{}) {
			target.S3 = r.recorded
		}
	}
	for _, input := range r.inputs {
		if within(r.dir, input) {
			return target, usage.Errorf("the new directory %s lies in %s, which is to stay as it is: choose another one with --into", r.dir, input)
		}
		if dir, local := strings.CutPrefix(target.URL, "dir:"); local && within(dir, input) {
			return target, usage.Errorf("the store %s lies in %s, which is to stay as it is: choose another one with --to", target, input)
		}
	}
	return target, nil
}

func (r *restoration) execute(cmd *cobra.Command, from objstore.Conditional, source, target coldstore.Description) error {
	var progress restore.Progress
	ctx, out := restore.WithProgress(cmd.Context(), &progress), cmd.OutOrStdout()
	stop := showRestore(cmd.ErrOrStderr(), &progress)
	plan, err := restore.Prepare(ctx, from, r.options)
	stop()
	if err != nil {
		return err
	}
	defer plan.Close()
	if err := printPlan(out, &plan.Report, source, r.isDrill()); err != nil {
		return err
	}
	if r.dryRun {
		fmt.Fprintln(out, "note: a dry run does not read the contents of all objects, so it can miss damage; ursula ctl cold verify --from STORE reads them")
		return plan.CheckLosses()
	}
	if err := plan.Check(ctx); err != nil {
		return err
	}
	if plan.TakesOver {
		if err := confirm.Ask(cmd, "Taking over %s for a new cluster in %s; old nodes that use this store are fenced", source, r.dir); err != nil {
			return err
		}
	}
	if target != source && target.Shared() {
		// The new node trusts the store that its directory names.
		if err := objstore.CheckConditions(ctx, r.options.To); err != nil {
			return fmt.Errorf("%s: %w", target, err)
		}
	}
	listed := len(plan.Losses)
	stop = showRestore(cmd.ErrOrStderr(), &progress)
	report, err := plan.Execute(ctx)
	stop()
	if err != nil {
		return err
	}
	if report.Refreshed {
		fmt.Fprintln(out, "\nthe running cluster has replaced objects meanwhile, so its newer checkpoints are restored:")
		if err := printPlan(out, report, source, r.isDrill()); err != nil {
			return err
		}
	} else if len(report.Losses) != listed { // copying has found damaged objects
		printLosses(out, report)
		printKept(out, report, source)
	}
	printRestored(out, report, target)
	if r.noNextStep {
		_, err = fmt.Fprintln(out)
		return err
	}
	if r.isDrill() {
		fmt.Fprint(out, "\nThis is a drill until ursula ctl promote: the node calls no webhooks, and expires nothing.\n"+
			"Beside another server, it needs free ports in --listen and --admin-listen.")
	}
	return printNextStep(out, r.options.Node, target)
}

// newNode returns the options for creating the data directory. That records the store, so that a
// start without --cold finds the objects. store is nil if the objects go into the directory itself.
func (r *restoration) newNode(target coldstore.Description, store coldstore.Store) node.Options {
	return node.Options{
		FS:         r.FS,
		Dir:        r.dir,
		NodeID:     r.nodeID,
		Drill:      r.isDrill(),
		Watermarks: cold.Watermarks{Flush: 1 << 40, Evict: 2 << 40, Reject: 4 << 40},
		Objects: func() (node.Objects, error) {
			if store == nil {
				return dirstore.Open(dirstore.Options{FS: r.FS, Dir: filepath.Join(r.dir, coldDir)})
			}
			history, err := stores.OpenHistory(r.FS, filepath.Join(r.dir, stores.HistoryFile))
			if err != nil {
				return nil, err
			}
			// The directory itself never had objects.
			return nopCloser{store}, errors.Join(history.Use(target, time.Now()), history.Forget(""))
		},
	}
}

// coldDir is where a data directory has its cold objects if there is no other store.
const coldDir = "cold"

// nopCloser is a store that the node must not close.
type nopCloser struct{ coldstore.Store }

// Close implements node.Objects.
func (nopCloser) Close() {}
