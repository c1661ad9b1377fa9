package manifest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ursula/core/objstore"
	"ursula/core/stream/slot"
)

const (
	// IdentityKey is the key of the object that holds the StoreIdentity.
	IdentityKey      = "identity.json"
	maxIdentityBytes = 16 << 10
)

// StoreIdentity identifies the cluster that owns an object store. It does not change during normal
// operation. A restore writes a new StoreIdentity, usually with the next epoch.
type StoreIdentity struct {
	Store  string `json:"store"` // random ID of the store
	Epoch  uint64 `json:"epoch"` // 1 for a new store
	Groups int    `json:"groups"`
	Slots  int    `json:"slots"`

	// Incarnation is a lower bound for the incarnation numbers of streams that are created in this
	// store epoch. A restore sets it above the numbers that the old cluster has used, so that new
	// streams do not reuse them. It is 0 in a store that was never restored.
	Incarnation uint64 `json:"incarnation,omitempty"`
	// Parent is set if this store's streams were restored or recovered from another store. It is
	// the ID (the Store field) of that other store.
	Parent string `json:"parent,omitempty"`
	// Compress is false only if release 0.2 created the identity. Only release 0.10 and earlier
	// read it: with --cold-compress auto, they compress only if it is true.
	Compress bool `json:"compress,omitempty"`
	// Copy is true for a store that only holds backups copied from another store. A cluster may be
	// restored from such a store, but must not otherwise use it. Even the cluster that wrote the
	// backups must not: its groups may no longer know the copied objects, and would then delete
	// them as orphans.
	Copy bool `json:"copy,omitempty"`
}

// Claim writes the cluster's identity to an object store that has none. If the store has an
// identity, Claim checks that it matches. The error wraps ErrForeign if the store belongs to
// another cluster, and ErrFenced if a restore has taken the store over. After any other error,
// Claim can be retried.
func Claim(ctx context.Context, b objstore.Conditional, want StoreIdentity) error {
	data, err := seal(want)
	if err != nil {
		return err
	}
	_, createErr := b.Create(ctx, IdentityKey, data)
	present, err := ReadIdentity(ctx, b)
	if err != nil {
		return fmt.Errorf("claim the object store: %w", errors.Join(err, createErr))
	}
	return present.Admits(want)
}

// ReadIdentity returns the identity of an object store. The error wraps objstore.ErrNotFound if no
// cluster has claimed it.
func ReadIdentity(ctx context.Context, b objstore.Conditional) (StoreIdentity, error) {
	id, _, err := readIdentity(ctx, b)
	return id, err
}

func readIdentity(ctx context.Context, b objstore.Conditional) (id StoreIdentity, _ objstore.Version, err error) {
	version, err := readDocument(ctx, b, IdentityKey, maxIdentityBytes, &id)
	return id, version, err
}

// ForeignAdvice is for the operator of a node that finds another cluster's identity in its object
// store.
const ForeignAdvice = `if that cluster's disks are lost, bring its streams back with "ursula ctl restore" into an unused data directory ` +
	"(docs/operate/recovery.md); otherwise choose another bucket or prefix for --cold"

// Supersedes reports whether a store with this identity has passed from the cluster with the
// identity own to another one.
func (id StoreIdentity) Supersedes(own StoreIdentity) bool {
	return id.Store != own.Store || id.Epoch > own.Epoch
}

// Admits returns nil if a cluster with the identity want may use a store with this identity. Its
// errors are those of Claim.
func (id StoreIdentity) Admits(want StoreIdentity) error {
	switch {
	case id.Copy && !want.Copy:
		return fmt.Errorf("%w: %s marks it as a store of copied backups: restore from it, or choose another bucket or prefix for --cold",
			ErrForeign, IdentityKey)
	case id.Store == want.Store && id.Epoch == want.Epoch && id.Groups == want.Groups && id.Slots == want.Slots:
		// The other fields may differ, because earlier releases do not keep them.
		return nil
	case id.Store != want.Store:
		return fmt.Errorf("%w: %s names store %s, and this is %s: %s", ErrForeign, IdentityKey, id.Store, want.Store, ForeignAdvice)
	case id.Epoch > want.Epoch:
		return fencedByRestore(IdentityKey, id.Epoch, want.Epoch)
	case id.Epoch < want.Epoch:
		return fmt.Errorf("%w: %s has epoch %d, and this data directory is of epoch %d: the object store is a copy from "+
			"before a restore; choose the one that the cluster used last", ErrForeign, IdentityKey, id.Epoch, want.Epoch)
	}
	return fmt.Errorf("%w: %s has %d groups and %d slots, and this store has %d and %d: choose another bucket "+
		"or prefix for --cold", ErrForeign, IdentityKey, id.Groups, id.Slots, want.Groups, want.Slots)
}

