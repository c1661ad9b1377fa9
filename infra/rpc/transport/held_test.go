package transport

import (
	"net"
	"testing"
	"testing/synctest"

	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport/wire"
)

// A call that is answered later counts until there is room for its answer, so that a peer
// which takes none has no more than its share under way.
func TestAnAnswerWithoutRoomCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer there.Close()
		defer here.Close()
		c := newConn(newOpened(here), 1, nil)
		s := newCallServer(&Transport{}, c)
		m := Message{Kind: wire.Call, Channel: uint32(rpc.Propose), ID: 1, body: make([]byte, 10)}
		load := &s.loads[rpc.Propose]
		if !s.admit(m) {
			t.Fatal("not admitted")
		}
		if err := c.out.put(make([]byte, outboxBytes), Wait, 0, nil); err != nil {
			t.Fatal(err)
		}
		r := &Reply{server: s, header: m.Header, size: len(m.body)}
		r.Answer(make([]byte, 10))
		r.Send()
		synctest.Wait()
		if load.calls != 1 || load.bytes != 10 {
			t.Errorf("%d calls, %d bytes count while the answer waits", load.calls, load.bytes)
		}
		c.takeBatch()
		synctest.Wait()
		if load.calls != 0 || load.bytes != 0 || !c.out.hasQueued() {
			t.Errorf("afterwards %d calls, %d bytes count", load.calls, load.bytes)
		}
	})
}

// Answers that are held take no room from what must not wait: without that the
// connection would fail.
func TestHeldAnswersLeaveRoomForPongs(t *testing.T) {
	o := newOutbox()
	for o.put(make([]byte, wire.MaxBody), 0, 0, nil) == nil {
	}
	if err := o.put(make([]byte, outboxBytes), Urgent, 0, nil); err != nil {
		t.Errorf("after %d bytes of answers: %v", len(o.frames), err)
	}
}
