package cold

import (
	"context"
	"errors"
	"maps"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// NeededBy returns the keys of all objects that a root needs: those that hold its tables, its
// metadata entries and its streams' bytes. It has to read the root's tables.
func NeededBy(ctx context.Context, objects objstore.Store, root *manifest.Root) (map[string]bool, error) {
	numbers, err := deletion.StreamObjects(ctx, objects, root)
	if err != nil {
		return nil, err
	}
	keys := make(map[string]bool, len(numbers))
	for _, object := range numbers {
		keys[coldobject.Of(root.Group, object).Key()] = true
	}
	for _, key := range root.Keys() {
		keys[key] = true
	}
	return keys, nil
}

// Inventory finds the objects that a root needs but the store lacks. It lists each group's objects
// only once, and caches that listing. So check only roots that were written before the Inventory's
// first use. A later root may need objects that were uploaded after the listing.
type Inventory struct {
	objects objstore.Store
	listed  map[string]bool // key prefixes that have been listed
	damaged []string        // keys that count as missing
	corrupt error           // why the tables of the last root could not be read
	present map[string]bool // keys known to exist; an empty object counts as missing
}

// NewInventory returns an inventory of a store. It makes no request yet.
func NewInventory(objects objstore.Store) *Inventory {
	return &Inventory{objects: objects, listed: make(map[string]bool), present: make(map[string]bool)}
}

// exclude makes the objects on the list of damage count as missing, unless they read well again.
func (v *Inventory) exclude(ctx context.Context, notes []DamageNote) error {
	for _, n := range notes {
		if n.Missing() {
			continue // the listing shows it
		}
		if _, err := n.Check(ctx, v.objects); IsLost(err) {
			v.damaged = append(v.damaged, n.Key)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// Missing returns the sorted keys of the objects that a root needs and the store lacks. It works in
// two steps:
//  1. It checks the objects that hold the root's tables and metadata entries (root.Keys). If some
//     are missing, it returns those, and skips step 2.
//  2. It reads the tables to learn which objects hold stream data, and checks those objects.
//
// If a table is damaged, step 2 is impossible and the root is unusable. Missing then returns all of
// root.Keys, although those objects exist.
func (v *Inventory) Missing(ctx context.Context, root *manifest.Root) ([]string, error) {
	own := slices.Compact(slices.Sorted(slices.Values(root.Keys())))
	if missing, err := v.absent(ctx, own); err != nil || len(missing) > 0 {
		return missing, err
	}
	needed, err := NeededBy(ctx, v.objects, root)
	if IsLost(err) {
		v.corrupt = err
		return own, nil
	}
	if err != nil {
		return nil, err
	}
	return v.absent(ctx, slices.Sorted(maps.Keys(needed)))
}

// absent returns those of the given keys that are missing from the store. It lists the store,
// because one request per object would stall the flusher.
//
// A listing can omit an object that is being migrated between stores. So if the listing lacks a
// key, absent checks that key with Stat. One confirmed loss already makes the checked root
// unusable. So once Stat has confirmed that an object is missing, absent stops calling Stat, and
// trusts the listing for the remaining keys.
func (v *Inventory) absent(ctx context.Context, keys []string) (missing []string, err error) {
	for _, key := range keys {
		id, _ := coldobject.ParseAnyKey(key)
		prefix := coldobject.Prefix(id.Group)
		if key == id.PrivateKey() {
			prefix = coldobject.PrivatePrefix + prefix
		}
		if err := v.list(ctx, prefix); err != nil {
			return nil, err
		}
		if !v.present[key] && len(missing) == 0 {
			objstore.Forget(v.objects, key) // a cache may remember an object that is gone
			if object, err := v.objects.Stat(ctx, key); err == nil {
				v.present[key] = object.Size > 0
			} else if !errors.Is(err, objstore.ErrNotFound) {
				return nil, err
			}
		}
		if !v.present[key] || slices.Contains(v.damaged, key) {
			missing = append(missing, key)
		}
	}
	return missing, nil
}

func (v *Inventory) list(ctx context.Context, prefix string) error {
	if v.listed[prefix] {
		return nil
	}
	for object, err := range v.objects.List(objstore.ListAll(ctx), prefix) {
		if err != nil {
			return err
		}
		v.present[object.Key] = object.Size > 0
	}
	v.listed[prefix] = true
	return nil
}
