package stores

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/ask"
	"ursula/core/objstore"
)

// source answers reads with one byte or an error, after a delay.
type source struct {
	objstore.Store
	content byte
	delay   time.Duration
	err     error
}

func (s source) Get(ctx context.Context, _ string, dst []byte, _ int64) (int, error) {
	select {
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-time.After(s.delay):
	}
	if s.err != nil {
		return 0, s.err
	}
	return copy(dst, []byte{s.content}), nil
}

func TestWhoAnswers(t *testing.T) {
	denied, away := errors.New("denied"), errors.New("away")
	for name, row := range map[string]struct {
		store, peers source
		unusable     bool
		want         byte
		err          error
	}{
		"the store works":           {want: 's'},
		"it lacks the object":       {store: source{err: objstore.ErrNotFound}, err: objstore.ErrNotFound},
		"it refuses":                {store: source{err: denied}, want: 'p'},
		"it is slow":                {store: source{delay: 2 * storeTimeout}, want: 'p'},
		"it is slow and peers fail": {store: source{delay: 2 * storeTimeout}, peers: source{err: away}, want: 's'},
		"it is slow without peers":  {store: source{delay: 2 * storeTimeout}, unusable: true, want: 's'},
		"it is slow and peers hang": {store: source{delay: 2 * storeTimeout}, peers: source{delay: time.Hour}, want: 's'},
		"both fail":                 {store: source{err: denied}, peers: source{err: away}, err: denied},
	} {
		synctest.Test(t, func(t *testing.T) {
			row.store.content, row.peers.content = 's', 'p'
			b := fallback{Store: row.store, peers: row.peers, usable: func() bool { return !row.unusable }}
			got := make([]byte, 1)
			if _, err := b.Get(t.Context(), "a.x", got, 0); !errors.Is(err, row.err) || got[0] != row.want {
				t.Errorf("%s: %q, %v", name, got, err)
			}
		})
	}
}

func TestACacheMissIsNotPassedToPeers(t *testing.T) {
	b := fallback{Store: source{err: objstore.ErrNotCached}, peers: source{content: 'p'}, usable: func() bool { return true }}
	if _, err := b.Get(objstore.CachedOnly(t.Context()), "a.x", make([]byte, 1), 0); !errors.Is(err, objstore.ErrNotCached) {
		t.Errorf("the error is %v", err)
	}
}

func TestASlowStoreIsSkippedForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := fallback{Store: source{delay: time.Hour}, peers: source{content: 'p'}, usable: func() bool { return true }}
		got := make([]byte, 1)
		for _, step := range []struct {
			after time.Duration
			want  byte
		}{{0, 'p'}, {ask.SkipFor - time.Second, 'p'}, {time.Second, 's'}} {
			time.Sleep(step.after)
			if _, err := b.Get(t.Context(), "a.x", got, 0); err != nil || got[0] != step.want {
				t.Errorf("%+v: %q, %v", step, got, err)
			}
			b.Store = source{content: 's'}
		}
	})
}
