package agentcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/storecmd"
	"ursula/control/agent"
	"ursula/control/agent/host"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/restore"
)

// builder creates the new data directory with `ctl restore` or `ctl recover`.
type builder struct {
	cmd     *cobra.Command // supplies the commands' input and output
	node    string
	cold    coldStore
	prefer  string
	partial bool
	yes     bool
}

var _ agent.Builder = builder{}

// Values of --prefer beside the directories of --also.
const (
	preferDisk  = "disk"
	preferStore = "store"
)

// Check implements agent.Builder. It plans the restore of a backup or another store, because a
// running cluster must not be stopped, nor its store moved, for a mistyped name or a missing
// object.
func (b builder) Check(ctx context.Context, s agent.Settings, r agent.Request, into string) error {
	store := b.cold.describe(s)
	switch {
	case strings.HasPrefix(store.URL, "dir:"):
		return fmt.Errorf("the nodes keep cold objects in %s, outside their data directories: use ursula ctl recover", store)
	case r.Backup == "" && r.From == "":
		return nil
	case !store.Shared():
		return errors.New("--backup and --from need a cluster whose setting cold names a store in S3")
	case r.From == store.URL:
		return fmt.Errorf("--from %s is the cluster's own store: leave the flag out", r.From)
	}
	args := append(source(store, r), "--data", into, "--dry-run")
	if r.From != "" { // an empty directory stands in for the cluster's store, which Build empties
		empty, err := os.MkdirTemp("", "ursula-recover-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(empty)
		args = append(args, "--to", "dir:"+empty)
	}
	check := storecmd.NewRestore()
	check.SetOut(io.Discard)
	return b.execute(ctx, check, store, args)
}

// StoreIdentity implements agent.Builder.
func (b builder) StoreIdentity(ctx context.Context, s agent.Settings) (string, error) {
	d := b.cold.describe(s)
	if !d.Shared() {
		return "none", nil
	}
	store, err := coldstore.OpenForReading(ctx, d)
	if err != nil {
		return "", err
	}
	defer store.Close()
	switch id, err := manifest.ReadIdentity(ctx, store); {
	case errors.Is(err, objstore.ErrNotFound):
		return "none", nil
	case errors.Is(err, manifest.ErrDamaged):
		return "damaged", nil
	case err != nil:
		return "", fmt.Errorf("read the identity of %s: %w", d, err)
	default:
		return fmt.Sprintf("%s-%d", id.Store, id.Epoch), nil
	}
}

// source returns the flags of `ctl restore` that say what to restore.
func source(store coldstore.Description, r agent.Request) []string {
	if r.From != "" {
		store.URL = r.From
	}
	if r.Backup == "" {
		return []string{"--from", store.URL}
	}
	return []string{"--from", store.URL, "--backup", r.Backup}
}

// Build implements agent.Builder.
func (b builder) Build(ctx context.Context, s agent.Settings, r agent.Request, own, into string, retiring func(to string) error) (string, error) {
	store, next := b.cold.describe(s), host.Disk{Node: b.node, Dir: into}
	var err error
	if r.Empty || r.From != "" {
		if _, err = b.cold.retire(ctx, s, retiring); err != nil {
			err = fmt.Errorf("move the objects in %s aside: %w", s["cold"], err)
		}
	}
	switch {
	case err != nil:
	case r.Empty:
		err = next.Claim()
	case own != "" || len(r.Also) > 0:
		err = b.recover(ctx, store, r, own, into)
	default:
		err = b.restore(ctx, store, r, into)
	}
	if err != nil {
		return "", explain(err)
	}
	d, err := next.Describe()
	return d.Disk, err
}

// restore runs `ctl restore`.
func (b builder) restore(ctx context.Context, store coldstore.Description, r agent.Request, into string) error {
	switch {
	case !store.Shared():
		return errors.New("there is no data directory to recover and no store in S3; --empty starts again without streams")
	case b.prefer != "" && b.prefer != preferStore:
		return fmt.Errorf("--prefer %s: there is no data directory to recover", b.prefer)
	}
	args := append(source(store, r), "--data", into)
	if r.From != "" {
		args = append(args, "--to", store.URL)
	}
	return b.build(ctx, storecmd.NewRestore(), store, args)
}

func (b builder) recover(ctx context.Context, store coldstore.Description, r agent.Request, own, into string) error {
	args := []string{"--into", into}
	if own != "" {
		args = append(args, "--data", own)
	}
	for _, c := range r.Also {
		args = append(args, "--data", c.Path)
	}
	if store.Shared() {
		args = append(args, "--from", store.URL)
	}
	switch {
	case b.prefer == preferDisk && own == "":
		return errors.New("--prefer disk: this machine's data directory is not part of the recovery")
	case b.prefer == preferDisk:
		args = append(args, "--prefer", own)
	case b.prefer != "":
		args = append(args, "--prefer", b.prefer)
	}
	return b.build(ctx, storecmd.NewRecover(), store, args)
}

func (b builder) build(ctx context.Context, sub *cobra.Command, store coldstore.Description, args []string) error {
	sub.SetOut(b.cmd.OutOrStdout())
	return b.execute(ctx, sub, store, args)
}

// explain replaces advice that names flags of `ursula ctl`.
func explain(err error) error {
	switch {
	case errors.Is(err, restore.ErrAlive):
		return fmt.Errorf("%w, although the agents were told to stop their nodes: stop that node, and repeat the command. "+
			"If it crashed while the store refused its heartbeats, wait 6 minutes", restore.ErrAlive)
	case errors.Is(err, restore.ErrDiverged):
		return fmt.Errorf("%w. For the directory of this machine, write --prefer %s; only ursula ctl recover has --to", err, preferDisk)
	case errors.Is(err, restore.ErrNoStore):
		return fmt.Errorf("%w. If the cluster never had streams, or --empty was interrupted, use --empty", err)
	}
	return err
}

func (b builder) execute(ctx context.Context, sub *cobra.Command, store coldstore.Description, args []string) error {
	sub.SetArgs(append(args, "--node-id", b.node, "--no-next-step", "--promote",
		"--partial="+strconv.FormatBool(b.partial), "--yes="+strconv.FormatBool(b.yes),
		"--s3-endpoint", store.Endpoint, "--s3-region", store.Region, "--s3-kms-key", store.KMSKey,
		"--s3-path-style="+strconv.FormatBool(store.PathStyle)))
	sub.SetIn(b.cmd.InOrStdin())
	sub.SetErr(b.cmd.ErrOrStderr())
	sub.SilenceErrors, sub.SilenceUsage = true, true
	return sub.ExecuteContext(ctx)
}

// coldStore implements agent.ColdStore. Its value has the agent's S3 options, which are the
// defaults for the node's settings.
type coldStore coldstore.S3

var _ agent.ColdStore = coldStore{}

func (c coldStore) describe(s agent.Settings) coldstore.Description {
	pathStyle, err := strconv.ParseBool(s["s3-path-style"])
	if err != nil {
		pathStyle = c.PathStyle
	}
	return coldstore.Description{URL: strings.TrimSuffix(s["cold"], "/"),
		Endpoint: cmp.Or(s["s3-endpoint"], c.Endpoint), Region: cmp.Or(s["s3-region"], c.Region),
		KMSKey: cmp.Or(s["s3-kms-key"], c.KMSKey), PathStyle: pathStyle}
}

// Use implements agent.ColdStore.
func (c coldStore) Use(ctx context.Context, s agent.Settings) (agent.StoreUse, error) {
	d := c.describe(s)
	if !d.Shared() {
		return agent.StoreUnused, nil
	}
	store, err := coldstore.OpenForReading(ctx, d)
	if err != nil {
		return agent.StoreUnused, err
	}
	defer store.Close()
	switch claimed, data, err := restore.Use(ctx, store); {
	case data:
		return agent.StoreHasData, err
	case claimed:
		return agent.StoreClaimed, err
	default:
		return agent.StoreUnused, err
	}
}

// Retire implements agent.ColdStore.
func (c coldStore) Retire(ctx context.Context, s agent.Settings) (string, error) {
	return c.retire(ctx, s, func(string) error { return nil })
}

// retire calls beforeDelete with the URL of the complete copies.
func (c coldStore) retire(ctx context.Context, s agent.Settings, beforeDelete func(to string) error) (string, error) {
	d := c.describe(s)
	if !d.Shared() {
		return "", nil
	}
	store, err := coldstore.Open(ctx, d)
	if err != nil {
		return "", err
	}
	defer store.Close()
	prefix, err := restore.Retire(ctx, store, func(prefix string) error { return beforeDelete(d.URL + "/" + prefix) })
	if prefix == "" {
		return "", err
	}
	return d.URL + "/" + prefix, err
}
