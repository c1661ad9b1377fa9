package conns_test

import (
	"io"
	"net"
	"testing"
	"time"

	"ursula/core/httpapi/conns"
)

// A connection between two requests outlives a younger one that never had any.
func TestUsedConnectionsGiveWayLast(t *testing.T) {
	l, accepted := serve(t, 2)
	dial(t, l)
	used := <-accepted
	used.MarkActive()
	used.MarkIdle(time.Now())
	silent := dial(t, l)
	<-accepted
	dial(t, l)
	if _, err := io.ReadAll(silent); err != nil {
		t.Errorf("the connection without a request ends with %v", err)
	}
	if !used.MarkActive() {
		t.Error("the used connection was closed")
	}
}

// A client that is between two requests keeps its connection, and another is refused.
func TestConnectionsAtWorkAreKept(t *testing.T) {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l, accepted := accept(t, conns.New(tcp, conns.Options{Max: always(1), KeepUsed: 10 * time.Second, Refusal: []byte(refusal)}))
	dial(t, l)
	used := <-accepted
	used.MarkActive()
	used.MarkIdle(time.Now())
	if got, err := io.ReadAll(dial(t, l)); err != nil || string(got) != refusal {
		t.Errorf("%q, %v", got, err)
	}
	used.MarkActive()
	used.MarkIdle(time.Now().Add(-time.Hour))
	dial(t, l)
	<-accepted
}

// A request that has arrived counts before the server has read it.
func TestUnreadRequestsKeepConnections(t *testing.T) {
	l, accepted := serve(t, 1)
	client := dial(t, l)
	waiting := <-accepted
	if _, err := io.WriteString(client, "GET / HTTP/1.1\r\n"); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(dial(t, l)); err != nil {
		t.Errorf("the refused connection ends with %v", err)
	}
	if !waiting.MarkActive() {
		t.Error("the connection with a request was closed")
	}
}
