package blockcache_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
)

func firstBlock(key string) []objstore.Part { return []objstore.Part{{Key: key, Length: block}} }

func TestReadAheadEndsWithItsLastReader(t *testing.T) {
	for name, end := range map[string]func(objstore.ReadAhead){
		"closed":  objstore.ReadAhead.Close,
		"stalled": func(objstore.ReadAhead) { time.Sleep(3 * time.Second) },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newStore()
			s.set(func(ctx context.Context, _ request) error {
				<-ctx.Done()
				return ctx.Err()
			})
			c := open(t, s, blockcache.Options{})
			first, last := c.ReadAhead(false), c.ReadAhead(false)
			first.Want(t.Context(), firstBlock("a.x"))
			last.Want(t.Context(), firstBlock("a.x"))
			first.Close()
			synctest.Wait()
			if len(s.sent()) != 1 || c.Stats().MemoryBytes == 0 {
				t.Errorf("%s: %d requests for %d bytes", name, len(s.sent()), c.Stats().MemoryBytes)
			}
			end(last)
			synctest.Wait()
			if left := c.Stats().MemoryBytes; left != 0 {
				t.Errorf("%s: %d bytes are left", name, left)
			}
		})
	}
}

func TestAReplayThatLooksUpHeadersKeepsTheWorkingSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore()
		c := open(t, s, blockcache.Options{Memory: 2 << 20})
		get := func(ctx context.Context, key string) {
			if _, err := c.Get(ctx, key, make([]byte, block), 0); err != nil {
				t.Fatal(err)
			}
		}
		s.fill("popular.x", block)
		get(t.Context(), "popular.x")
		get(t.Context(), "popular.x")
		r := c.ReadAhead(false)
		defer r.Close()
		for i := range 20 {
			key := fmt.Sprint(i, ".x")
			s.fill(key, 4*block)
			r.Want(t.Context(), []objstore.Part{{
				Key: key, Length: block, Header: 100, Locate: func([]byte) (int64, int64) { return 0, block },
			}})
			synctest.Wait()
			get(r.Attach(t.Context()), key)
		}
		before := len(s.sent())
		if get(t.Context(), "popular.x"); len(s.sent()) != before {
			t.Error("the replay has evicted an object that was read twice")
		}
	})
}

func TestAReaderKeepsNoDeletedObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore()
		s.fill("a.x", block)
		c := open(t, s, blockcache.Options{})
		r := c.ReadAhead(false)
		defer r.Close()
		r.Want(t.Context(), firstBlock("a.x"))
		synctest.Wait()
		if err := c.Delete(t.Context(), "a.x"); err != nil || c.Stats().MemoryBytes != 0 {
			t.Errorf("%d bytes are left, %v", c.Stats().MemoryBytes, err)
		}
		for range 10 {
			r.Want(t.Context(), firstBlock("a.x"))
			synctest.Wait()
		}
		if n := len(s.sent()); n != 2 {
			t.Errorf("%d requests, want one before the deletion and one after it", n)
		}
		_, err := c.Get(r.Attach(t.Context()), "a.x", make([]byte, 1), 0)
		if !errors.Is(err, objstore.ErrNotFound) {
			t.Errorf("Get = %v", err)
		}
	})
}
