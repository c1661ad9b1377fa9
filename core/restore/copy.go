package restore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/search"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// copiesAtOnce bounds the objects that Retire has in memory.
const copiesAtOnce = 4

// successor is the identity of a store that begins with the streams of another one.
func successor(id manifest.StoreIdentity) manifest.StoreIdentity {
	id.Parent, id.Store, id.Epoch = id.Store, rand.Text(), 1
	return id
}

// unclaimed refuses an object store with anything of another cluster: the new one would overwrite
// or delete it. It accepts one that only an earlier restore has written to, and returns the
// identity that this left.
func unclaimed(ctx context.Context, b objstore.Conditional) (manifest.StoreIdentity, error) {
	id, err := manifest.ReadIdentity(ctx, b)
	anonymous := errors.Is(err, objstore.ErrNotFound)
	if err != nil && !anonymous {
		return id, err
	}
	used := !anonymous && (id.Incarnation == 0 || id.Epoch > 1)
	for object, err := range b.List(ctx, "") {
		if err != nil {
			return id, err
		}
		_, root := manifest.ParseRootKey(object.Key)
		_, cold := coldobject.ParseAnyKey(object.Key)
		if used || root || anonymous && cold || manifest.IsBackupKey(object.Key) {
			return id, fmt.Errorf("%w: it has %s: choose a new prefix or an empty directory with --to", manifest.ErrForeign, object.Key)
		}
	}
	return id, nil
}

// onlyCopied reports whether a store has nothing but what a restore copied there. An interrupted
// recovery leaves an emptied store like that.
func onlyCopied(ctx context.Context, b objstore.Conditional) (bool, error) {
	_, err := unclaimed(ctx, b)
	if errors.Is(err, manifest.ErrForeign) || errors.Is(err, manifest.ErrDamaged) {
		return false, nil
	}
	return err == nil, err
}

// claimTarget gives the store of Options.To the identity of the new cluster, before any object is
// copied there. It replaces only the plan's own claim, or the one that Report.Replaces announced.
func (p *Plan) claimTarget(ctx context.Context) error {
	to := p.options.To
	left, err := unclaimed(ctx, to)
	switch {
	case err != nil:
		return err
	case left != p.target:
		return errRival
	case left.Store != "":
		err = manifest.ReplaceIdentity(ctx, to, left, p.Store)
	default:
		err = manifest.Claim(ctx, to, p.Store)
	}
	if errors.Is(err, manifest.ErrForeign) {
		return errRival
	}
	p.target = p.Store
	return err
}

// copyToTarget fills the store of Options.To. It moves on to newer roots if objects disappear
// meanwhile.
func (p *Plan) copyToTarget(ctx context.Context) error {
	err := p.live.confirm(ctx, func(first bool) ([]*manifest.Root, error) {
		if !first {
			if err := p.refresh(ctx); err != nil {
				return nil, err
			}
		}
		if err := p.claimTarget(ctx); err != nil {
			return nil, err
		}
		if err := p.copyObjects(ctx, p.options.To); err != nil && !errors.Is(err, ErrIncomplete) {
			return nil, err
		}
		return p.toConfirm(ctx)
	})
	if err != nil {
		return err
	}
	return p.CheckLosses()
}

