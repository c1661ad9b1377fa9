package audit

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

// denying is a store that denies the first read of an object or a document, whichever that is.
type denying struct {
	objstore.Conditional
	denied string
}

func (s *denying) check(key string) error {
	if s.denied == "" {
		s.denied = key
	}
	if key == s.denied {
		return errors.Join(objstore.ErrRefused, objstore.ErrUnavailable)
	}
	return nil
}

func (s *denying) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if err := s.check(key); err != nil {
		return 0, err
	}
	return s.Conditional.Get(ctx, key, dst, offset)
}

func (s *denying) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	if err := s.check(key); err != nil {
		return nil, "", err
	}
	return s.Conditional.Read(ctx, key, limit)
}

func newDenying(t *testing.T) *denying {
	dir, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "/cold"})
	must(t, err)
	return &denying{Conditional: dir}
}

func TestADeniedObjectKeepsOnlyItsOwnNote(t *testing.T) {
	l, store := &leader{needed: []coldobject.ID{{Object: 1}, {Object: 2}, {Object: 3}}}, newDenying(t)
	for _, id := range l.needed {
		must(t, store.Put(t.Context(), id.Key(), []byte("repaired")))
		must(t, l.Commit(t.Context(), 0, cold.DamageNote{Key: id.Key()}.Add()))
	}
	o := Options{Groups: l, Objects: store, Commit: l.Commit, Log: slog.New(slog.DiscardHandler)}
	(&checker{Auditor: new(Auditor), Options: o}).recheckObjects(t.Context())
	if notes := l.listed(); len(notes) != 1 || notes[0].Key != store.denied {
		t.Errorf("listed: %+v, want only %s", notes, store.denied)
	}
}

type leaderOfTwo struct{ *leader }

func (leaderOfTwo) Led() []uint32 { return []uint32{0, 1} }

func TestADeniedRootHidesNoLossOfAnother(t *testing.T) {
	a, store := new(Auditor), newDenying(t)
	a.Conflict(manifest.RootKey(0)) // the spot check begins with group 1
	o := Options{Groups: leaderOfTwo{&leader{checkpointed: true}}, Roots: store, Log: slog.New(slog.DiscardHandler)}
	(&checker{Auditor: a, Options: o}).checkRoots(t.Context())
	if lost := a.Roots(); !slices.Equal(lost, []uint32{0}) {
		t.Errorf("lost roots: %v, want that of group 0", lost)
	}
}
