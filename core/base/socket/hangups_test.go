//go:build linux

package socket

import (
	"net"
	"sync"
	"syscall"
	"testing"
)

func raw(t *testing.T, c *net.TCPConn) syscall.RawConn {
	t.Helper()
	r, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func watch(t *testing.T, h *Hangups, c *net.TCPConn, tell func()) *Hangup {
	t.Helper()
	w, err := h.Watch(raw(t, c), tell)
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// TestHangupsAreTold hangs up in all ways, also behind bytes that nobody has read.
func TestHangupsAreTold(t *testing.T) {
	var h Hangups
	for range 3 { // the goroutine ends each time and starts again
		var told sync.WaitGroup
		var all []*Hangup
		for _, hangUp := range []func(*net.TCPConn) error{
			(*net.TCPConn).Close, (*net.TCPConn).CloseWrite,
			func(c *net.TCPConn) error { return c.SetLinger(0) },
			func(c *net.TCPConn) error { _, err := c.Write(make([]byte, 1000)); return err },
		} {
			here, there := Connected(t)
			told.Add(1)
			all = append(all, watch(t, &h, here, told.Done))
			if err := hangUp(there); err != nil {
				t.Fatal(err)
			}
			there.Close()
		}
		told.Wait()
		for _, w := range all {
			w.Forget()
		}
		if h.epoll != nil || len(h.watched) > 0 {
			t.Error("it watches nothing and goes on")
		}
	}
}

// TestForgottenConnectionsAreNotTold closes here, and has another connection take the descriptor.
func TestForgottenConnectionsAreNotTold(t *testing.T) {
	var h Hangups
	kept, other := Connected(t)
	told := make(chan struct{})
	watch(t, &h, kept, func() { close(told) })
	for range 10 {
		here, there := Connected(t)
		w := watch(t, &h, here, func() { t.Error("told of a connection that was forgotten") })
		w.Forget()
		w.Forget()
		here.Close()
		there.Close()
	}
	other.Close()
	<-told
}

func TestClosedConnectionsCannotBeWatched(t *testing.T) {
	var h Hangups
	here, _ := Connected(t)
	closed := raw(t, here)
	here.Close()
	if _, err := h.Watch(closed, func() {}); err == nil || h.epoll != nil {
		t.Errorf("watching: %v", err)
	}
}
