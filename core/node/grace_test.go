package node

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// wrongClock is a node's that can be set.
type wrongClock struct{ ahead atomic.Int64 }

func (c *wrongClock) set(by time.Duration) { c.ahead.Store(int64(by)) }

func (c *wrongClock) now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

// forgiving are small options with a clock that can be set, and a grace.
func forgiving(t *testing.T, disk *faultfs.FS, engine Engine) (Options, *wrongClock) {
	o, clock := small(t, disk, engine), &wrongClock{}
	o.Now, o.ExpiryGrace = clock.now, 24*time.Hour
	return o, clock
}

func living(name stream.Name, l time.Duration) *stream.Command {
	c := creation(name, octets)
	c.Data, c.Expiry = []byte(name), stream.Expiry{TTL: int64(l / time.Second)}
	return c
}

func wantGone(t *testing.T, n *Node, name stream.Name) {
	t.Helper()
	if _, err := n.Head(t.Context(), name); wantError(err, stream.ErrNotFound) != nil {
		t.Errorf("%s: %v", name, err)
	}
}

// A node that starts with its clock 72 hours ahead loses nothing that has not really expired:
// once the clock is right the streams are back, after another start or without one.
func TestAStartWithTheClockAhead(t *testing.T) {
	for _, restart := range []bool{true, false} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o, clock := forgiving(t, faultfs.New(), RaftWAL)
				n := open(t, o)
				for i := range 40 {
					mustCreate(t, n, living(stream.Name(fmt.Sprint("v1/", i)), 20*time.Minute))
				}
				mustCreate(t, n, living("v1/taken", 20*time.Minute))
				closeNode(t, n)

				clock.set(72 * time.Hour)
				n = open(t, o)
				wantGone(t, n, "v1/0")
				c := creation("v1/taken", octets)
				c.Data = []byte("new")
				mustCreate(t, n, c)
				time.Sleep(10 * time.Minute) // the grace counts from when the expiry was noticed
				wantGone(t, n, "v1/1")
				if s := n.Stats(); s.Streams != 1 || s.Expired != 40 {
					t.Errorf("%d streams and %d expired ones", s.Streams, s.Expired)
				}
				if restart {
					closeNode(t, n)
				}
				clock.set(0)
				if restart {
					n = open(t, o)
				}
				wantContent(t, n, "v1/0", "v1/0") // asked for before anybody looked
				time.Sleep(time.Minute)
				if s := n.Stats(); s.Streams != 41 || s.Expired != 0 {
					t.Errorf("corrected: %d streams and %d expired ones", s.Streams, s.Expired)
				}
				mustAppend(t, n, addition("v1/1", octets, []byte("+")))
				wantContent(t, n, "v1/1", "v1/1+")
				wantContent(t, n, "v1/taken", "new")
				time.Sleep(time.Hour)
				mustDelete(t, n, "v1/taken")
				wantEmpty(t, n)
				closeNode(t, n)
			})
		})
	}
}

// A member whose clock is ahead expires the streams of the groups that it leads. They are
// back under the next leader, on every node.
func TestALeaderWithItsClockAhead(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	patient := func(c *trio) { c.tune = func(o *Options) { o.ExpiryGrace = 24 * time.Hour } }
	onTrio(t, patient, func(t *testing.T, c *trio) {
		c.move("v1/a", c.peers[0])
		mustCreate(t, c.peers[1].Node, living("v1/a", 10*time.Minute))
		c.peers[0].set(72 * time.Hour)
		time.Sleep(time.Minute)
		c.wantAlive("v1/a", false)
		c.move("v1/a", c.peers[1])
		c.wantAlive("v1/a", true)
		c.wantContent("v1/a", "v1/a")
		c.peers[0].set(0)
		time.Sleep(25 * time.Minute)
		c.wantEmpty()
	})
}

// What is kept for its grace gives way to streams that live, and to a disk that fills up.
func TestExpiredStreamsGiveWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		o, _ := forgiving(t, disk, RaftWAL)
		o.MaxStreams = 100
		n := open(t, o)
		for i := range 100 {
			mustCreate(t, n, living(stream.Name(fmt.Sprint("v1/old/", i)), time.Hour))
		}
		time.Sleep(70 * time.Minute)
		if s := n.Stats(); s.Streams != 0 || s.Expired != 100 {
			t.Fatalf("%d streams and %d expired ones", s.Streams, s.Expired)
		}
		for i := range 100 {
			mustCreate(t, n, living(stream.Name(fmt.Sprint("v1/new/", i)), time.Hour))
		}
		time.Sleep(time.Minute)
		if s := n.Stats(); s.Streams != 100 || s.Expired != 0 {
			t.Errorf("with a hundred new ones: %d streams and %d expired ones", s.Streams, s.Expired)
		}
		if _, err := n.Create(t.Context(), living("v1/more", time.Hour)); !errors.Is(err, stream.ErrTooManyStreams) {
			t.Errorf("one more: %v", err)
		}
		time.Sleep(70 * time.Minute)
		disk.SetFree(0)
		time.Sleep(time.Minute)
		if s := n.Stats(); s.Expired != 0 {
			t.Errorf("on a full disk there are still %d expired streams", s.Expired)
		}
		disk.SetFree(-1)
		closeNode(t, n)
	})
}

// Streams that come and go take at most twice the room of those that live, however many
// there are at once.
func TestShortLivedStreamsDoNotPileUp(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		o, _ := forgiving(t, faultfs.New(), Memory)
		n := open(t, o)
		most := 0
		for i := range 10_000 {
			mustCreate(t, n, living(stream.Name(fmt.Sprint("v1/", i)), 2*time.Second))
			if i%100 == 99 {
				time.Sleep(100 * time.Millisecond) // so some 2250 live
				s := n.Stats()
				most = max(most, s.Streams+s.Expired)
			}
		}
		if most > 2*2500 || most < 3000 {
			t.Errorf("%d streams at once", most)
		}
		time.Sleep(time.Minute)
		wantEmpty(t, n)
		closeNode(t, n)
	})
}
