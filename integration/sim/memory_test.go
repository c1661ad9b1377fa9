//go:build invariants

package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/cold/coldobject"
	"ursula/integration/lib/wire"
)

// largePlan is a standalone node that flushes nothing for lack of memory, and takes no snapshot,
// for tens of MiB.
func largePlan(groups int) Plan {
	p := scenePlan(1)
	p.Config.Groups, p.Config.Hot.Bytes, p.Config.SegmentBytes = groups, 128<<20, 4<<20
	return p
}

// writeLarge appends so many MiB, one at a time, to the streams of write in turn.
func (s *scene) writeLarge(mebibytes int) {
	s.write(0)
	random := rand.NewChaCha8([32]byte{})
	for i := range mebibytes {
		w, data := s.writers[i%len(s.writers)], make([]byte, 1<<20)
		_, _ = random.Read(data) // it cannot fail
		s.must(s.insist(w, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
			return node.Append(ctx, w.stream, data)
		}))
		w.written = append(w.written, data...)
	}
}

func reached(mark string) error {
	if invariants.Marks()[mark] == 0 {
		return fmt.Errorf("never happened: %s", mark)
	}
	return nil
}

// TestGroupsTakeTurnsAtAStartWithLessMemory restarts a node whose logs have more unflushed bytes
// than its new budget.
func TestGroupsTakeTurnsAtAStartWithLessMemory(t *testing.T) {
	play(t, largePlan(4), func(s *scene) {
		node := s.Nodes()[0]
		s.writeLarge(12)
		node.Kill()
		node.Config.Hot.Bytes = 8 << 20
		node.Config = node.Config.FitMemory(64 << 20)
		s.must(s.Start(context.Background()))
		s.requireWritten()
		s.must(reached(turnMark))
	})
}

// TestAFlushOfTwoObjectsLosesTheFirst holds one upload until two more objects are due, and refuses
// the first of those.
func TestAFlushOfTwoObjectsLosesTheFirst(t *testing.T) {
	p := largePlan(1)
	p.Config.Cold.Store.URL = StoreURL
	play(t, p, func(s *scene) {
		var held atomic.Uint64
		s.AddStoreFault(func(r StoreRequest) StoreFault {
			id, isObject := coldobject.ParseKey(r.Key)
			if isObject && r.Write && held.CompareAndSwap(0, id.Object) {
				return StoreFault{Delay: 5 * time.Second}
			}
			return StoreFault{Refuse: isObject && r.Write && id.Object == held.Load()+1}
		})
		s.writeLarge(26)
		s.await(func() error { return reached(laterObjectMark) })
		s.must(s.CreateBackup("after"))
		s.must(s.VerifyStore(StoreURL))
		s.requireWritten()
	})
}
