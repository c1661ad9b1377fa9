package deletion

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"ursula/core/base/pacer"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// RootNeeds holds the objects that a root needs. It is the one definition of that for pins,
// backups, restores, audits and repairs. Only the gate has another (TableCache), which exists to
// catch mistakes of this one.
type RootNeeds struct {
	Group   uint32
	Keys    []string // the objects with the root's tables and metadata entries
	Objects []uint64 // the sorted numbers of the objects with its streams' bytes; see coldobject.Of
}

// ReadRootNeeds reads a root's tables. After an error, the result has Keys but no Objects, so it
// can prove that an object is needed, but not that it is unneeded. The errors are those of
// EachEntry.
func ReadRootNeeds(ctx context.Context, objects objstore.Store, root *manifest.Root) (RootNeeds, error) {
	needs := RootNeeds{Group: root.Group, Keys: root.Keys()}
	found := make(map[uint64]bool)
	err := EachEntry(ctx, objects, root, func(e stream.Entry) error {
		for _, object := range e.Objects() {
			found[object] = true
		}
		return nil
	})
	if err != nil {
		return needs, fmt.Errorf("read the tables of group %d: %w", root.Group, err)
	}
	needs.Objects = slices.Sorted(maps.Keys(found))
	return needs, nil
}

// EachEntry visits the entries of a root's streams. Its error satisfies manifest.IsLost for a
// missing or damaged table, and objcheck.IsWithheld for an archived or denied one. It wraps
// formats.ErrNewer for a root of a later release.
func EachEntry(ctx context.Context, objects objstore.Store, root *manifest.Root, visit func(stream.Entry) error) error {
	if err := checkFormat(root); err != nil {
		return err
	}
	return manifest.Each(objstore.ReadOnce(ctx), objects, root, func(name string, entry []byte) error {
		pacer.From(ctx).Yield()
		e, err := stream.DecodeEntry(entry)
		if err != nil {
			return fmt.Errorf("entry of %q: %w", name, err)
		}
		return visit(e)
	})
}

// Has reports whether the root needs an object.
func (n RootNeeds) Has(key string) bool {
	if slices.Contains(n.Keys, key) {
		return true
	}
	id, public := coldobject.ParseKey(key)
	if !public || id.Group > n.Group {
		return false
	}
	_, found := slices.BinarySearch(n.Objects, id.In(n.Group))
	return found
}

// All returns the sorted keys of all objects that the root needs.
func (n RootNeeds) All() []string {
	keys := append(keysOf(n.Group, n.Objects), n.Keys...)
	slices.Sort(keys)
	return slices.Compact(keys)
}
