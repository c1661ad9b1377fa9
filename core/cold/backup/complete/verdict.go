package complete

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// Verdict is what the parts in a store say about a backup.
type Verdict struct {
	// Parts has the parts that exist, sorted by group. It is nil if one of them is damaged, or was
	// deleted while Judge read them.
	Parts []*manifest.BackupPart
	// Damaged is the error of a part that exists and cannot be decoded.
	Damaged error
	// Partial wraps ErrLacksPart if a group has no part.
	Partial error
	// Lacking is the first part that lacked objects or its root when it was written, or nil.
	Lacking *manifest.BackupPart
	// HasAllStreams means that each slot is in a part with a root, so the parts name the objects of
	// all streams. That can also be so for a backup that is not Good.
	HasAllStreams bool
}

// Good reports whether the backup can be restored in full, if the store still has the objects that
// its parts name.
func (v Verdict) Good() bool { return v.Damaged == nil && v.Partial == nil && v.Lacking == nil }

// Judge reads the parts of a backup. An error means that there is no verdict, for example because
// the store is down, or a part is archived or of a newer format.
func Judge(
	ctx context.Context, b objstore.Conditional, store manifest.StoreIdentity, id manifest.BackupID,
) (Verdict, error) {
	parts, err := manifest.ReadBackupParts(ctx, b, id)
	switch {
	case err == nil:
	case !manifest.IsLost(err):
		return Verdict{}, err
	case errors.Is(err, objstore.ErrNotFound):
		return Verdict{Partial: fmt.Errorf("%w: %w", ErrLacksPart, err)}, nil
	default:
		return Verdict{Damaged: err}, nil
	}
	v := Verdict{
		Parts:         parts,
		Partial:       Check(store, parts),
		HasAllStreams: uncoveredSlot(store, parts) < 0 && !slices.ContainsFunc(parts, LacksRoot),
	}
	if i := slices.IndexFunc(parts, func(p *manifest.BackupPart) bool { return p.Missing > 0 }); i >= 0 {
		v.Lacking = parts[i]
	}
	return v, nil
}

// LacksRoot reports whether a restore has saved a part in place of a root that it could not read.
func LacksRoot(part *manifest.BackupPart) bool { return part.Root.State == nil && part.Missing > 0 }
