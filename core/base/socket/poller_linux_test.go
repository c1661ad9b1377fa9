package socket

import (
	"net"
	"slices"
	"testing"
)

func newPoller(t *testing.T) *Poller {
	t.Helper()
	p, err := NewPoller()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

// addWithInput adds a socket to which a byte has already been sent.
func addWithInput(t *testing.T, p *Poller, key uint32) (here, there *net.TCPConn) {
	t.Helper()
	here, there = Connected(t)
	_, _ = there.Write([]byte{1})
	if err := p.Add(raw(t, here), key); err != nil {
		t.Fatal(err)
	}
	return here, there
}

func wantEvents(t *testing.T, got []Event, want ...Event) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("events %v, want %v", got, want)
	}
}

func TestPollerReportsNewInputOnce(t *testing.T) {
	const key = 1<<32 - 1
	p := newPoller(t)
	_, there := addWithInput(t, p, key)
	wantEvents(t, p.Wait(), Event{Key: key})
	wantEvents(t, p.Poll())
	go there.Write([]byte{2})
	wantEvents(t, p.Wait(), Event{Key: key})
	_ = there.CloseWrite()
	wantEvents(t, p.Wait(), Event{Key: key, More: true})
}

func TestPollerForgetsRemovedAndClosedSockets(t *testing.T) {
	p := newPoller(t)
	removed, _ := addWithInput(t, p, 1)
	closed, _ := addWithInput(t, p, 2)
	p.Remove(raw(t, removed))
	_ = closed.Close()
	wantEvents(t, p.Poll())
	if p.Add(raw(t, closed), 3) == nil {
		t.Error("a closed socket was added")
	}
	if err := p.Add(raw(t, removed), 4); err != nil {
		t.Fatal(err)
	}
	wantEvents(t, p.Wait(), Event{Key: 4})
}

func TestPollerLosesNoWakeUpAndNoEvent(t *testing.T) {
	p := newPoller(t)
	for range 1000 {
		go p.Wake()
		wantEvents(t, p.Wait())
	}
	const sockets = 300 // more than one Poll returns
	for key := range uint32(sockets) {
		addWithInput(t, p, key)
	}
	p.Wake()
	for seen := map[uint32]bool{}; len(seen) < sockets; {
		for _, e := range p.Wait() {
			seen[e.Key] = true
		}
	}
}
