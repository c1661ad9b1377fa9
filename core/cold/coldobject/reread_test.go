package coldobject_test

import (
	"context"
	"errors"
	"sync"
	"testing"

	"ursula/core/cold/coldobject"
	"ursula/integration/lib/testtier"
)

// Other readers cache the layout between two rereads, which must still request the same bytes.
func TestDamageIsConfirmedDespiteOtherReaders(t *testing.T) {
	testtier.Slow(t)
	_, object := build(t, id, []coldobject.Range{text("v1/a", 1, 0, noise(1, 3*coldobject.BlockSize))})
	object[coldobject.BlockSize+100] ^= 1
	r, buf := coldobject.NewReader(), make([]byte, coldobject.Space(0, 1))
	var others sync.WaitGroup
	defer others.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	others.Go(func() {
		for ctx.Err() == nil {
			r.Learn(id, object[:coldobject.HeadSize])
		}
	})
	for range 500 {
		_, err := r.Read(ctx, object, id, coldobject.BlockSize, 1, buf)
		if _, ok := errors.AsType[*coldobject.CorruptionError](err); !ok {
			t.Fatalf("stored damage gives %v", err)
		}
	}
}
