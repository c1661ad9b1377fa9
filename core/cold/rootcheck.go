package cold

import (
	"context"
	"slices"

	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
)

// RootChecker finds the objects that a root needs but the store lacks. It lists each group's
// objects only once, and caches that listing. So check only roots that were written before the
// RootChecker's first use. A later root may need objects that were uploaded after the listing.
type RootChecker struct {
	objects objstore.Store
	listing *objcheck.Listing
	damaged []string // keys that count as missing
	corrupt error    // why the tables of the last root could not be read
}

// NewRootChecker returns a RootChecker for a store. It makes no request yet.
func NewRootChecker(objects objstore.Store) *RootChecker {
	return &RootChecker{objects: objects, listing: objcheck.NewListing(objects)}
}

// exclude makes the objects on the list of damage count as missing, unless they read well again.
func (v *RootChecker) exclude(ctx context.Context, notes []DamageNote) error {
	for _, n := range notes {
		if n.Missing() {
			continue // the listing shows it
		}
		if _, err := n.Check(ctx, v.objects); manifest.IsLost(err) || objcheck.IsWithheld(err) {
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
func (v *RootChecker) Missing(ctx context.Context, root *manifest.Root) ([]string, error) {
	own := slices.Compact(slices.Sorted(slices.Values(root.Keys())))
	if missing, err := v.absent(ctx, own); err != nil || len(missing) > 0 {
		return missing, err
	}
	needed, err := deletion.ReadRootNeeds(ctx, v.objects, root)
	if manifest.IsLost(err) {
		v.corrupt = err
		return own, nil
	}
	if err != nil {
		return nil, err
	}
	return v.absent(ctx, needed.All())
}

// absent returns those of the keys that are missing from the store or excluded, in order.
func (v *RootChecker) absent(ctx context.Context, keys []string) ([]string, error) {
	missing, err := v.listing.Missing(ctx, keys)
	if err != nil {
		return nil, err
	}
	for _, key := range v.damaged {
		if slices.Contains(keys, key) {
			missing = append(missing, key)
		}
	}
	slices.Sort(missing)
	return slices.Compact(missing), nil
}
