package cold_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"ursula/core/objstore"
)

// objectFault is what keeps a stored object from being read.
type objectFault string

const (
	faultArchived objectFault = "archived"
	faultDenied   objectFault = "denied"
	faultLost     objectFault = "lost"
	// faultTruncated leaves the first half of an object.
	faultTruncated objectFault = "truncated"
)

// destroys reports whether an object with the fault is no good copy of its bytes.
func (f objectFault) destroys() bool { return f == faultLost || f == faultTruncated }

// storedObject is an object of a faultyStore. A lost or truncated one keeps its content, for the
// oracle and for a repair.
type storedObject struct {
	content []byte
	version objstore.Version
	written time.Time
	fault   objectFault
}

// delivered returns the content that clients get.
func (o storedObject) delivered() []byte {
	if o.fault == faultTruncated {
		return o.content[:len(o.content)/2]
	}
	return o.content
}

// faultyStore is an object store in memory. Its requests take no time, so no job is under way while
// a history takes a step.
type faultyStore struct {
	mu       sync.Mutex
	objects  map[string]*storedObject
	keys     []string // sorted
	versions int
	down     bool
	stalled  string // writes below this prefix fail; "" for none
}

func (s *faultyStore) locked(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

// peek returns an object whatever its fault.
func (s *faultyStore) peek(key string) (o storedObject, exists bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if found := s.objects[key]; found != nil {
		return *found, true
	}
	return o, false
}

func (s *faultyStore) setFault(key string, fault objectFault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.objects[key]; o != nil {
		o.fault = fault
	}
}

func (s *faultyStore) faults() map[string]objectFault {
	s.mu.Lock()
	defer s.mu.Unlock()
	faults := make(map[string]objectFault)
	for key, o := range s.objects {
		if o.fault != "" {
			faults[key] = o.fault
		}
	}
	return faults
}

// storeView is a faultyStore as one client sees it. All fields but the first are optional.
type storeView struct {
	store    *faultyStore
	flawless bool // it reads despite faults and outages
	spend    func(work int)
	notFound func(key string)
	wrote    func(key string, content []byte)
	deleted  func(key string)
}

var (
	_ objstore.Conditional = storeView{}

	errStoreDown = objstore.Unavailable(errors.New("the store is down"))
)

// Close implements node.Objects.
func (storeView) Close() {}

func (v storeView) request(ctx context.Context) error {
	if v.spend != nil {
		v.spend(requestWork)
	}
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	if v.store.down && !v.flawless {
		return errStoreDown
	}
	return ctx.Err()
}

func (v storeView) open(ctx context.Context, key string) (storedObject, error) {
	if err := v.request(ctx); err != nil {
		return storedObject{}, err
	}
	o, exists := v.store.peek(key)
	switch {
	case exists && (v.flawless || o.fault == ""):
		return o, nil
	case o.fault == faultTruncated:
		o.content = o.delivered()
		return o, nil
	case o.fault == faultArchived:
		return storedObject{}, fmt.Errorf("%s: %w", key, objstore.Unavailable(objstore.ErrArchived))
	case o.fault == faultDenied:
		return storedObject{}, fmt.Errorf("%s: %w", key, objstore.Unavailable(objstore.ErrRefused))
	}
	if v.notFound != nil && !objstore.IsUnreported(ctx) {
		v.notFound(key)
	}
	return storedObject{}, fmt.Errorf("%s: %w", key, objstore.ErrNotFound)
}

func (v storeView) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	o, err := v.open(ctx, key)
	if err != nil {
		return 0, err
	}
	n := copy(dst, o.content[min(offset, int64(len(o.content))):])
	if n < len(dst) {
		return n, io.EOF
	}
	return n, nil
}

func (v storeView) Stat(ctx context.Context, key string) (objstore.Object, error) {
	o, err := v.open(ctx, key)
	return objstore.Object{Key: key, Size: int64(len(o.content))}, err
}

func (v storeView) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	content, version, _, err := v.ReadAged(ctx, key, limit)
	return content, version, err
}

func (v storeView) ReadAged(
	ctx context.Context, key string, limit int64,
) ([]byte, objstore.Version, time.Duration, error) {
	o, err := v.open(ctx, key)
	if err == nil && int64(len(o.content)) > limit {
		return nil, "", 0, objstore.ErrTooLarge
	}
	return bytes.Clone(o.content), o.version, time.Since(o.written), err
}

func (v storeView) Put(ctx context.Context, key string, parts ...[]byte) error {
	_, err := v.write(ctx, key, nil, parts)
	return err
}

func (v storeView) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	return v.write(ctx, key, new(objstore.Version), parts)
}

func (v storeView) Replace(
	ctx context.Context, key string, old objstore.Version, parts ...[]byte,
) (objstore.Version, error) {
	return v.write(ctx, key, &old, parts)
}

func (v storeView) write(
	ctx context.Context, key string, old *objstore.Version, parts [][]byte,
) (objstore.Version, error) {
	if err := v.request(ctx); err != nil {
		return "", err
	}
	content := slices.Concat(parts...)
	version, err := v.store.write(key, old, content)
	if err == nil && v.wrote != nil {
		v.wrote(key, content)
	}
	return version, err
}

// write stores an object. Unless old is nil, the key must have that version, or "" for none.
func (s *faultyStore) write(key string, old *objstore.Version, content []byte) (objstore.Version, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stalled != "" && strings.HasPrefix(key, s.stalled) {
		return "", errStoreDown
	}
	var current objstore.Version
	if o := s.objects[key]; o != nil && o.fault != faultLost {
		current = o.version
	}
	if old != nil && *old != current {
		return "", objstore.ErrConflict
	}
	if i, found := slices.BinarySearch(s.keys, key); !found {
		s.keys = slices.Insert(s.keys, i, key)
	}
	s.versions++
	version := objstore.Version(strconv.Itoa(s.versions))
	s.objects[key] = &storedObject{content: content, version: version, written: time.Now()}
	return version, nil
}

func (v storeView) Delete(ctx context.Context, key string) error {
	if err := v.request(ctx); err != nil {
		return err
	}
	if v.store.remove(key) && v.deleted != nil {
		v.deleted(key)
	}
	return nil
}

func (s *faultyStore) remove(key string) (existed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, existed := slices.BinarySearch(s.keys, key)
	if existed {
		s.keys = slices.Delete(s.keys, i, i+1)
		delete(s.objects, key)
	}
	return existed
}

func (v storeView) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		if err := v.request(ctx); err != nil {
			yield(objstore.Object{}, err)
			return
		}
		listed := v.store.list(prefix)
		if v.spend != nil {
			v.spend(len(listed))
		}
		for _, o := range listed {
			if !yield(o, nil) {
				return
			}
		}
	}
}

func (s *faultyStore) list(prefix string) (listed []objstore.Object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first, _ := slices.BinarySearch(s.keys, prefix)
	for _, key := range s.keys[first:] {
		if !strings.HasPrefix(key, prefix) {
			break
		}
		if o := s.objects[key]; o.fault != faultLost {
			size := int64(len(o.delivered()))
			listed = append(listed, objstore.Object{Key: key, Size: size, Archived: o.fault == faultArchived})
		}
	}
	return listed
}
