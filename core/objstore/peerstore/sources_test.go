package peerstore

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// slowReads lets four readers read for half a minute from peers a and b, and counts the reads that
// take at least limit.
func slowReads(t *testing.T, a, b, limit time.Duration) int64 {
	var slow atomic.Int64
	synctest.Test(t, func(t *testing.T) {
		s := &sources{peers: func(string) []string { return []string{"a", "b"} }}
		read := func(ctx context.Context, peer string, _ []byte) (int, error) {
			select {
			case <-ctx.Done():
			case <-time.After(map[string]time.Duration{"a": a, "b": b}[peer]):
			}
			return 0, ctx.Err()
		}
		var readers sync.WaitGroup
		for range 4 {
			readers.Go(func() {
				for end := time.Now().Add(30 * time.Second); time.Now().Before(end); {
					began := time.Now()
					if _, err := fromPeers(t.Context(), s, time.Second, "g/a.x", nil, read); err != nil {
						t.Error(err)
					}
					if time.Since(began) >= limit {
						slow.Add(1)
					}
				}
			})
		}
		readers.Wait()
	})
	return slow.Load()
}

func TestReadsLeaveASlowPeer(t *testing.T) {
	if n := slowReads(t, 400*time.Millisecond, 20*time.Millisecond, 400*time.Millisecond); n > 16 {
		t.Errorf("%d reads went to the slow peer", n)
	}
}

func TestFewReadsTryAPeerThatHangs(t *testing.T) {
	if n := slowReads(t, 400*time.Millisecond, time.Hour, time.Second); n > 3 {
		t.Errorf("%d reads waited for the peer that hangs", n)
	}
}
