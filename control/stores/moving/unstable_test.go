package moving_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/stores/moving"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/faultfs"
)

// unstable is a store that damages each read of one object in another place.
type unstable struct {
	objstore.Store
	key   string
	reads int
}

func (s *unstable) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	n, err := s.Store.Get(ctx, key, dst, offset)
	if key == s.key && n > 0 {
		s.reads++
		dst[s.reads%n] ^= 1
	}
	return n, err
}

func TestAnUnstableObjectHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options(t, faultfs.New())
		put(t, o.Former, objects...)
		o.Former = &unstable{Store: o.Former, key: objects[0]}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		moving.New(o).Run(ctx, state{})
		if err := missing(o.Current, objects[1:]...); err != nil {
			t.Errorf("after an hour: %v", err)
		}
	})
}
