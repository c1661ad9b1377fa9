package leader

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/cold/repair"
	"ursula/core/cold/rootcheck"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// surveyLife is how long a node keeps a survey. A later page begins with a new one.
const surveyLife = 10 * time.Minute

// survey has what a group lacked at one time, in about 200 bytes for each such object. It is
// immutable, and kept only for the later pages of its query: the next survey starts from the list
// of damage. What it lists may have come back since, or may no longer be needed.
type survey struct {
	term      uint64
	keys      []string // sorted
	lacking   map[string]repair.Object
	needed    []string // keys of the query's suspects that are needed
	needs     *cold.Needs
	archived  []string                 // needed, and not among lacking
	unchecked []repair.UncheckedObject // needed, and neither among lacking nor among archived
	expiry    *time.Timer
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
	if q.DryRun {
		ctx = objstore.Unreported(ctx)
	}
	s, err := n.survey(ctx, g, q.Suspects)
	if err == nil && !q.DryRun {
		err = n.record(ctx, g, s)
	}
	if err == nil {
		n.keep(g.ID(), s)
	}
	return g, s, err
}

// record adds the objects that a survey has proven lost to the list of damage. A backup's part is
// not a cold object, and each survey and listing of backups reads it anyway.
func (n *Node) record(ctx context.Context, g cold.Group, s *survey) error {
	if n.options.Record == nil || len(s.keys) == 0 {
		return nil
	}
	// An object may have been deleted rightly during the survey.
	needs, _, err := n.readNeeds(ctx, g, s.needs)
	if err != nil {
		return err
	}
	var notes []cold.DamageNote
	for _, key := range s.keys {
		o, need, d := s.lacking[key], needs.Of(key), cold.Damage{Key: key}
		if o.Unreachable || !need.Any() {
			continue
		}
		if d.Anywhere = o.Damaged; o.Damaged {
			// With the place of the damage, a recheck takes one request.
			if at, err := d.Check(ctx, n.options.Objects); manifest.IsLost(err) {
				d = at
			}
		}
		notes = append(notes, cold.DamageNote{Damage: d, Group: g.ID(), BackupOnly: need.BackupOnly()})
	}
	return n.options.Record(ctx, notes)
}

// surveyor makes one survey.
type surveyor struct {
	*Node
	group    cold.Group
	found    *survey
	sizes    map[string]int64 // of all needed objects, by key; 0 if the state does not know it
	suspects map[string]bool
	hiding   map[string]bool // see repair.Object.Hides
}

// survey compares what a group needs with a listing of the store and the list of damage. Those only
// name candidates, each of which it then reads: a listing omits the copies of peers, and damage may
// have been repaired.
func (n *Node) survey(ctx context.Context, g cold.Group, suspects []string) (*survey, error) {
	v := surveyor{
		Node: n, group: g, found: &survey{term: g.Term(), lacking: make(map[string]repair.Object)},
		sizes: make(map[string]int64), suspects: make(map[string]bool), hiding: make(map[string]bool),
	}
	for _, key := range suspects {
		v.suspects[key], v.suspects[coldobject.PrivatePrefix+key] = true, true
	}
	for _, note := range n.options.Damage() {
		v.suspects[note.Key] = v.suspects[note.Key] || !note.Missing()
	}
	state := g.Freeze()
	state.EachObject(func(object uint64, _ stream.Live) {
		v.sizes[coldobject.Of(g.ID(), object).Key()] = state.ObjectSize(object)
	})
	state.Release()
	needs, unchecked, err := n.readNeeds(ctx, g, nil)
	if err != nil {
		return nil, err
	}
	v.found.needs, v.found.unchecked = needs, unchecked
	v.add(needs.RootKeys...)
	for _, part := range needs.Parts {
		if err := v.addPart(ctx, part); cannotCheck(err) {
			v.found.unchecked = append(v.found.unchecked, uncheckedPart(g.ID(), part.BackupNote, err))
		} else if err != nil {
			return nil, err
		}
	}
	if err := v.compare(ctx); err != nil {
		return nil, err
	}
	for _, key := range suspects {
		if needs.Of(key).Any() || needs.Of(coldobject.PrivatePrefix+key).Any() {
			v.found.needed = append(v.found.needed, key)
		}
	}
	v.found.keys = slices.Sorted(maps.Keys(v.found.lacking))
	return v.found, nil
}

func (v *surveyor) add(keys ...string) {
	for _, key := range keys {
		if _, known := v.sizes[key]; !known {
			v.sizes[key] = 0
		}
	}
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

// addPart adds what a backup's part needs.
func (v *surveyor) addPart(ctx context.Context, part cold.PartNeeds) error {
	if part.Lost != nil {
		return v.addLostPart(ctx, part.BackupNote, !errors.Is(part.Lost, objstore.ErrNotFound))
	}
	badTables := part.Unread != nil
	for _, key := range part.Keys {
		if id, _ := coldobject.ParseAnyKey(key); badTables || key == id.PrivateKey() {
			// Nothing has read an object with a private key.
			v.suspects[key] = true
		}
		if badTables {
			v.hiding[key] = true
		}
	}
	v.add(part.Keys...)
	for _, object := range part.Objects {
		v.add(coldobject.Of(v.group.ID(), object).Key())
	}
	return nil
}

// compare finds the needed objects that are missing or damaged.
func (v *surveyor) compare(ctx context.Context) error {
	listed, err := rootcheck.Listed(ctx, v.options.Objects, v.sizes)
	if err != nil {
		return err
	}
	for _, key := range v.options.Unreadable() { // listings show no denials, and not all archives
		delete(listed, key)
	}
	var unlisted, suspects []string
	for _, key := range slices.Sorted(maps.Keys(v.sizes)) {
		object, ok := listed[key]
		switch size, ok := object.Size, ok && !object.Archived; {
		case v.suspects[key], ok && (size == 0 || size != v.sizes[key] && v.sizes[key] != 0):
			suspects = append(suspects, key)
		case !ok:
			unlisted = append(unlisted, key)
		}
	}
	if err := v.examine(ctx, unlisted, rootcheck.FirstByte); err != nil {
		return err
	}
	return v.examine(ctx, suspects, rootcheck.Whole)
}

// examine reads objects, and records those that fail.
func (v *surveyor) examine(ctx context.Context, keys []string, depth rootcheck.Depth) error {
	faults, err := rootcheck.Faults(ctx, v.options.Objects, keys, depth)
	if err != nil {
		return err
	}
	for _, fault := range faults {
		key := fault.Key
		switch c, err := conditionAfter(fault.Err); {
		case objcheck.Of(err) == objcheck.Archived:
			v.found.archived = append(v.found.archived, key)
		case err != nil:
			v.found.unchecked = append(v.found.unchecked, repair.UncheckedObject{Key: key, Reason: err.Error()})
		default:
			need := v.found.needs.Of(key)
			o := repair.Object{Key: key, Size: v.sizes[key], Root: need.Root, Backups: need.Backups}
			o.Damaged, o.Unreachable = c == damaged, c == unreachable
			o.Hides = v.hiding[key]
			v.found.lacking[key] = o
		}
	}
	return nil
}