// dataKeys lists the keys of the objects that the streams of some groups have bytes in.
func dataKeys(groups []*stream.Machine) (keys []string) {
	for g, m := range groups {
		for _, object := range m.Objects() {
			keys = append(keys, coldobject.Of(uint32(g), object).Key())
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys) // groups that were split share some
}

// objects knows where copies of cold objects are: in the store, or with survivors.
type objects struct {
	store   objstore.Store              // nil if there is none
	stored  map[coldobject.ID]int64     // sizes of the objects in the store
	local   map[string][]objstore.Store // by key
	damaged map[string]bool             // objects that are damaged in all places
	// checked records whether the first place has an intact copy, for the objects that were read to
	// find out.
	checked  map[string]bool
	copied   map[string]bool   // intact, to the new cluster's store
	holes    map[string][]bool // damaged blocks of objects that were copied anyway
	unlisted []error           // why places could not be listed

	namesakes map[string]bool // keys under which the store has an object of another history
	others    []survivorStore
	search    *search.Search // see searcher
}

// survivorStore is a store that a survivor has used.
type survivorStore struct {
	search.Place
	sizes     map[coldobject.ID]int64 // sizes of the objects with reusable keys
	namesakes map[string]bool         // keys that hold an object of another history
}

func newObjects() *objects {
	return &objects{
		local: make(map[string][]objstore.Store), damaged: make(map[string]bool), checked: make(map[string]bool), holes: make(map[string][]bool),
		copied: make(map[string]bool), namesakes: make(map[string]bool),
	}
}

// intact reports whether the first place that has an object has all of it. It reads each object
// once.
func (o *objects) intact(ctx context.Context, key string) (bool, error) {
	places := o.places(key)
	if _, known := o.checked[key]; !known && len(places) > 0 {
		_, err := readObject(ctx, places[0], key)
		if err != nil && !manifest.IsLost(err) {
			return false, fmt.Errorf("read %s: %w", key, err)
		}
		o.checked[key] = err == nil
	}
	return o.checked[key], nil
}

// places returns the stores that have an object. The store comes first.
func (o *objects) places(key string) (places []objstore.Store) {
	if o.damaged[key] {
		return nil
	}
	id, _ := coldobject.ParseKey(key)
	if _, ok := o.stored[id]; ok && !o.namesakes[key] {
		places = append(places, o.store)
	}
	return append(places, o.local[key]...)
}

// addObjects notes the objects that a survivor has. A place that fails matters only if objects are
// missing: see listLosses.
func (o *objects) addObjects(ctx context.Context, dir string, places []objstore.Store) {
	for _, place := range places {
		other := survivorStore{sizes: make(map[coldobject.ID]int64), namesakes: make(map[string]bool)}
		other.Place = search.Place{
			Name: "a store that " + dir + " has used", Store: place, Own: true, Trusted: true,
			Namesake: func(key string) bool { return other.namesakes[key] },
		}
		o.others = append(o.others, other)
		for object, err := range place.List(ctx, "g") {
			if err != nil {
				o.others = o.others[:len(o.others)-1]
				o.unlisted = append(o.unlisted, fmt.Errorf("the cold objects in a store that %s has used: %w", dir, err))
				break
			}
			if id, ok := coldobject.ParseKey(object.Key); ok && search.ReusableKey(id) {
				other.sizes[id] = object.Size
			}
			o.local[object.Key] = append(o.local[object.Key], place)
		}
	}
}

// lost reports whether there is no copy of an object that the state of a group refers to.
func (o *objects) lost(group uint32, object uint64) bool {
	return len(o.places(coldobject.Of(group, object).Key())) == 0
}

// copyObjects copies the objects that the new cluster's store lacks. It rebuilds what it can of
// those without any intact copy, and adds the rest to the losses.
func (p *Plan) copyObjects(ctx context.Context, to objstore.Store) error {
	var mu sync.Mutex
	var damaged []damagedObject
	keys := slices.DeleteFunc(dataKeys(p.groups), func(key string) bool {
		places := p.objects.places(key)
		intact, checked := p.objects.checked[key]
		return len(places) == 0 || p.objects.copied[key] || places[0] == to && (intact || !checked)
	})
	progressOf(ctx).begin(Copying, 0)
	err := eachObject(ctx, keys, func(ctx context.Context, t *transfer) error {
		places := p.objects.places(t.key)
		n, err := copyFirstIntact(ctx, t, to, places...)
		var d damagedObject
		if manifest.IsLost(err) {
			d, err = copyDamaged(ctx, t, to, places, p.options.Partial)
		}
		mu.Lock()
		defer mu.Unlock()
		p.Copied += n
		p.objects.copied[t.key] = n > 0
		if d.key != "" {
			damaged = append(damaged, d)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("copy %w", err)
	}
	if len(damaged)+len(p.findable) == 0 {
		return nil
	}
	for _, d := range damaged {
		p.noteDamaged(d)
	}
	if err := p.rebuild(ctx, to); err != nil {
		return fmt.Errorf("rebuild lost objects: %w", err)
	}
	if err := p.listLosses(ctx); err != nil {
		return err
	}
	return p.CheckLosses()
}

// copyFirstIntact copies an object from the first place where it is not damaged.
func copyFirstIntact(ctx context.Context, t *transfer, to objstore.Store, places ...objstore.Store) (n int64, err error) {
	var content []byte
	for _, from := range places {
		if content, err = t.read(ctx, from); !manifest.IsLost(err) {
			break
		}
	}
	if err != nil {
		return 0, err
	}
	if err := to.Put(ctx, t.key, content); err != nil {
		return 0, fmt.Errorf("%v", err) // not wrapped: a missing target is no damage of the object
	}
	return int64(len(content)), nil
}
