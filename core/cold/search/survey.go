package search

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// survey is what a place has, apart from the contents of its objects.
type survey struct {
	Place
	number      int
	id          manifest.StoreIdentity // zero if there is none
	objects     []listed               // sorted
	unlisted    bool                   // the store cannot list
	checkpoints []*checkpoint
	leaders     map[leadership][]string // the IDs of the spans that its checkpoints name
	reader      *coldobject.Reader
}

// listed is an object with its stored size.
type listed struct {
	id   coldobject.ID
	size int64
}

// checkpoint is a root or a part of a backup, as it was when the checkpoint was written, and
// without its State.
type checkpoint = manifest.Root

// takeSurvey lists a place, and reads its identity, roots and backups.
func takeSurvey(ctx context.Context, number int, place Place) (*survey, error) {
	s := &survey{Place: place, number: number, leaders: make(map[leadership][]string), reader: coldobject.NewReader()}
	for _, r := range place.Replicas {
		s.noteLeaders(r.Group, r.Lineage)
	}
	documents, err := s.list(ctx)
	if err == nil {
		err = inOrder(ctx, len(documents), func(i int) int64 { return documents[i].Size },
			func(ctx context.Context, i int) (*manifest.Root, error) { return s.readRoot(ctx, documents[i].Key) }, s.addRoot)
	}
	if err == nil {
		if s.id, err = manifest.ReadIdentity(ctx, conditional(s.Store)); manifest.IsLost(err) {
			s.id, err = manifest.StoreIdentity{}, nil
		}
	}
	return s, s.wrap(err)
}

func (s *survey) wrap(err error) error {
	if err != nil {
		return fmt.Errorf("search %s: %w", s.Name, err)
	}
	return nil
}

// list notes the cold objects, and returns the roots and the parts of backups.
func (s *survey) list(ctx context.Context) (documents []objstore.Object, _ error) {
	for _, prefix := range []string{"g", manifest.BackupsPrefix} {
		for object, err := range s.Store.List(objstore.ListAll(ctx), prefix) {
			if errors.Is(err, errors.ErrUnsupported) {
				s.unlisted = true
				return nil, nil
			} else if err != nil {
				return nil, err
			}
			if id, ok := coldobject.ParseKey(object.Key); ok {
				s.objects = append(s.objects, listed{id, object.Size})
			} else if _, root := manifest.ParseRootKey(object.Key); root || manifest.IsBackupKey(object.Key) {
				documents = append(documents, object)
			}
		}
	}
	slices.SortFunc(s.objects, func(a, b listed) int { return compareIDs(a.id, b.id) })
	return documents, nil
}

func compareIDs(a, b coldobject.ID) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Object, b.Object))
}

// readRoot returns nil for a document that is damaged or gone.
func (s *survey) readRoot(ctx context.Context, key string) (root *manifest.Root, err error) {
	if g, ok := manifest.ParseRootKey(key); ok {
		root, err = manifest.ReadRoot(ctx, conditional(s.Store), g)
	} else {
		backup, g, _ := manifest.ParseBackupKey(key)
		var part *manifest.BackupPart
		if part, err = manifest.ReadBackup(ctx, conditional(s.Store), backup, g); err == nil {
			root = &part.Root
			err = s.recallLineage(ctx, root)
		}
	}
	if manifest.IsLost(err) {
		return nil, nil
	}
	return root, err
}

// SharesLog reports whether the root of a backup's part is known to be a state of a log of one of
// the origins, as the proof ByLineage requires.
func SharesLog(ctx context.Context, store objstore.Store, root manifest.Root, origins []*Origin) (bool, error) {
	s := survey{Store: store}
	if err := s.recallLineage(ctx, &root); err != nil {
		return false, err
	}
	return slices.ContainsFunc(origins, func(o *Origin) bool { return o.sharesLog(root.AsCheckpointed()) }), nil
}

// recallLineage gives a backup's root the lineage from its metadata entries if it has none, as up
// to release 0.7.
func (s *survey) recallLineage(ctx context.Context, root *manifest.Root) error {
	if len(root.Lineage) > 0 || root.Applied == 0 || s.Mixed && ReusableKey(coldobject.ID{Object: root.Metadata}) {
		return nil
	}
	metadata, err := cold.ReadMetadata(ctx, s.Store, root)
	if manifest.IsLost(err) {
		return nil
	} else if err != nil {
		return err
	}
	state, err := stream.NewRebuild(nil, root.State, metadata)
	if errors.Is(err, stream.ErrCodec) {
		return nil
	} else if err != nil {
		return err
	}
	root.Lineage = LineageIn(root, state.Machine(nil))
	return nil
}

