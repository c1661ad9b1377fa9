package leader

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/objstore"
	"ursula/core/stream"
)

const (
	// surveyLife is how long a node keeps a survey. A later page begins with a new one.
	surveyLife = 10 * time.Minute

	parallelProbes = 16
	parallelChecks = 4
)

// survey has what a group lacked at one time, in about 200 bytes for each such object. It is
// immutable. What it lists may have come back since, or may no longer be needed.
type survey struct {
	term     uint64
	keys     []string // sorted
	lacking  map[string]repair.Object
	needed   []string // keys of the query's suspects that are needed
	rootLost bool
	expiry   *time.Timer
}

// keep replaces the last survey of a group, or drops it if s is nil.
func (n *Node) keep(group uint32, s *survey) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if old := n.surveys[group]; old != nil {
		old.expiry.Stop()
		delete(n.surveys, group)
	}
	if s != nil {
		n.surveys[group], s.expiry = s, time.AfterFunc(surveyLife, func() { n.keep(group, nil) })
	}
}

// last returns the last survey of a group in the current term, or nil.
func (n *Node) last(g cold.Group) *survey {
	term := g.Term()
	n.mu.Lock()
	defer n.mu.Unlock()
	if s := n.surveys[g.ID()]; s != nil && s.term == term {
		return s
	}
	return nil
}

// surveyFor returns the survey from which a page is taken.
func (n *Node) surveyFor(ctx context.Context, q repair.Query) (cold.Group, *survey, error) {
	if len(q.Suspects) > repair.MaxSuspects {
		return nil, nil, refuse("a query has at most %d suspects", repair.MaxSuspects)
	}
	for _, key := range q.Suspects {
		if _, ok := coldobject.ParseAnyKey(key); !ok {
			return nil, nil, refuse("%q is not the key of a cold object", key)
		}
	}
	g, err := n.lead(ctx, q.Group)
	if err != nil {
		return nil, nil, err
	}
	if s := n.last(g); s != nil && q.After != "" {
		return g, s, nil
	}
	s, err := n.survey(ctx, g, q.Suspects)
	return g, s, err
}

// surveyor makes one survey.
type surveyor struct {
	*Node
	group    cold.Group
	found    *survey
	needed   map[string]repair.Object
	suspects map[string]bool
}

// survey compares what a group needs with a listing of the store and the list of damage. Those only
// name candidates, each of which it then reads: a listing omits the copies of peers, and damage may
// have been repaired.
func (n *Node) survey(ctx context.Context, g cold.Group, suspects []string) (*survey, error) {
	v := surveyor{
		Node: n, group: g, found: &survey{term: g.Term(), lacking: make(map[string]repair.Object)},
		needed: make(map[string]repair.Object), suspects: make(map[string]bool),
	}
	for _, key := range suspects {
		v.suspects[key], v.suspects[coldobject.PrivatePrefix+key] = true, true
	}
	for _, note := range n.options.Damage() {
		v.suspects[note.Key] = v.suspects[note.Key] || !note.Missing()
	}
	if last := n.last(g); last != nil { // nothing else may know of the damage that it has found
		for key, o := range last.lacking {
			v.suspects[key] = v.suspects[key] || o.Damaged || o.Unreachable
		}
	}
	state := g.Freeze()
	state.EachObject(func(object uint64, live stream.Live) {
		v.need(coldobject.Of(g.ID(), object).Key(), func(o *repair.Object) { o.Size, o.Bytes = state.ObjectSize(object), live.Bytes })
	})
	state.Release()
	if n.options.Documents != nil {
		if err := errors.Join(v.addRoot(ctx), v.addBackups(ctx)); err != nil {
			return nil, err
		}
	}
	if err := v.compare(ctx); err != nil {
		return nil, err
	}
	for _, key := range suspects {
		if v.needed[key].Key != "" || v.needed[coldobject.PrivatePrefix+key].Key != "" {
			v.found.needed = append(v.found.needed, key)
		}
	}
	v.found.keys = slices.Sorted(maps.Keys(v.found.lacking))
	n.keep(g.ID(), v.found)
	return v.found, nil
}

func (v *surveyor) need(key string, describe func(*repair.Object)) {
	o := v.needed[key]
	o.Key = key
	describe(&o)
	v.needed[key] = o
}

func (v *surveyor) addRoot(ctx context.Context) error {
	root, err := manifest.ReadRoot(ctx, v.options.Documents, v.group.ID())
	if v.found.rootLost = manifest.IsLost(err); v.found.rootLost {
		return nil
	} else if err != nil {
		return err
	}
	for _, key := range root.Keys() {
		v.need(key, func(o *repair.Object) { o.Root = true })
	}
	return nil
}

