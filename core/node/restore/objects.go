package restore

import (
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// objects knows where copies of cold objects are: in the store, or with survivors.
type objects struct {
	store    objstore.Store              // nil if there is none
	stored   map[coldobject.ID]int64     // what the store has
	local    map[string][]objstore.Store // by key
	damaged  map[string]bool             // in all places
	unlisted []error                     // why places could not be listed
}

// places returns who has an object. The store comes first.
func (o *objects) places(key string) (places []objstore.Store) {
	if o.damaged[key] {
		return nil
	}
	id, _ := coldobject.ParseKey(key)
	if _, ok := o.stored[id]; ok {
		places = append(places, o.store)
	}
	return append(places, o.local[key]...)
}

// addAll notes the objects that a survivor has. A place that fails matters only if objects are missing.
func (o *objects) addAll(ctx context.Context, s Survivor) {
	for _, place := range s.Objects {
		for object, err := range place.List(ctx, "g") {
			if err != nil {
				o.unlisted = append(o.unlisted, fmt.Errorf("the cold objects in a store that %s has used: %w", s.Dir, err))
				break
			}
			o.local[object.Key] = append(o.local[object.Key], place)
		}
	}
}

// lost reports whether there is no copy of an object that the state of a group refers to.
func (o *objects) lost(group uint32, object uint64) bool {
	return len(o.places(coldobject.Of(group, object).Key())) == 0
}

// copyObjects gives the new cluster's store the objects that it lacks. One that is damaged
// everywhere is added to the losses.
func (p *Plan) copyObjects(ctx context.Context, keys []string) error {
	to := p.objects.store
	switch {
	case p.options.To != nil:
		to = p.options.To
	case to == nil:
		local, err := p.options.Node.Objects()
		if err != nil {
			return err
		}
		defer local.Close()
		to = local
	}
	var mu sync.Mutex
	var damaged []string
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(copiesAtOnce)
	for _, key := range keys {
		places := p.objects.places(key)
		if len(places) == 0 || places[0] == to {
			continue
		}
		all.Go(func() error {
			n, err := copyFirstIntact(ctx, places, to, key)
			mu.Lock()
			defer mu.Unlock()
			if p.Copied += n; isDamage(err) {
				damaged = append(damaged, key)
				return nil
			}
			return err
		})
	}
	if err := all.Wait(); err != nil || len(damaged) == 0 {
		return err
	}
	for _, key := range damaged {
		p.objects.damaged[key] = true
	}
	p.listLosses()
	return p.CheckLosses()
}

// copyFirstIntact copies an object from the first place where it is not damaged.
func copyFirstIntact(ctx context.Context, places []objstore.Store, to objstore.Store, key string) (n int64, err error) {
	var content []byte
	for _, from := range places {
		if content, err = readObject(ctx, from, key); !isDamage(err) {
			break
		}
	}
	if err != nil {
		return 0, fmt.Errorf("copy %s: %w", key, err)
	}
	if err := to.Put(ctx, key, content); err != nil {
		return 0, fmt.Errorf("copy %s: %v", key, err) // not wrapped: a missing target is no damage of the object
	}
	return int64(len(content)), nil
}
