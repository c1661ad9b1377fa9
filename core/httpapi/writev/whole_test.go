package writev_test

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"ursula/core/httpapi/writev"
	"ursula/integration/lib/certificate"
)

// waiting tells when a write waits for the client.
type waiting struct {
	*net.TCPConn
	begun chan struct{}
}

func (w waiting) SetWriteDeadline(t time.Time) error {
	select {
	case w.begun <- struct{}{}:
	default:
	}
	return w.TCPConn.SetWriteDeadline(t)
}

func connected(t *testing.T) (client net.Conn, server waiting) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if client, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close(); accepted.Close() })
	return client, waiting{accepted.(*net.TCPConn), make(chan struct{}, 1)}
}

// much is more than sockets hold.
var much = make([]byte, 32<<20)

// A connection that ends while a part is written is reset, as it is when the process
// dies: the kernel closes it as Close does.
func TestAPartIsNeverTheWhole(t *testing.T) {
	client, server := connected(t)
	written := make(chan error, 1)
	go func() { written <- writev.New(server).WriteWhole(much) }()
	<-server.begun
	server.Close()
	if n, err := io.Copy(io.Discard, client); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("after %d bytes of %d the client sees %v", n, len(much), err)
	}
	if err := <-written; err == nil {
		t.Error("all was written to a closed connection")
	}
}

// watched notes whether the client had bytes already when the end of the connection became a reset.
type watched struct {
	*net.TCPConn
	client *net.TCPConn
	late   bool
}

func (w *watched) SetLinger(seconds int) error {
	if seconds == 0 {
		raw, _ := w.client.SyscallConn()
		_ = raw.Control(func(fd uintptr) {
			n, _, _ := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
			w.late = w.late || n > 0
		})
	}
	return w.TCPConn.SetLinger(seconds)
}

// The process may be killed while the system takes the first bytes.
func TestALargePartIsAnnounced(t *testing.T) {
	client, server := connected(t)
	w := &watched{TCPConn: server.TCPConn, client: client.(*net.TCPConn)}
	if err := writev.New(w).WriteWhole(much[:writev.Large]); err != nil || w.late {
		t.Errorf("%v; bytes were sent first: %v", err, w.late)
	}
}

// TLS tells the client whether a response has ended.
func TestAPartOverTLSIsNeverTheWhole(t *testing.T) {
	for _, whole := range []bool{false, true} {
		client, server := connected(t)
		path, trust := certificate.Write(t, t.TempDir())
		pair, err := tls.LoadX509KeyPair(path, path)
		if err != nil {
			t.Fatal(err)
		}
		trust.ServerName = "localhost"
		go func() {
			c := writev.New(tls.Server(server.TCPConn, &tls.Config{Certificates: []tls.Certificate{pair}}))
			if err := c.WritePartial([]byte("begin")); err != nil {
				t.Error(err)
			}
			if whole {
				_ = c.WriteWhole([]byte("end")) // the client sees an error
			}
			c.Close()
		}()
		got, err := io.ReadAll(tls.Client(client, trust))
		if whole && (err != nil || string(got) != "beginend") || !whole && err == nil {
			t.Errorf("whole %v: %q, %v", whole, got, err)
		}
	}
}

func TestAWholeEndsCleanly(t *testing.T) {
	client, server := connected(t)
	written := make(chan error, 1)
	go func() {
		err := writev.New(server).WriteWhole(much)
		server.Close()
		written <- err
	}()
	if n, err := io.Copy(io.Discard, client); err != nil || n != int64(len(much)) {
		t.Errorf("%d bytes, %v", n, err)
	}
	if err := <-written; err != nil {
		t.Error(err)
	}
}
