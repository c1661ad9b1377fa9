package transport_test

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"

	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/transporttest"
)

func TestAStreamReachesItsService(t *testing.T) {
	one, two := tcpPair(t)
	l := two.Service("copy")
	accepted := make(chan net.Conn, 1)
	go func() {
		if c, err := l.Accept(); err == nil {
			accepted <- c
			_, _ = io.Copy(c, c)
			_ = c.Close()
		}
	}()
	s, err := one.Open(t.Context(), "2", "copy")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = s.Write(make([]byte, 1<<20)) }()
	if n, err := io.CopyN(io.Discard, s, 1<<20); err != nil {
		t.Errorf("%d bytes, %v", n, err)
	}
	_ = s.Close()
	if here, there := s.RemoteAddr().String(), transporttest.Within(t, accepted).RemoteAddr().String(); here != "2" || there != "1" {
		t.Errorf("between %q and %q", here, there)
	}
}

func TestAServiceThatIsNotThere(t *testing.T) {
	one, two := tcpPair(t)
	if _, err := one.Open(t.Context(), "2", "copy"); !errors.Is(err, transport.ErrRefused) || !errors.Is(err, transport.ErrUnreachable) {
		t.Errorf("never: %v", err)
	}
	l := two.Service("copy")
	for range 64 {
		if _, err := one.Open(t.Context(), "2", "copy"); err != nil {
			t.Fatal(err)
		}
	}
	awaitBusy(t, one)
	if _, err := two.Service("copy").Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("a second listener: %v", err)
	}
	_ = l.Close()
	if _, err := one.Open(t.Context(), "2", "copy"); !errors.Is(err, transport.ErrRefused) {
		t.Errorf("no longer: %v", err)
	}
	_ = two.Close()
	if _, err := two.Service("copy").Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("closed: %v", err)
	}
}

// awaitBusy opens streams that nobody accepts until one is refused: the last of
// them may still be on its way into the queue.
func awaitBusy(t *testing.T, one *transporttest.Node) {
	for {
		if _, err := one.Open(t.Context(), "2", "copy"); errors.Is(err, transport.ErrBusy) {
			return
		}
	}
}

func TestOpenEndsWithItsContext(t *testing.T) {
	one, _ := tcpPair(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := one.Open(ctx, "2", "x"); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
