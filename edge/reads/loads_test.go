package reads

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
)

func TestLoadsThatHangAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLoads()
		var begun atomic.Int64
		go l.run(t.Context(), func(ctx context.Context, _ stream.Name) {
			begun.Add(1)
			<-ctx.Done()
		})
		for _, names := range []int{1, 100} {
			for i := range 100 {
				l.request(stream.Name(fmt.Sprint("v1/", i%names)))
			}
			time.Sleep(loadTimeout + time.Second)
			if got, want := begun.Swap(0), int64(min(names, maxLoads)); got != want {
				t.Errorf("%d loads for %d names, want %d", got, names, want)
			}
		}
	})
}
