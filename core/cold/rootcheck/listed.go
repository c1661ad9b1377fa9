package rootcheck

import (
	"context"
	"maps"
	"path"
	"slices"

	"ursula/core/objstore"
)

// Listed returns what a store lists of the objects whose keys are in needed. It reads none, so it
// also works for archived objects. It lists only the directories of the keys, because the store may
// have any number of foreign objects.
func Listed[V any](ctx context.Context, store objstore.Store, needed map[string]V) (map[string]objstore.Object, error) {
	directories, listed := make(map[string]bool), make(map[string]objstore.Object)
	for key := range needed {
		directories[path.Dir(key)+"/"] = true
	}
	for _, directory := range slices.Sorted(maps.Keys(directories)) {
		for object, err := range store.List(ctx, directory) {
			if err != nil {
				return nil, err
			}
			if _, isNeeded := needed[object.Key]; isNeeded {
				listed[object.Key] = object
			}
		}
	}
	return listed, nil
}