// LineageIn returns the lineage of a checkpoint, or nil if it is unknown. state must have its
// metadata entries.
func LineageIn(root *manifest.Root, state *stream.Machine) (l manifest.Lineage) {
	root = root.AsCheckpointed()
	if root.Applied == 0 { // a claim that has kept the tables of an earlier epoch
		return nil
	} else if len(root.Lineage) > 0 {
		return root.Lineage
	}
	value, _ := state.Metadata(group.LineageKey)
	if json.Unmarshal(value, &l) != nil || l.Head().Term != root.Term {
		// A leader of release 0.2 records no span.
		return nil
	}
	return l.At(max(root.Applied, l.Head().First))
}

func (s *survey) addRoot(_ int, root *manifest.Root) error {
	if root == nil {
		return nil
	}
	root.State = nil
	c := root.AsCheckpointed()
	s.noteLeaders(root.Group, slices.Concat(root.Lineage, c.Lineage))
	s.checkpoints = append(s.checkpoints, c)
	return nil
}

func (s *survey) noteLeaders(group uint32, spans []manifest.Span) {
	for _, span := range spans {
		if of := (leadership{group, span.Term}); span.ID != "" && !slices.Contains(s.leaders[of], span.ID) {
			s.leaders[of] = append(s.leaders[of], span.ID)
		}
	}
}

// size returns the stored size of an object, or 0 if the place lacks it.
func (s *survey) size(ctx context.Context, id coldobject.ID) (int64, error) {
	if s.unlisted {
		object, err := s.Store.Stat(ctx, id.Key())
		if manifest.IsLost(err) {
			return 0, nil
		}
		return object.Size, s.wrap(err)
	}
	if i, ok := slices.BinarySearchFunc(s.objects, id, func(l listed, id coldobject.ID) int { return compareIDs(l.id, id) }); ok {
		return s.objects[i].size, nil
	}
	return 0, nil
}

// otherLeader reports whether the place gives a reason to think that an object is by another leader
// than the origin's for its term. Two leaders that count from random numbers use different keys, so
// a place may know both.
func (s *survey) otherLeader(o *Origin, id coldobject.ID) bool {
	of := leadershipOf(id)
	ours, theirs := o.leader(of), s.leaders[of]
	foreign := ours != "" && len(theirs) > 0 && !slices.Contains(theirs, ours)
	if !ReusableKey(id) {
		return foreign && !s.Own
	}
	return foreign || len(theirs) > 1 || s.Namesake != nil && s.Namesake(id.Key())
}

// doubtful reports whether an object may be another one than the place's own checkpoints mean by
// its key, or than the origin does.
func (s *survey) doubtful(o *Origin, id coldobject.ID) bool {
	return s.Mixed && ReusableKey(id) || s.otherLeader(o, id)
}

// sameLeader reports whether the place knows the origin's leader for the term of an object, and no
// other.
func (s *survey) sameLeader(o *Origin, id coldobject.ID) bool {
	of := leadershipOf(id)
	return slices.Equal(s.leaders[of], []string{o.leader(of)})
}

// match says whether the place's object with an ID is the one that the origin means by it.
func (s *survey) match(o *Origin, id coldobject.ID) Match {
	sameLeader := s.sameLeader(o, id)
	switch {
	case s.otherLeader(o, id):
	case !ReusableKey(id):
		if s.Own || sameLeader || o != nil && (s.SameCluster || s.id.Store != "" && (s.id.Store == o.Store || s.id.Store == o.Parent)) {
			return Same
		}
	case s.Trusted, sameLeader && !s.Mixed:
		return Same
	case s.Own, sameLeader:
		return Plausible
	}
	return Unrelated
}

// ReusableKey reports whether another history may have used the key of an object, as after a
// rollback. Up to release 0.6, each leadership began to count at 0.
func ReusableKey(id coldobject.ID) bool {
	return id.Object%(1<<stream.ObjectTermShift) < stream.FirstRandomCounter
}

// conditional lets package manifest read the documents of any store.
func conditional(s objstore.Store) objstore.Conditional {
	if c, ok := s.(objstore.Conditional); ok {
		return c
	}
	return unversioned{Store: s}
}

// unversioned has Read, and none of the other methods of objstore.Versioned.
type unversioned struct {
	objstore.Store
	objstore.Versioned
}

// Read implements objstore.Versioned.
func (u unversioned) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	object, err := u.Stat(ctx, key)
	if err != nil {
		return nil, "", err
	} else if object.Size > limit {
		return nil, "", objstore.ErrTooLarge
	}
	data := make([]byte, object.Size)
	_, err = u.Get(ctx, key, data, 0)
	return data, "", err
}
