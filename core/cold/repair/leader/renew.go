package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/objstore"
)

const (
	heartbeatPoll = 200 * time.Millisecond
	heartbeatWait = 30 * time.Second
)

// Reclaim implements repair.Cluster, on the leader of group 0.
//
// A store without an identity may have been another cluster's, or that of a restore of this one. If
// such a cluster still runs, it writes its heartbeat and roots again, and this one cannot replace
// them. So Reclaim waits until the store has this cluster's heartbeat, and then checks all roots.
func (n *Node) Reclaim(ctx context.Context) error {
	store := n.options.Documents
	if store == nil {
		return nil
	}
	own, err := n.options.Identity(ctx)
	if err != nil {
		return err
	}
	if err := manifest.CheckOwner(ctx, store, own); !errors.Is(err, objstore.ErrNotFound) {
		return refusalOf(err)
	}
	if _, err := n.lead(ctx, 0); err != nil {
		return err
	}
	if err := n.awaitHeartbeat(ctx, own, 0); err != nil {
		return err
	}
	var damaged []error
	for group := range uint32(n.options.Groups()) {
		root, err := manifest.ReadRoot(ctx, store, group)
		if err == nil {
			err = checkWriter(own, fmt.Sprintf("the root of group %d", group), root.Store, root.Epoch)
		}
		if errors.Is(err, manifest.ErrDamaged) {
			damaged = append(damaged, refusalOf(err))
		} else if err != nil && !errors.Is(err, objstore.ErrNotFound) {
			return refusalOf(err)
		}
	}
	if len(damaged) > 0 {
		return errors.Join(damaged...)
	}
	if err := manifest.Claim(ctx, store, own); err != nil {
		return refusalOf(err)
	}
	n.options.Log.Warn("a repair has written the store's identity anew", "store", own.Store)
	return nil
}

// refusalOf makes a refusal of the errors of documents that only an operator can cure.
func refusalOf(err error) error {
	switch {
	case errors.Is(err, manifest.ErrDamaged):
		return refuse("%w; if the store is certainly this cluster's, delete that object, and repeat the repair", err)
	case errors.Is(err, manifest.ErrForeign), errors.Is(err, manifest.ErrFenced):
		return refuse("%w", err)
	}
	return err
}

func checkWriter(own manifest.StoreIdentity, what, store string, epoch uint64) error {
	if store != own.Store || epoch > own.Epoch {
		return refuse("%s is of store %s in epoch %d, and this cluster is %s in epoch %d: another cluster uses the store",
			what, store, epoch, own.Store, own.Epoch)
	}
	return nil
}

// awaitHeartbeat returns once the store has a heartbeat of this cluster that lists the given number
// of groups.
func (n *Node) awaitHeartbeat(ctx context.Context, own manifest.StoreIdentity, groups int) error {
	for began := time.Now(); ; {
		h, _, err := manifest.ReadHeartbeat(ctx, n.options.Documents)
		if err == nil {
			err = checkWriter(own, "the heartbeat", h.Store, h.Epoch)
		}
		switch {
		case err != nil && !manifest.IsLost(err):
			return err
		case !n.options.Heartbeats, err == nil && h.Epoch == own.Epoch && listsAll(h, groups):
			return nil
		case time.Since(began) > heartbeatWait:
			return errors.New("the store has no heartbeat of all groups; see the log of the leader of group 0")
		}
		if err := backoff.Sleep(ctx, heartbeatPoll); err != nil {
			return err
		}
	}
}

func listsAll(h *manifest.Heartbeat, groups int) bool {
	return len(h.Groups) >= groups && !slices.ContainsFunc(h.Groups[:groups], func(g manifest.GroupStatus) bool { return g.Term == 0 })
}

// Finish implements repair.Cluster for a node that leads all groups.
func (n *Node) Finish(ctx context.Context) error {
	// A split's parent has a hold until the root of its child, which has a higher number, lacks
	// nothing.
	for group := n.options.Groups() - 1; group >= 0; group-- {
		if err := n.Renew(ctx, uint32(group)); err != nil {
			return err
		}
	}
	return nil
}

