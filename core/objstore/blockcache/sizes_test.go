package blockcache_test

import (
	"context"
	"errors"
	"io"
	"testing"

	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
)

// TestSizesAreKept wants no request for what a known size tells.
func TestSizesAreKept(t *testing.T) {
	s := newStore()
	s.fill("a.x", 4*block)
	c := open(t, s, blockcache.Options{})
	for range 2 {
		if object, err := c.Stat(t.Context(), "a.x"); err != nil || object.Size != 4*block {
			t.Fatalf("Stat = %+v, %v", object, err)
		}
		delete(s.objects, "a.x")
	}
	if n, err := c.Get(t.Context(), "a.x", make([]byte, 1), 4*block); n != 0 || err != io.EOF || len(s.sent()) > 0 {
		t.Errorf("Get = %d, %v after %d requests", n, err, len(s.sent()))
	}
}

// late is a store whose answers to Stat arrive after something else has happened.
type late struct {
	*store
	first func()
}

func (l late) Stat(ctx context.Context, key string) (objstore.Object, error) {
	object, err := l.store.Stat(ctx, key)
	l.first()
	return object, err
}

// TestASizeThatArrivesLateIsNotKept deletes an object while its size is on the way.
func TestASizeThatArrivesLateIsNotKept(t *testing.T) {
	s := late{store: newStore()}
	s.fill("a.x", 1000)
	var c *blockcache.Cache
	s.first = func() {
		if err := c.Delete(t.Context(), "a.x"); err != nil {
			t.Error(err)
		}
	}
	c = open(t, s, blockcache.Options{})
	if _, err := c.Stat(t.Context(), "a.x"); err != nil {
		t.Fatal(err)
	}
	if object, err := c.Stat(t.Context(), "a.x"); !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("Stat = %+v, %v", object, err)
	}
}
