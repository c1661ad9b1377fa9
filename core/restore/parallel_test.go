package restore

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore"
	"ursula/integration/lib/testtier"
)

// uniform has objects of one size. They fail their check, so a transfer reads each twice, in a
// second.
type uniform struct {
	objstore.Store
	size int64
}

func (u uniform) Stat(context.Context, string) (objstore.Object, error) {
	return objstore.Object{Size: u.size}, nil
}

func (uniform) Get(_ context.Context, _ string, dst []byte, _ int64) (int, error) {
	time.Sleep(time.Second / 2)
	return len(dst), nil
}

func TestTransfersOverlapWithinTheirLimits(t *testing.T) {
	testtier.Slow(t)
	for size, atOnce := range map[int64]int64{100: objectsAtOnce, bytesAtOnce / 4: 4, bytesAtOnce + 1: 1} {
		synctest.Test(t, func(t *testing.T) {
			var p Progress
			var early int64
			sampled, count := make(chan struct{}), atOnce+1
			time.AfterFunc(1500*time.Millisecond, func() { early = p.Done.Load(); close(sampled) })
			err := eachObject(WithProgress(t.Context(), &p), make([]string, count), func(ctx context.Context, o *transfer) error {
				_, _ = o.read(ctx, uniform{size: size})
				return nil
			})
			<-sampled
			if err != nil || early != atOnce || p.Done.Load() != count || p.Total.Load() != count || p.Bytes.Load() != 2*count*size {
				t.Errorf("objects of %d bytes: %d at once, want %d; %+v, %v", size, early, atOnce, &p, err)
			}
		})
	}
}
