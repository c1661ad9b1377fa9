package restore

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// correctedStore reads a store with single flipped bits undone: those of all documents, and those
// that correct has found in cold objects.
type correctedStore struct {
	objstore.Conditional

	mu        sync.Mutex
	documents map[string]bool          // keys of those that were corrected
	objects   map[string]correctedByte // by key
}

type correctedByte struct {
	offset int64
	value  byte
}

func newCorrectedStore(b objstore.Conditional) *correctedStore {
	if again, ok := b.(*correctedStore); ok {
		return again
	}
	return &correctedStore{Conditional: b, documents: make(map[string]bool), objects: make(map[string]correctedByte)}
}

// Read implements objstore.Versioned.
func (s *correctedStore) Read(ctx context.Context, key string, limit int64) (data []byte, version objstore.Version, err error) {
	data, err = s.correctDocument(key, func() (stored []byte, err error) {
		stored, version, err = s.Conditional.Read(ctx, key, limit)
		return stored, err
	})
	return data, version, err
}

// ReadAged implements objstore.Versioned.
func (s *correctedStore) ReadAged(ctx context.Context, key string, limit int64) (data []byte, version objstore.Version, age time.Duration, err error) {
	data, err = s.correctDocument(key, func() (stored []byte, err error) {
		stored, version, age, err = s.Conditional.ReadAged(ctx, key, limit)
		return stored, err
	})
	return data, version, age, err
}

// correctDocument returns what fetch reads, and undoes a flipped bit that a second read confirms.
func (s *correctedStore) correctDocument(key string, fetch func() ([]byte, error)) (data []byte, err error) {
	var corrected bool
	err = objstore.Confirm(key, func() ([]byte, bool, error) {
		stored, err := fetch()
		data = slices.Clone(stored)
		corrected = err == nil && strings.HasSuffix(key, ".json") && manifest.CorrectFlip(data)
		return stored, corrected, err
	})
	if err == nil && corrected {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.documents[key] = true
	}
	return data, err
}

// repaired returns the keys of the documents that were corrected.
func (s *correctedStore) repaired() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.documents))
}

// Get implements objstore.Store.
func (s *correctedStore) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	n, err := s.Conditional.Get(ctx, key, dst, offset)
	s.mu.Lock()
	defer s.mu.Unlock()
	if b, ok := s.objects[key]; ok && offset <= b.offset && b.offset < offset+int64(n) {
		dst[b.offset-offset] = b.value
	}
	return n, err
}

// correct looks for a flipped bit in each object of a root, and returns the corrections, which must
// be listed.
func (s *correctedStore) correct(ctx context.Context, root *manifest.Root) (corrections []error, _ error) {
	for _, key := range slices.Compact(slices.Sorted(slices.Values(root.Keys()))) {
		content, err := readObject(ctx, s, key)
		if err == nil {
			continue
		} else if !manifest.IsLost(err) {
			return nil, err
		}
		id, _ := coldobject.ParseAnyKey(key)
		if offset, ok := coldobject.CorrectFlip(ctx, id, content); ok {
			s.mu.Lock()
			s.objects[key] = correctedByte{offset, content[offset]}
			s.mu.Unlock()
			corrections = append(corrections, correction(key, offset))
		}
	}
	return corrections, ctx.Err()
}

// writeBack stores the corrected objects, for a cluster that continues in this store.
func (s *correctedStore) writeBack(ctx context.Context) error {
	s.mu.Lock()
	keys := slices.Sorted(maps.Keys(s.objects))
	s.mu.Unlock()
	return eachObject(ctx, keys, func(ctx context.Context, t *transfer) error {
		_, err := copyFirstIntact(ctx, t, s, s)
		return inPart("store its correction", err)
	})
}

// readable is readableParts after correcting the flipped bits in the root's objects.
func (p *Plan) readable(ctx context.Context, root *manifest.Root) (_ *manifest.Root, losses []error, _ error) {
	rest, losses, err := readableParts(ctx, p.corrected, root)
	if err != nil || len(losses) == 0 {
		return rest, nil, err
	}
	corrections, err := p.corrected.correct(ctx, root)
	if err != nil || len(corrections) == 0 {
		return rest, losses, err
	}
	p.damage = append(p.damage, corrections...)
	return readableParts(ctx, p.corrected, root)
}