// Renew is one group's part of Finish. That of group 0 comes last, and also waits for the
// heartbeat.
func (n *Node) Renew(ctx context.Context, group uint32) error {
	if _, err := n.lead(ctx, group); err != nil {
		return err
	}
	n.keep(group, nil)
	if n.options.Documents == nil {
		return nil
	}
	intact, err := n.rootIsIntact(ctx, group)
	if err == nil {
		err = n.options.Flusher.Renew(ctx, group, !intact)
	} else if cannotCheck(err) {
		err = nil // the group cannot claim its root, which each survey reports as unchecked
	}
	if err != nil {
		return fmt.Errorf("group %d: %w", group, err)
	}
	if group != 0 {
		return nil
	}
	own, err := n.options.Identity(ctx)
	if err != nil {
		return err
	}
	return n.awaitHeartbeat(ctx, own, n.options.Groups())
}

// rootIsIntact reports whether a group has a root whose tables and metadata entries can be read.
func (n *Node) rootIsIntact(ctx context.Context, group uint32) (bool, error) {
	root, err := manifest.ReadRoot(ctx, n.options.Documents, group)
	if errors.Is(err, objstore.ErrNotFound) {
		return false, nil
	} else if err != nil {
		return false, refusalOf(err)
	}
	for _, key := range root.Keys() {
		if c, err := n.check(ctx, key); cannotCheck(err) {
			return false, nil // no checkpoint can build on the object
		} else if err != nil || c != intact {
			return false, err
		}
	}
	return true, nil
}

// lacksPart reports whether a group has written a part of a backup, if the store has none. A group
// that was split off after the backup has the bound of an ancestor's part, or 1 from a restore.
func (n *Node) lacksPart(ctx context.Context, group uint32, id manifest.BackupID, bound uint64) (bool, error) {
	own, err := n.options.Identity(ctx)
	if err != nil || bound == 1 {
		return false, err
	}
	for ancestor := uint32(0); int(group) >= own.Groups && ancestor < group; ancestor++ {
		part, err := manifest.ReadBackup(ctx, n.options.Documents, id, ancestor)
		if err == nil && part.To == bound {
			return false, nil
		} else if err != nil && !manifest.IsLost(err) {
			return false, err
		}
	}
	return true, nil
}

// putPart puts back a group's part of a backup.
func (n *Node) putPart(ctx context.Context, group uint32, id manifest.BackupID, content []byte) (repair.Outcome, error) {
	store := n.options.Documents
	bound, err := n.boundOf(ctx, group, id)
	if err != nil || bound == 0 || store == nil {
		return repair.Unneeded, err
	}
	part, err := manifest.DecodeBackup(id, group, content)
	if err != nil {
		return "", refuse("%w", err)
	}
	if part.To != bound { // a leader that lost its term may have written an earlier version
		return "", refuse("the copy of %s is not the part that the group has recorded", manifest.BackupKey(id, group))
	}
	if _, err := manifest.ReadBackup(ctx, store, id, group); !manifest.IsLost(err) {
		return repair.Unneeded, err
	}
	if err := manifest.AdvanceBackup(ctx, store, id, part); err != nil {
		return "", err
	}
	// If the backup was deleted meanwhile, nobody else would delete the part.
	if bound, err = n.boundOf(ctx, group, id); err == nil && bound == 0 {
		return repair.Unneeded, deletion.BackupPart(ctx, store, id, group)
	}
	return repair.Stored, err
}

// boundOf returns cold.BackupNote.To for a backup that a group keeps, and otherwise 0.
func (n *Node) boundOf(ctx context.Context, group uint32, id manifest.BackupID) (uint64, error) {
	g, err := n.lead(ctx, group)
	if err != nil {
		return 0, err
	}
	for _, note := range g.Backups() {
		if note.BackupID == id && !note.Gone {
			return note.To, nil
		}
	}
	return 0, nil
}
