package observed_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore"
	"ursula/core/objstore/observed"
)

// selective refuses the keys with a prefix. It has every object but absent.x.
type selective struct {
	objstore.Store
	mu     sync.Mutex
	prefix string
	kind   error
}

func (s *selective) refuse(prefix string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.prefix = prefix
}

func (s *selective) answer(key string) error {
	time.Sleep(time.Millisecond)
	s.mu.Lock()
	defer s.mu.Unlock()
	if strings.HasPrefix(key, s.prefix) {
		return fmt.Errorf("%s: %w: %w", key, objstore.ErrUnavailable, s.kind)
	} else if key == "absent.x" {
		return objstore.ErrNotFound
	}
	return nil
}

func (s *selective) Put(_ context.Context, key string, _ ...[]byte) error { return s.answer(key) }
func (s *selective) Delete(_ context.Context, key string) error           { return s.answer(key) }

func (s *selective) Stat(_ context.Context, key string) (objstore.Object, error) {
	return objstore.Object{}, s.answer(key)
}

// withRetries runs a test beside the probes, and a reader that retries some keys under old/.
func withRetries(t *testing.T, s *selective, keys int, probed string, test func(*testing.T, *observed.Store)) {
	synctest.Test(t, func(t *testing.T) {
		b := withBreaker(s)
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() {
			b.Probe(ctx, observed.Probes{Wanted: func() bool { return false }, Writable: func() bool { return true }, ReadKey: probed})
		})
		running.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				_, _ = b.Stat(ctx, fmt.Sprintf("old/%d.x", i%keys))
				time.Sleep(200 * time.Millisecond)
			}
		})
		test(t, b)
	})
}

func TestAnswersAboutSomeKeysAreNoOutage(t *testing.T) {
	for _, kind := range []error{objstore.ErrArchived, objstore.ErrRefused} {
		for _, keys := range []int{1, 5} {
			withRetries(t, &selective{prefix: "old/", kind: kind}, keys, "probed.x", func(t *testing.T, b *observed.Store) {
				for range 60 {
					time.Sleep(3 * time.Second)
					_, err := b.Stat(t.Context(), "new.x")
					if err = errors.Join(err, b.Put(t.Context(), "new.x"), b.Status().Failure); err != nil {
						t.Fatalf("%d keys, %v: %v", keys, kind, err)
					}
				}
				if found := b.Unreadable(); len(found) != keys || !errors.Is(found[0].Err, kind) {
					t.Errorf("%d keys, %v: unreadable are %v", keys, kind, found)
				}
			})
		}
	}
}

func TestRefusingEverythingIsAnOutage(t *testing.T) {
	s := &selective{kind: objstore.ErrRefused}
	withRetries(t, s, 1, "probed.x", func(t *testing.T, b *observed.Store) {
		time.Sleep(15 * time.Second)
		if b.Status().Failure == nil || len(b.Unreadable()) > 0 {
			t.Errorf("the status is %v, and unreadable are %v", b.Status(), b.Unreadable())
		}
		_ = b.Put(t.Context(), "new.x") // may be a trial
		if err := b.Put(t.Context(), "new.x"); err == nil || !strings.Contains(err.Error(), "unavailable since") {
			t.Errorf("the breaker is closed: %v", err)
		}
		s.refuse("old/")
		time.Sleep(25 * time.Second)
		if err := errors.Join(b.Put(t.Context(), "new.x"), b.Status().Failure); err != nil {
			t.Errorf("the retrying reader prolongs the outage: %v", err)
		}
	})
}

// A policy without s3:GetObject still lets S3 say that an object is missing.
func TestRefusingEveryObjectThatExistsIsAFailure(t *testing.T) {
	withRetries(t, &selective{prefix: "old/", kind: objstore.ErrRefused}, 1, "absent.x", func(t *testing.T, b *observed.Store) {
		time.Sleep(time.Minute)
		if b.Status().Failure == nil {
			t.Error("the store counts as working")
		}
	})
}

func TestARestoredObjectIsNoticedWithoutAReader(t *testing.T) {
	s := &selective{prefix: "cold/", kind: objstore.ErrArchived}
	withRetries(t, s, 1, "probed.x", func(t *testing.T, b *observed.Store) {
		_, _ = b.Stat(t.Context(), "cold/a.x")
		time.Sleep(time.Minute)
		before := len(b.Unreadable())
		s.refuse("none/")
		time.Sleep(time.Minute)
		if after := len(b.Unreadable()); before != 1 || after != 0 {
			t.Errorf("%d objects are unreadable, and %d after the restore", before, after)
		}
	})
}
