package wire

import (
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
)

// TestOnlyWhatWasNeverSentIsNotSent wants a read to count as sent that a server took before
// it died: net/http sends the read again then, and that attempt fails to connect.
func TestOnlyWhatWasNeverSentIsNotSent(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var taken atomic.Int32
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if taken.Add(1) == 1 {
			return
		}
		l.Close()
		panic(http.ErrAbortHandler) // the connection breaks
	})}
	go server.Serve(l)
	defer server.Close()
	c := New("http://" + l.Addr().String())
	// The transport sends again on used connections only.
	if _, err := c.Read(t.Context(), "a", "-1"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(t.Context(), "a", "-1"); err == nil || errors.Is(err, ErrNotSent) {
		t.Errorf("a read that the server took failed with %v", err)
	}
	if taken.Load() != 2 {
		t.Errorf("the server took %d requests, want 2", taken.Load())
	}
	c.CloseIdleConnections()
	if _, err := c.Read(t.Context(), "a", "-1"); !errors.Is(err, ErrNotSent) {
		t.Errorf("a read from nobody failed with %v, want %v", err, ErrNotSent)
	}
}
