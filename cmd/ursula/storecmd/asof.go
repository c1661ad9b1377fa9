package storecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/usage"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/infra/aws/s3"
)

var errBeyondVersions = errors.New("the time is beyond the versions that the S3 bucket keeps")

// restoreAsOf is restore from a read-only view of the source at a past time.
func (r *restoration) restoreAsOf(cmd *cobra.Command, source coldstore.Description, when string) error {
	at, err := time.Parse(time.RFC3339, when)
	if err != nil {
		return usage.Errorf("--as-of: %q is not a time with a zone, such as 2026-12-22T16:11:22Z", when)
	}
	target, err := r.target(cmd, source)
	switch {
	case err != nil:
		return err
	case !source.Shared():
		return usage.Errorf("--as-of needs a versioned S3 bucket, and %s is a directory: restore a named backup with --backup", source)
	case r.to == "":
		return usage.Errorf("--as-of never changes %s: name a new store with --to", source)
	case strings.HasPrefix(target.URL+"/", strings.TrimSuffix(source.URL, "/")+"/"):
		return usage.Errorf("--as-of never changes %s: name a store outside it with --to", source)
	}
	if err := r.checkPurpose(source, target); err != nil {
		return err
	}
	p := &storeAsOf{at: at.Truncate(time.Second).UTC()}
	failed := func(err error) error {
		return fmt.Errorf("restore %s as of %s: %w", source, p.at.Format(time.RFC3339), err)
	}
	if err := p.open(cmd.Context(), source); err != nil {
		return failed(err)
	}
	defer p.store.Close()
	if r.options.Backup == "" {
		err = p.review(cmd.Context(), cmd.OutOrStdout(), r.options.Partial)
	} else {
		err = p.checkReach(manifest.IdentityKey)
	}
	if err != nil {
		return failed(err)
	}
	r.later = source.URL
	err = r.restoreFrom(cmd, &p.store, source, target)
	switch {
	case errors.Is(err, restore.ErrNoStore) && !p.view.Oldest(manifest.IdentityKey).IsZero():
		return failed(errors.New("the store was already deleted: choose an earlier time"))
	case errors.Is(err, restore.ErrIncomplete):
		return fmt.Errorf("%w. If versions of that time have expired, a later --as-of may be complete", err)
	}
	return err
}

// storeAsOf is a store as it was at a time.
type storeAsOf struct {
	at    time.Time
	view  *s3.View
	store s3.Retrying // reads the view
}

func (p *storeAsOf) open(ctx context.Context, d coldstore.Description) (err error) {
	p.view, err = coldstore.OpenAsOf(ctx, d, p.at, p.store.Do)
	p.store.Opened = p.view
	return err
}

// review checks that the view has the last checkpoints before its time, and prints their ages. A
// restore notices a missing table or cold object by itself, but may take an expired root or
// heartbeat for one that was never written.
func (p *storeAsOf) review(ctx context.Context, w io.Writer, partial bool) error {
	id, err := manifest.ReadIdentity(ctx, &p.store)
	if err != nil && !leftToRestore(err) {
		return err
	}
	if err := p.checkReach(id.FirstKeys()...); err != nil {
		return err
	}
	beat, _, err := manifest.ReadHeartbeat(ctx, &p.store)
	if leftToRestore(err) {
		beat = new(manifest.Heartbeat)
	} else if err != nil {
		return err
	}
	outdated, err := p.outdatedGroups(ctx, beat, id.Groups)
	switch {
	case err != nil:
		return err
	case len(outdated) > 0 && !partial:
		return fmt.Errorf("%w: the last checkpoints of the groups %v are gone. Choose a later time, or accept older ones with --partial",
			errBeyondVersions, outdated)
	case len(outdated) > 0:
		fmt.Fprintf(w, "lost: the last checkpoints of the groups %v, which go back to older ones\n", outdated)
	}
	roots, err := p.printAges(ctx, w)
	if err == nil {
		printOmissions(w, roots, max(id.Groups, len(beat.Groups)), beat, p.at.Sub(p.view.Changed(manifest.HeartbeatKey)))
	}
	return err
}

// leftToRestore reports whether an error is damage, which the restore repairs or reports.
func leftToRestore(err error) bool {
	return errors.Is(err, objstore.ErrNotFound) || errors.Is(err, manifest.ErrDamaged)
}

// checkReach returns an error if any of the keys has only later versions.
func (p *storeAsOf) checkReach(keys ...string) error {
	var reach time.Time
	for _, key := range keys {
		if oldest := p.view.Oldest(key); oldest.After(reach) {
			reach = oldest
		}
	}
	if reach.Before(p.at) {
		return nil
	}
	return fmt.Errorf("%w: they have expired, or the store is younger. Nothing before %s can be restored",
		errBeyondVersions, reach.Add(time.Second).UTC().Format(time.RFC3339))
}

// outdatedGroups returns the groups of which the heartbeat knows a newer root than the view has. S3
// does not promise to remove expired versions in order. initial is the number of groups before any
// split.
func (p *storeAsOf) outdatedGroups(ctx context.Context, beat *manifest.Heartbeat, initial int) (groups []int, _ error) {
	for g, status := range beat.Groups {
		root, err := manifest.ReadRoot(ctx, &p.store, uint32(g))
		if err != nil && !leftToRestore(err) {
			return nil, err
		}
		// Without the root of a split's child, a restore may take its streams from the parent's
		// older root.
		gone := errors.Is(err, objstore.ErrNotFound) && status.Applied > 0 && g >= initial
		if gone || err == nil && root.Store == beat.Store && root.Epoch == beat.Epoch && root.Applied < status.Applied {
			groups = append(groups, g)
		}
	}
	return groups, nil
}

// printAges prints how old each group's checkpoint was at the time. That counts from its last
// change, because a new leader writes the root again without a new checkpoint. It returns the
// roots, nil for a damaged one.
func (p *storeAsOf) printAges(ctx context.Context, w io.Writer) (map[int]*manifest.Root, error) {
	roots := make(map[int]*manifest.Root)
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "GROUP\tAGE OF ITS CHECKPOINT AT %s\n", p.at.Format(time.RFC3339))
	for object, err := range p.view.List(ctx, "g") {
		if err != nil {
			return nil, err
		}
		g, ok := manifest.ParseRootKey(object.Key)
		if !ok {
			continue
		}
		root, err := manifest.ReadRoot(ctx, &p.store, g)
		if err != nil && !leftToRestore(err) {
			return nil, err
		}
		roots[int(g)] = root
		age := "-"
		if err == nil && root.Cut != 0 {
			age = max(0, p.at.Sub(time.UnixMilli(root.Cut))).Round(time.Second).String()
		}
		fmt.Fprintf(table, "%d\t%s\n", g, age)
	}
	fmt.Fprintln(table)
	return roots, table.Flush()
}
