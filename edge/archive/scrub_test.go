package archive_test

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/archive"
)

// remembering keeps the last part of each object once it has read that, as an edge's block cache
// does. The tables are there.
type remembering struct {
	objstore.Conditional
	ends *sync.Map
}

type objectEnd struct {
	offset int64
	data   []byte
}

// Get implements objstore.Store.
func (r remembering) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if known, ok := r.ends.Load(key); ok && offset >= known.(objectEnd).offset {
		end := known.(objectEnd)
		return bytes.NewReader(end.data).ReadAt(dst, offset-end.offset)
	}
	n, err := r.Conditional.Get(ctx, key, dst, offset)
	if err == io.EOF {
		r.ends.Store(key, objectEnd{offset, bytes.Clone(dst[:n])})
	}
	return n, err
}

func TestAReadFindsBytesThatAScrubHasMovedSinceTheHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := living(t, time.Second)
		defer stop(t, n)
		kept := make([]byte, 200<<10)
		_, _ = rand.NewChaCha8([32]byte{}).Read(kept)
		create(t, n, &stream.Command{Name: name(9), Data: kept, Close: true})
		for i := range 20 { // some share its object
			create(t, n, &stream.Command{Name: name(100 + i), Data: data(1)})
		}
		time.Sleep(30 * time.Second)
		r, err := archive.Open(t.Context(), archive.Options{
			Roots: b, Objects: remembering{b, new(sync.Map)}, HeartbeatEvery: time.Hour, StaleReads: archive.Serve,
		})
		if err == nil {
			_, err = r.Head(t.Context(), name(9))
		}
		for i := 0; i < 20 && err == nil; i++ {
			err = n.Delete(t.Context(), name(100+i))
		}
		if err != nil {
			t.Fatal(err)
		}
		node.NewScrubber(n).Objects()
		time.Sleep(30 * time.Second)
		if got := content(t, r, name(9), store.ReadRequest{Max: 1 << 20}); !bytes.Equal(got, kept) {
			t.Errorf("got %d other bytes", len(got))
		}
	})
}
