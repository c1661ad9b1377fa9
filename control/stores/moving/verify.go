package moving

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"ursula/core/cold/audit"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
)

// Verified is the progress of the check that precedes a purge, which may take many calls of
// Purge.Run.
type Verified struct {
	key string    // the copies up to this key are intact
	at  time.Time // time of the last call
}

// verifiedFor is how long after a call of Purge.Run the next one trusts its checks.
const verifiedFor = 10 * time.Minute

// verify reads the current store's copies of the originals for about p.Slice, and reports whether
// all are checked. It refuses to delete the good original of a damaged copy.
func (p Purge) verify(ctx context.Context, c Catalog, originals map[string]int64) (done bool, err error) {
	v := p.Verified
	if v == nil {
		v = new(Verified)
	} else if time.Since(v.at) > verifiedFor {
		v.key = ""
	}
	end, progress := time.Now().Add(p.Slice), false
	for _, key := range slices.Sorted(maps.Keys(originals)) {
		if key <= v.key {
			continue
		}
		if progress && p.Verified != nil && !time.Now().Before(end) {
			return false, nil
		}
		if err := p.checkCopy(ctx, c, key); err != nil {
			return false, err
		}
		v.key, v.at, progress = key, time.Now(), true
	}
	v.at = time.Now()
	return true, nil
}

// checkCopy fails if the current store's copy of an object is damaged, unless the original has the
// same damage.
func (p Purge) checkCopy(ctx context.Context, c Catalog, key string) error {
	id, _ := coldobject.ParseAnyKey(key)
	copied, err := p.content(ctx, p.Current, key)
	if copied == nil || c.Verify(id.Key(), copied) == nil {
		return err // Purge.check has found all objects that are needed
	}
	original, err := p.content(ctx, p.Former, key)
	if original == nil || bytes.Equal(original, copied) {
		return err
	}
	damage := "the current store's copy of " + key + " is damaged"
	if len(copied) < len(original) {
		damage = fmt.Sprintf("the current store has only %d of the %d bytes of %s", len(copied), len(original), key)
	}
	return refuseForDamage(damage)
}

// refuseForDamage returns the refusal for a damaged object. A member cannot tell whether a group
// without a replica here needs the object, so the refusal names the remedy for either case.
func refuseForDamage(damage string) error {
	return fmt.Errorf("%w: %w: %s: run ursula ctl cold verify, and the cold repair that it prints; "+
		"if nothing needs the object, ursula ctl scrub deletes it; or add --accept-loss to give the data up",
		ErrNeeded, audit.ErrLastCopy, damage)
}

// content reads an object, up to p.MaxObject bytes and bypassing caches. It returns nil if there is
// none.
func (p Purge) content(ctx context.Context, store objstore.Store, key string) ([]byte, error) {
	ctx = objstore.Direct(ctx)
	object, err := store.Stat(ctx, key)
	content, n := make([]byte, min(object.Size, p.MaxObject)), 0
	if err == nil && len(content) > 0 {
		n, err = store.Get(ctx, key, content, 0)
	}
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, nil
	} else if err != nil && err != io.EOF {
		return nil, err
	}
	return content[:n], nil
}

// checkDamage refuses to delete what may repair an object on the list of damage: its original, or
// an older object with some of its ranges, which the current store no longer has.
func (p Purge) checkDamage(ctx context.Context, c Catalog, originals map[string]int64) error {
	for _, n := range p.Damage {
		_, err := n.Check(ctx, p.Current)
		switch {
		case err == nil:
			continue // it is repaired, or another member's copy
		case !manifest.IsLost(err):
			return err
		case errors.Is(err, objstore.ErrNotFound) && originals[n.Key] > 0:
			// Purge.check knows only the objects of this member's replicas.
			return fmt.Errorf("%w: %w", ErrNeeded, audit.LastCopy("the current store lacks %s", n.Key))
		}
		if err := p.checkCopy(ctx, c, n.Key); err != nil {
			return err
		}
		bad, _ := coldobject.ParseAnyKey(n.Key)
		wanted, err := readIndex(ctx, p.Current, bad)
		if err != nil {
			return err
		}
		for _, key := range slices.Sorted(maps.Keys(originals)) {
			id, ok := coldobject.ParseKey(key)
			if !ok || id.Group > bad.Group || id.Group == bad.Group && id.Object >= bad.Object {
				continue
			}
			if err := objcheck.Exists(ctx, p.Current, key); err == nil {
				continue
			} else if !errors.Is(err, objstore.ErrNotFound) {
				return err
			}
			if index, err := readIndex(ctx, p.Former, id); err != nil {
				return err
			} else if wanted == nil || index == nil || overlap(wanted, index) {
				return refuseForDamage(fmt.Sprintf("%s is damaged, and this store's %s may have its bytes", n.Key, key))
			}
		}
	}
	return nil
}

// readIndex returns an object's index, or nil if that is missing or damaged.
func readIndex(ctx context.Context, store objstore.Store, id coldobject.ID) (*coldobject.Index, error) {
	index, err := objcheck.Index(ctx, store, id.Key())
	if manifest.IsLost(err) {
		return nil, nil
	}
	return index, err
}

// overlap reports whether two objects have a byte of the same stream. Tables belong to no
// incarnation.
func overlap(a, b *coldobject.Index) bool {
	byID := make(map[uint64][]coldobject.Entry)
	for _, e := range a.Entries() {
		byID[e.ID] = append(byID[e.ID], e)
	}
	return slices.ContainsFunc(b.Entries(), func(x coldobject.Entry) bool {
		return x.ID != 0 && slices.ContainsFunc(byID[x.ID], func(y coldobject.Entry) bool {
			return x.Name == y.Name && x.From < y.To && y.From < x.To
		})
	})
}
