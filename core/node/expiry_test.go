package node

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// What expired is gone for clients at once, and its memory soon after, without
// anybody asking.
func TestExpiredStreamsAreReclaimed(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	onEachEngine(t, func(t *testing.T, n *Node) {
		for i := range 2 * expireAtOnce * n.Groups() {
			c := creation(stream.Name(fmt.Sprintf("v1/%d", i)), octets)
			c.Data, c.Expiry = []byte("data"), stream.Expiry{TTL: 10}
			if i%2 == 1 {
				c.Expiry = stream.Expiry{ExpiresAt: n.proposer.now() + 20_000}
			}
			mustCreate(t, n, c)
		}
		time.Sleep(time.Minute)
		wantEmpty(t, n)
	})
}

// Reads and appends renew a sliding TTL.
func TestReadingKeepsAStreamAlive(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		c := creation("v1/a", octets)
		c.Expiry = stream.Expiry{TTL: 60}
		mustCreate(t, n, c)
		for range 10 {
			time.Sleep(50 * time.Second)
			page, err := n.Read(t.Context(), "v1/a", store.ReadRequest{Max: 1})
			if err != nil {
				t.Fatalf("read: %v", err)
			}
			page.Release()
			time.Sleep(50 * time.Second)
			mustAppend(t, n, addition("v1/a", octets, []byte("x")))
		}
		time.Sleep(2 * time.Minute)
		if _, err := n.Head(t.Context(), "v1/a"); wantError(err, stream.ErrNotFound) != nil {
			t.Errorf("after two minutes: %v", err)
		}
		wantEmpty(t, n)
	})
}

// A deadline that is further away than a duration can tell is waited for, not
// spun on. The bubble's clock would stand still.
func TestDeadlinesFarAway(t *testing.T) {
	for _, l := range []stream.Expiry{
		{TTL: -1, ExpiresAt: 253_402_300_799_000}, {TTL: -1, ExpiresAt: math.MaxInt64}, {TTL: 1 << 40}, {TTL: math.MaxInt64},
	} {
		synctest.Test(t, func(t *testing.T) {
			var looks atomic.Int64
			o := small(t, faultfs.New(), Memory)
			o.Now = func() time.Time { looks.Add(1); return time.Now() }
			n := open(t, o)
			c := creation("v1/a", octets)
			c.Expiry = l
			mustCreate(t, n, c)
			settled()
			looks.Store(0)
			time.Sleep(10 * time.Minute)
			synctest.Wait()
			if n := looks.Load(); n > 100 {
				t.Errorf("%+v: the clock was read %d times in ten minutes", l, n)
			}
			closeNode(t, n)
		})
	}
}

// A command that was made before a stream expired can get its place in the log
// after somebody was told that the stream is gone. It must not find it alive.
func TestWhatIsGoneStaysGone(t *testing.T) {
	for name, look := range map[string]func(context.Context, *Node) error{
		"head": func(ctx context.Context, n *Node) error { _, err := n.Head(ctx, "v1/a"); return err },
		"read": func(ctx context.Context, n *Node) error {
			_, err := n.Read(ctx, "v1/a", store.ReadRequest{Max: 1})
			return err
		},
		"append": func(ctx context.Context, n *Node) error {
			_, err := n.Append(ctx, addition("v1/a", octets, []byte("x")))
			return err
		},
	} {
		for _, engine := range []Engine{Memory, RaftWAL} {
			t.Run(name+"/"+string(engine), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var late atomic.Int64 // how far the clock is ahead
					o := small(t, faultfs.New(), engine)
					o.Now = func() time.Time { return time.Now().Add(time.Duration(late.Load())) }
					o.ExpiryGrace = time.Hour // its state is still there
					n := open(t, o)
					c := creation("v1/a", octets)
					c.Expiry = stream.Expiry{TTL: 20}
					mustCreate(t, n, c)
					late.Store(int64(30 * time.Second)) // by much more the clock would be wrong
					if err := look(t.Context(), n); wantError(err, stream.ErrNotFound) != nil {
						t.Errorf("when it has expired: %v", err)
					}
					late.Store(0) // as a command's that was stamped before
					if _, err := n.Append(t.Context(), addition("v1/a", octets, []byte("x"))); wantError(err, stream.ErrNotFound) != nil {
						t.Errorf("an earlier append: %v", err)
					}
					closeNode(t, n)
				})
			})
		}
	}
}

// A renewal that was stamped before the deadline can be applied just after a read has found the
// stream expired.
func TestAStreamThatIsRenewedDuringAReadIsNotGone(t *testing.T) {
	for name, look := range map[string]func(context.Context, *Node) error{
		"head": func(ctx context.Context, n *Node) error { _, err := n.Head(ctx, "v1/a"); return err },
		"read": readMortal,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var n *Node
				var armed atomic.Bool
				var looks atomic.Int64
				o := small(t, faultfs.New(), Memory)
				o.Now = func() time.Time {
					if !armed.Load() {
						return time.Now()
					}
					if looks.Add(1) == 2 {
						armed.Store(false)
						if err := n.proposer.Do(t.Context(), n.groups.GroupOf("v1/a"), &stream.Command{Op: stream.OpTouch, Name: "v1/a"}); err != nil {
							t.Error(err)
						}
						armed.Store(true)
					}
					return time.Now().Add(ttl / 2 * time.Second)
				}
				n = open(t, o)
				createMortal(t, n)
				time.Sleep(ttl * time.Second)
				synctest.Wait()
				armed.Store(true)
				if err := look(t.Context(), n); err != nil || looks.Load() < 2 {
					t.Errorf("%v, after %d looks at the clock", err, looks.Load())
				}
				closeNode(t, n)
			})
		})
	}
}

// A stream that has expired does not keep a creation fence open. It is alive again if the next
// leader's clock is a little behind.
func TestAStreamDoesNotOutliveItsBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead atomic.Int64
		o, m := small(t, faultfs.New(), RaftWAL), &meddling{op: stream.OpBucket, after: true}
		o.Groups, o.Shards, o.wrapEngine = 1, 1, m.between
		o.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		n := open(t, o)
		createBuckets(t, n, "aaaa")
		c := creation("aaaa/a", octets)
		c.Expiry = stream.Expiry{TTL: 20}
		mustCreate(t, n, c)
		settled()
		ahead.Store(int64(30 * time.Second))
		m.arm(func() {
			ahead.Store(0)
			mustAppend(t, n, addition("aaaa/a", octets, []byte("x")))
		})
		if err := n.Buckets().Delete(t.Context(), "aaaa"); !errors.Is(err, stream.ErrBucketNotEmpty) {
			t.Errorf("the deletion of the bucket: %v", err)
		}
		wantContent(t, n, "aaaa/a", "x")
		closeNode(t, n)
	})
}
