// Package natsdtest lets the NATS servers of a cluster exchange messages without sockets.
//
// nats-server opens its routes with net.Listen and net.Dial and has no hook for either, and a
// goroutine that waits for a socket stops the clock of a synctest bubble. The relay is an
// in-process client of one server that copies every tail event and awareness packet to the relays
// of all peers. Unlike a route it does not pass subscriptions on, so a server sees interest in
// every stream.
package natsdtest

import (
	"encoding/gob"
	"net"
	"sync"

	"github.com/nats-io/nats.go"

	"ursula/infra/natsd"
)

// maxQueued is how many messages may wait for a route. One more closes the route, as a
// server closes a slow one.
const maxQueued = 1024

type message struct {
	Subject string // empty in the greeting
	Data    []byte
}

type relay struct {
	conn *nats.Conn

	mu     sync.Mutex
	routes map[net.Conn]chan message
}

// StartRelay implements natsd.StartRelay.
func StartRelay(server nats.InProcessConnProvider, token string) (natsd.Relay, error) {
	// Without echo, what came from one peer is not sent on to the others.
	conn, err := nats.Connect("", nats.InProcessServer(server), nats.Token(token), nats.NoEcho(), nats.NoReconnect())
	if err != nil {
		return nil, err
	}
	r := &relay{conn: conn, routes: make(map[net.Conn]chan message)}
	for _, subjects := range []string{"ds.tail.>", "ds.aware.>"} {
		if _, err := conn.Subscribe(subjects, r.send); err != nil {
			conn.Close()
			return nil, err
		}
	}
	return r, conn.Flush()
}

func (r *relay) send(m *nats.Msg) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for route, queue := range r.routes {
		select {
		case queue <- message{m.Subject, m.Data}:
		default:
			route.Close()
		}
	}
}

// Route implements natsd.Relay.
func (r *relay) Route() net.Conn {
	route, other := net.Pipe()
	queue := make(chan message, maxQueued)
	queue <- message{} // servers greet each other, too
	r.mu.Lock()
	defer r.mu.Unlock()
	r.routes[route] = queue
	go func() {
		out := gob.NewEncoder(route)
		for m := range queue {
			_ = out.Encode(m) // the reader below sees that the route is closed
		}
	}()
	go r.receive(route)
	return other
}

// receive publishes what a peer sends until the route is closed.
func (r *relay) receive(route net.Conn) {
	for in := gob.NewDecoder(route); ; {
		var m message
		if in.Decode(&m) != nil || m.Subject != "" && r.conn.Publish(m.Subject, m.Data) != nil {
			break
		}
	}
	route.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.routes[route])
	delete(r.routes, route)
}

// Close implements natsd.Relay.
func (r *relay) Close() { r.conn.Close() }