func (v *surveyor) addBackups(ctx context.Context) error {
	for _, note := range v.group.Backups() {
		if note.To == 0 || note.Gone {
			continue
		}
		part, err := manifest.ReadBackup(ctx, v.options.Documents, note.BackupID, v.group.ID())
		if err == nil {
			err = v.addPart(ctx, note.Name, &part.Root)
		} else if manifest.IsLost(err) {
			err = v.addLostPart(ctx, note, !errors.Is(err, objstore.ErrNotFound))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (v *surveyor) addLostPart(ctx context.Context, note cold.BackupNote, exists bool) error {
	key := manifest.BackupKey(note.BackupID, v.group.ID())
	if !exists {
		// A change of store copies the parts last.
		if c, err := v.probe(ctx, key); err != nil || c == intact {
			return err
		}
		if lacks, err := v.lacksPart(ctx, v.group.ID(), note.BackupID, note.To); !lacks {
			return err
		}
	}
	v.found.lacking[key] = repair.Object{Key: key, Damaged: exists, Backups: []string{note.Name}}
	return nil
}

// addPart adds what a backup's part needs. If a table is lost, the objects that the tables name are
// unknown.
func (v *surveyor) addPart(ctx context.Context, backup string, root *manifest.Root) error {
	keys := root.Keys()
	objects, err := deletion.StreamObjects(ctx, v.options.Objects, root)
	if err != nil && !manifest.IsLost(err) {
		return err
	}
	for _, key := range keys {
		if id, _ := coldobject.ParseAnyKey(key); err != nil || key == id.PrivateKey() {
			// Nothing has read an object with a private key.
			v.suspects[key] = true
		}
	}
	for _, object := range objects {
		keys = append(keys, coldobject.Of(root.Group, object).Key())
	}
	for _, key := range slices.Compact(slices.Sorted(slices.Values(keys))) {
		v.need(key, func(o *repair.Object) { o.Backups = append(o.Backups, backup) })
	}
	return nil
}

// compare finds the needed objects that are missing or damaged.
func (v *surveyor) compare(ctx context.Context) error {
	listed, err := v.list(ctx)
	if err != nil {
		return err
	}
	var unlisted, suspects []string
	for _, key := range slices.Sorted(maps.Keys(v.needed)) {
		switch size, ok := listed[key]; {
		case v.suspects[key], ok && (size == 0 || size != v.needed[key].Size && v.needed[key].Size != 0):
			suspects = append(suspects, key)
		case !ok:
			unlisted = append(unlisted, key)
		}
	}
	if err := v.examine(ctx, unlisted, parallelProbes, v.probe); err != nil {
		return err
	}
	return v.examine(ctx, suspects, parallelChecks, v.check)
}

// list returns the sizes of the needed objects that the store lists.
func (v *surveyor) list(ctx context.Context) (map[string]int64, error) {
	prefixes, listed := make(map[string]bool), make(map[string]int64)
	for key := range v.needed {
		id, _ := coldobject.ParseAnyKey(key)
		if key == id.PrivateKey() {
			prefixes[coldobject.PrivatePrefix+coldobject.Prefix(id.Group)] = true
		} else {
			prefixes[coldobject.Prefix(id.Group)] = true
		}
	}
	for _, prefix := range slices.Sorted(maps.Keys(prefixes)) {
		for object, err := range v.options.Objects.List(ctx, prefix) {
			if err != nil {
				return nil, err
			}
			if _, needed := v.needed[object.Key]; needed {
				listed[object.Key] = object.Size
			}
		}
	}
	return listed, nil
}

func (v *surveyor) examine(ctx context.Context, keys []string, parallel int, read func(context.Context, string) (condition, error)) error {
	conditions := make([]condition, len(keys))
	all, running := errgroup.WithContext(ctx)
	all.SetLimit(parallel)
	for i := 0; i < len(keys) && running.Err() == nil; i++ {
		all.Go(func() (err error) {
			conditions[i], err = read(running, keys[i])
			return err
		})
	}
	if err := errors.Join(all.Wait(), ctx.Err()); err != nil {
		return err
	}
	for i, key := range keys {
		if o := v.needed[key]; conditions[i] != intact {
			o.Damaged, o.Unreachable = conditions[i] == damaged, conditions[i] == unreachable
			v.found.lacking[key] = o
		}
	}
	return nil
}
