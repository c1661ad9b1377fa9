package transport_test

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/rpc"

	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/transporttest"
	"ursula/infra/rpc/transport/wire"
)

// receiver holds the outcome of a started call once done is closed. A second outcome panics.
type receiver struct {
	done   chan struct{}
	answer []byte
	err    error
}

func (r *receiver) Receive(answer []byte, err error) {
	r.answer, r.err = answer, err
	close(r.done)
}

// startEcho starts a call to node 2, and overwrites the payload before it flushes.
func startEcho(t *testing.T, from *transporttest.Node, u rpc.Until, payload []byte) *receiver {
	t.Helper()
	r := &receiver{done: make(chan struct{})}
	outbox, err := from.Start(u, "2", echo, payload, r)
	if err != nil {
		t.Fatal(err)
	}
	clear(payload)
	outbox.Flush()
	return r
}

func wantNotStarted(t *testing.T, from *transporttest.Node, peer string, payload []byte) {
	t.Helper()
	if _, err := from.Start(rpc.Until{}, peer, echo, payload, nil); !errors.Is(err, rpc.ErrUnreachable) {
		t.Errorf("Start: %v", err)
	}
}

func TestStartedCallsOfAllSizes(t *testing.T) {
	one, two := tcpPair(t)
	lazy(two, 0)
	payload := func(size int) []byte { return bytes.Repeat([]byte{byte(1 + size%251)}, size) }
	calls := map[int]*receiver{}
	for _, size := range []int{0, 1, 5000, wire.MaxBody, wire.MaxBody + 1, 3 * wire.MaxBody, 2} {
		calls[size] = startEcho(t, one, rpc.Until{}, payload(size))
	}
	for size, r := range calls {
		transporttest.Within(t, r.done)
		if r.err != nil || !bytes.Equal(r.answer, payload(size)) {
			t.Errorf("%d bytes: %d came back, %v", size, len(r.answer), r.err)
		}
	}
	wantNotStarted(t, one, "2", make([]byte, transport.MaxCall+1))
	wantNotStarted(t, one, "no such peer", nil)
}

func TestAStartedCallThatIsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, one, two := pair(t)
		const answerAfter = 10 * time.Second
		lazy(two, answerAfter)
		for range 2 { // the timer stops in between
			for r, want := range map[*receiver]error{
				startEcho(t, one, rpc.Until{Cancel: over(time.Second), Retryable: true}, nil):                       transport.ErrLost,
				startEcho(t, one, rpc.Until{Cancel: over(answerAfter - 50*time.Millisecond), Retryable: true}, nil): nil,
				startEcho(t, one, rpc.Until{Cancel: over(time.Second)}, nil):                                        nil,
				startEcho(t, one, rpc.Until{Retryable: true}, nil):                                                  nil,
			} {
				<-r.done
				if !errors.Is(r.err, want) || errors.Is(r.err, rpc.ErrUnreachable) {
					t.Errorf("%v, want %v", r.err, want)
				}
			}
			time.Sleep(time.Second)
		}
	})
}

// The peer has not acted, whether it does not know the method or has no handler yet.
func TestAStartedCallWithoutAHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, one, _ := pair(t)
		const unknown rpc.Method = 255
		for _, m := range []rpc.Method{echo, unknown} {
			r := &receiver{done: make(chan struct{})}
			outbox, err := one.Start(rpc.Until{}, "2", m, nil, r)
			if err != nil {
				t.Fatal(err)
			}
			outbox.Flush()
			<-r.done
			if !errors.Is(r.err, rpc.ErrUnreachable) {
				t.Errorf("method %d: %v", m, r.err)
			}
		}
	})
}

// The peer may have acted, so ErrUnreachable would make the caller repeat an append.
func TestAStartedCallLosesItsConnection(t *testing.T) {
	for name, lose := range map[string]func(pipes *transporttest.Network, one, two *transporttest.Node){
		"silence":           func(pipes *transporttest.Network, _, _ *transporttest.Node) { pipes.Freeze() },
		"the caller closes": func(_ *transporttest.Network, one, _ *transporttest.Node) { one.Close() },
		"the peer closes":   func(_ *transporttest.Network, _, two *transporttest.Node) { two.Close() },
	} {
		synctest.Test(t, func(t *testing.T) {
			pipes, one, two := pair(t)
			lazy(two, 0)
			two.HandleAsync(echo, func(string, []byte, *transport.Reply) bool { return true })
			r := startEcho(t, one, rpc.Until{}, nil)
			synctest.Wait()
			lose(pipes, one, two)
			<-r.done
			if !errors.Is(r.err, transport.ErrLost) || errors.Is(r.err, rpc.ErrUnreachable) {
				t.Errorf("%s: %v", name, r.err)
			}
			wantNotStarted(t, one, "2", nil)
		})
	}
}
