package objcheck

import (
	"context"
	"errors"
	"slices"
	"strings"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// probesPerListing is about how many reads cost as much as one page of a listing.
const probesPerListing = 12

// Listing tells which cold objects exist, and lists each directory only once. It takes 8 bytes for
// each listed object.
type Listing struct {
	store   objstore.Store
	listed  map[listRequest]bool
	present map[directory][]uint64 // sorted
	probed  map[string]bool        // keys that a read has found
}

type directory struct {
	group   uint32
	private bool
}

func (d directory) prefix() string {
	if d.private {
		return coldobject.PrivatePrefix + coldobject.Prefix(d.group)
	}
	return coldobject.Prefix(d.group)
}

type listRequest struct {
	directory
	all bool // see objstore.ListAll
}

func locate(key string) (dir directory, object uint64, ok bool) {
	id, ok := coldobject.ParseAnyKey(key)
	return directory{id.Group, strings.HasPrefix(key, coldobject.PrivatePrefix)}, id.Object, ok
}

// NewListing returns a Listing of a store. It makes no request yet.
func NewListing(store objstore.Store) *Listing {
	return &Listing{store, make(map[listRequest]bool), make(map[directory][]uint64), make(map[string]bool)}
}

// list records the objects of a directory that have a prefix.
func (l *Listing) list(ctx context.Context, dir directory, prefix string) error {
	found := slices.Clip(l.present[dir])
	for o, err := range l.store.List(ctx, prefix) {
		if err != nil {
			return err
		}
		if in, object, ok := locate(o.Key); ok && in == dir && o.Size > 0 { // as in Exists
			found = append(found, object)
		}
	}
	slices.Sort(found)
	l.present[dir] = slices.Compact(found)
	return nil
}

// listOnce lists a directory, unless that has been done.
func (l *Listing) listOnce(ctx context.Context, r listRequest) error {
	if l.listed[r] {
		return nil
	}
	err := l.list(ctx, r.directory, r.prefix())
	l.listed[r] = err == nil
	return err
}

// found reports whether a request so far has shown that an object exists.
func (l *Listing) found(key string) bool {
	dir, object, ok := locate(key)
	_, listed := slices.BinarySearch(l.present[dir], object)
	return ok && listed || l.probed[key]
}

// Lists reports whether the current store lists an object with stream bytes.
func (l *Listing) Lists(ctx context.Context, id coldobject.ID) (bool, error) {
	dir := directory{group: id.Group}
	err := l.listOnce(ctx, listRequest{directory: dir})
	_, listed := slices.BinarySearch(l.present[dir], id.Object)
	return listed, err
}

// Unlisted returns the keys that the store does not list, or lists as empty.
func (l *Listing) Unlisted(ctx context.Context, keys []string) (left []string, err error) {
	for _, key := range keys {
		if dir, _, ok := locate(key); ok {
			if err := l.listOnce(ctx, listRequest{dir, objstore.IsListAll(ctx)}); err != nil {
				return nil, err
			}
		}
		if !l.found(key) {
			left = append(left, key)
		}
	}
	return left, nil
}

// Missing returns the sorted keys of the objects that cannot be read anywhere. It lists former
// stores only if the current one lacks a key, because they may be permanently lost. Listings omit
// objects on peers and those being migrated, so it confirms the result with reads, up to the first
// object that is really missing.
func (l *Listing) Missing(ctx context.Context, keys []string) ([]string, error) {
	keys, err := l.Unlisted(ctx, keys)
	if err == nil {
		keys, err = l.Unlisted(objstore.ListAll(ctx), keys)
	}
	slices.Sort(keys)
	for i, key := range keys {
		switch err := Exists(ctx, l.store, key); {
		case errors.Is(err, objstore.ErrNotFound):
			return keys[i:], nil
		case err != nil:
			return nil, err
		}
		l.probed[key] = true
	}
	return nil, err
}

// MissingOf is like Missing, for a group's object numbers and further keys. It makes keys only for
// Unlisted objects.
func (l *Listing) MissingOf(ctx context.Context, group uint32, objects []uint64, keys ...string) ([]string, error) {
	for _, object := range objects {
		id := coldobject.Of(group, object)
		if listed, err := l.Lists(ctx, id); err != nil {
			return nil, err
		} else if !listed {
			keys = append(keys, id.Key())
		}
	}
	return l.Missing(ctx, keys)
}

// Require fails with objstore.ErrNotFound if one of some tables' objects is missing. It lists no
// whole directory. The objects of a large table have consecutive numbers, so one request can list
// up to 256 of them by their common prefix.
func (l *Listing) Require(ctx context.Context, keys []string) error {
	keys = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(keys))), l.found)
	prefixOf := func(key string) string { return key[:len(key)-len("00.cold")] }
	for i, key := range keys {
		begins := i == 0 || prefixOf(keys[i-1]) != prefixOf(key)
		if next := i + probesPerListing; begins && next < len(keys) && prefixOf(keys[next]) == prefixOf(key) {
			dir, _, _ := locate(key)
			if err := l.list(ctx, dir, prefixOf(key)); err != nil {
				return err
			}
		}
		if l.found(key) {
			continue
		}
		if err := Exists(ctx, l.store, key); err != nil {
			return err
		}
		l.probed[key] = true
	}
	return nil
}
