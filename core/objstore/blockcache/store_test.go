package blockcache_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"sync"

	"ursula/core/objstore"
)

var (
	errFault = errors.New("injected fault")
	errSlow  = errors.New("slow") // never returned to the caller
	// errCut makes a store return half a response, and report that the object ends there.
	errCut = errors.New("cut")
)

// store is a map of objects that can be slow, fail, and cut its answers.
type store struct {
	mu       sync.Mutex
	objects  map[string][]byte
	requests []request // requests for bytes so far

	// before is asked about each Get, without a lock. It may wait.
	before func(ctx context.Context, r request) error
}

type request struct {
	number      int // counted from 1
	key         string
	offset, len int64
}

func newStore() *store { return &store{objects: make(map[string][]byte)} }

// content is what an object with a key and a size has.
func content(key string, size int) []byte {
	seed := [32]byte{}
	copy(seed[:], key)
	data := make([]byte, size)
	rand.NewChaCha8(seed).Read(data)
	return data
}

func (s *store) fill(key string, size int) []byte {
	data := content(key, size)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.objects[key] = data
	return data
}

func (s *store) object(key string) (data []byte, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	data, ok = s.objects[key]
	return data, ok
}

func (s *store) set(before func(context.Context, request) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.before = before
}

func (s *store) sent() []request {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests
}

// loaded is how many bytes were asked for.
func (s *store) loaded() (sum int64) {
	for _, r := range s.sent() {
		sum += r.len
	}
	return sum
}

func (s *store) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	s.mu.Lock()
	r := request{len(s.requests) + 1, key, offset, int64(len(dst))}
	s.requests = append(s.requests, r)
	before := s.before
	s.mu.Unlock()
	var fault error
	if before != nil {
		fault = before(ctx, r)
	}
	if fault != nil && fault != errCut {
		return 0, fault
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	object, ok := s.objects[key]
	if !ok {
		return 0, fmt.Errorf("get %s: %w", key, objstore.ErrNotFound)
	}
	object = object[min(int64(len(object)), offset):]
	if fault != nil {
		return copy(dst, object[:len(object)/2]), io.EOF
	}
	n := copy(dst, object)
	if n < len(dst) {
		return n, io.EOF
	}
	return n, nil
}

func (s *store) Put(_ context.Context, key string, parts ...[]byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.objects[key] = bytes.Join(parts, nil)
	return nil
}

func (s *store) Stat(_ context.Context, key string) (objstore.Object, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	object, ok := s.objects[key]
	if !ok {
		return objstore.Object{}, fmt.Errorf("stat %s: %w", key, objstore.ErrNotFound)
	}
	return objstore.Object{Key: key, Size: int64(len(object))}, nil
}

func (s *store) Delete(_ context.Context, key string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.objects, key)
	return nil
}

func (s *store) List(context.Context, string) iter.Seq2[objstore.Object, error] {
	return func(func(objstore.Object, error) bool) {}
}