func fencedByRestore(key string, has, want uint64) error {
	return fmt.Errorf("%w: %s has epoch %d, and this data directory is of epoch %d: another cluster was restored "+
		"or recovered from the object store", ErrFenced, key, has, want)
}

// CheckOwner checks that an object store still belongs to the cluster that claimed it with the
// given identity. The error wraps ErrFenced if the store now has a higher epoch, because a new
// cluster was restored or recovered from it. It wraps ErrForeign if the store now has another
// cluster's identity.
func CheckOwner(ctx context.Context, b objstore.Conditional, own StoreIdentity) error {
	present, err := ReadIdentity(ctx, b)
	if err != nil || !present.Supersedes(own) {
		return err
	}
	return present.Admits(own)
}

// ReplaceIdentity makes a restored cluster the owner of a store, by replacing the old identity with
// the next one. The next identity usually has the next epoch. The error wraps objstore.ErrConflict
// if the store does not have the old identity any more.
//
// ReplaceIdentity does not fence the old cluster's leaders: each of them can still write its
// group's root. To fence them, the caller must then claim every root (see Writer.Claim).
func ReplaceIdentity(ctx context.Context, b objstore.Conditional, old, next StoreIdentity) error {
	present, version, err := readIdentity(ctx, b)
	if err != nil {
		return err
	}
	if present != old {
		return fmt.Errorf("%w: another restore has replaced %s", objstore.ErrConflict, IdentityKey)
	}
	data, err := seal(next)
	if err != nil {
		return err
	}
	_, err = b.Replace(ctx, IdentityKey, version, data)
	return err
}

// The functions below find the group that owns a slot (a hash partition of stream names). Several
// groups may list the same slot, because a parent's root or status may predate a split. The slot
// then belongs to the group with the highest number, because a split always gives the child a
// higher number than all existing groups.

// ShareOf returns the slots that a group owns. As the second argument, pass the Share field of the
// group's root or of its status in the heartbeat.
//
// That field is nil if the group has no checkpoint yet, or if the writer ran a release that does
// not support splits. The result then depends on the group:
//   - A group that the cluster began with has its initial slots.
//   - A group that a split has created has no slots.
func (id *StoreIdentity) ShareOf(group uint32, recorded *slot.Share) slot.Share {
	switch {
	case recorded != nil:
		return *recorded
	case int(group) < id.Groups:
		return slot.First(uint32(id.Groups), group)
	}
	return slot.Share{}
}

// Owner returns the group that owns a slot according to the heartbeat. It considers only the groups
// for which the heartbeat has a status. If a split's parent and child both list the slot, the child
// owns it. ok is false if no group lists the slot.
func (h *Heartbeat) Owner(id *StoreIdentity, slot uint32) (group uint32, ok bool) {
	for i, g := range slices.Backward(h.Groups) {
		if g.Term != 0 && id.ShareOf(uint32(i), g.Share).Has(slot) {
			return uint32(i), true
		}
	}
	return 0, false
}

// Lists reports whether the heartbeat has a status for the given group.
func (h *Heartbeat) Lists(group uint32) bool {
	return int(group) < len(h.Groups) && h.Groups[group].Term != 0
}

// replaces reports whether a group's new status (next) may replace its previous status (before) in
// the heartbeat.
//
// It returns false if the group has lost slots in a split, and the heartbeat does not list the
// child that has them yet. With the new status, no group in the heartbeat would have those slots,
// and readers could not find their streams.
//
// To find the child, replaces searches its last argument, which holds the statuses of all
// higher-numbered groups. A child always has a higher number than its parent.
func (id *StoreIdentity) replaces(group uint32, next, before *GroupStatus, later []GroupStatus) bool {
	now, had := id.ShareOf(group, next.Share), id.ShareOf(group, before.Share)
	if before.Term == 0 || now == had {
		return true
	}
	complete := true
	had.EachSlot(func(slot uint32) {
		complete = complete && (now.Has(slot) || slices.ContainsFunc(later, func(g GroupStatus) bool {
			return g.Term != 0 && g.Share != nil && g.Share.Has(slot)
		}))
	})
	return complete
}

func (r *Root) hasShare() bool { return r.Share != nil }

func (p *BackupPart) hasShare() bool { return p.Root.hasShare() }

func (h *Heartbeat) hasShare() bool {
	return slices.ContainsFunc(h.Groups, func(g GroupStatus) bool { return g.Share != nil })
}
