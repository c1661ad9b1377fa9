package transport_test

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"ursula/core/base/rpc"

	"ursula/infra/rpc/transport/transporttest"
)

// streamPair returns both ends of a stream, and the node of the accepting end.
func streamPair(t *testing.T, service rpc.Service) (opened, accepted net.Conn, server *transporttest.Node) {
	t.Helper()
	one, two := tcpPair(t)
	l := two.Service(service)
	opened, err := one.Open(t.Context(), "2", service)
	if err != nil {
		t.Fatal(err)
	}
	if accepted, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return opened, accepted, two
}

// blockedCalls starts a Read and a Write on a stream whose peer stops after one byte in each
// direction.
func blockedCalls(t *testing.T, s, peer net.Conn) (read, write <-chan error) {
	t.Helper()
	reads, writes := make(chan error, 1), make(chan error, 1)
	go func() {
		_, err := io.ReadFull(s, make([]byte, 2))
		reads <- err
	}()
	go func() {
		_, err := s.Write(make([]byte, 4<<20)) // more than the stream's window
		writes <- err
	}()
	if _, err := peer.Write([]byte{1}); err != nil {
		t.Fatal(err)
	}
	if _, err := peer.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	return reads, writes
}

// net/http, the NATS proxy and the receiver of snapshots all close a stream to interrupt calls on
// it.
func TestCloseInterruptsReadAndWrite(t *testing.T) {
	for _, side := range []string{"opened", "accepted"} {
		t.Run(side, func(t *testing.T) {
			s, peer, _ := streamPair(t, "x")
			if side == "accepted" {
				s, peer = peer, s
			}
			read, write := blockedCalls(t, s, peer)
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			_ = s.SetDeadline(time.Time{}) // must not undo the Close
			_ = s.SetReadDeadline(time.Now().Add(time.Hour))
			if err := transporttest.Within(t, read); !errors.Is(err, net.ErrClosed) {
				t.Errorf("Read: %v", err)
			}
			if err := transporttest.Within(t, write); !errors.Is(err, net.ErrClosed) {
				t.Errorf("Write: %v", err)
			}
			if _, err := peer.Write([]byte("late")); err != nil {
				t.Fatal(err)
			}
			if n, err := s.Read(make([]byte, 4)); n != 0 || !errors.Is(err, net.ErrClosed) {
				t.Errorf("Read after Close: %d bytes, %v", n, err)
			}
		})
	}
}

// Open and net/http set a deadline in the past to interrupt calls that are blocked already.
func TestDeadlineInterruptsReadAndWrite(t *testing.T) {
	s, peer, _ := streamPair(t, "x")
	read, write := blockedCalls(t, s, peer)
	if err := s.SetDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	for _, call := range []<-chan error{read, write} {
		err := transporttest.Within(t, call)
		if timeout, ok := err.(net.Error); !ok || !timeout.Timeout() || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
	}
}

// Servers write their answer and close at once.
func TestCloseDeliversWhatWasWritten(t *testing.T) {
	s, peer, _ := streamPair(t, "x")
	_, err := io.WriteString(peer, "answer")
	if err = errors.Join(err, peer.Close()); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(s); string(got) != "answer" || err != nil {
		t.Errorf("read %q, %v", got, err)
	}
}

// A reader cannot tell a lost connection from a closed stream, so every service marks the end of
// its messages itself.
func TestLostConnectionInterruptsReadAndWrite(t *testing.T) {
	s, peer, server := streamPair(t, "x")
	read, write := blockedCalls(t, s, peer)
	_ = server.Close()
	if err := transporttest.Within(t, read); !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
		t.Errorf("Read: %v", err)
	}
	if err := transporttest.Within(t, write); err == nil {
		t.Error("Write succeeded")
	}
}

func TestLongestServiceName(t *testing.T) {
	_, accepted, _ := streamPair(t, rpc.Service(strings.Repeat("x", 255)))
	if got := accepted.RemoteAddr().String(); got != "1" {
		t.Errorf("accepted a stream from %q", got)
	}
}
