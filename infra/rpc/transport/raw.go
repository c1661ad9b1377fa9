package transport

import (
	"context"

	"ursula/infra/rpc/transport/wire"
)

// HandleRaw sets the handler of all requests on connections of ClassLog. It runs on the
// goroutine that reads the connection, so it must not block. It answers by Conn.Answer or
// later by Conn.Send, and its error ends the connection.
func (t *Transport) HandleRaw(h func(*Conn, Message) error) { t.raw.Store(&h) }

func (t *Transport) receiveRaw(c *Conn, m Message) error {
	if h := t.raw.Load(); h != nil {
		return (*h)(c, m)
	}
	return c.Refuse(m.Header, wire.Failed, "unknown request")
}

// Conn returns the connection of ClassLog to a peer. It waits for an attempt to dial that is
// under way, and not for the next one.
func (t *Transport) Conn(peer string) (*Conn, error) {
	p, err := t.peer(peer)
	if err != nil {
		return nil, err
	}
	return p.log.get(context.Background(), nil) // an attempt to dial has a time limit
}

// AwaitConn is Conn that waits for as many attempts as it takes, until over is closed or the
// peer is removed or gets another address.
func (t *Transport) AwaitConn(peer string, over <-chan struct{}) (*Conn, error) {
	p, err := t.peer(peer)
	if err != nil {
		return nil, err
	}
	for {
		changed := t.Changed()
		if c, up, _, _ := p.log.look(); up {
			return c, nil
		}
		select {
		case <-changed:
		case <-over:
			return nil, unreachable(errOver)
		case <-p.ctx.Done():
			return nil, unreachable(context.Cause(p.ctx))
		}
	}
}

// Connected reports whether Conn has a connection to a peer now.
func (t *Transport) Connected(peer string) bool {
	p, err := t.peer(peer)
	if err != nil {
		return false
	}
	_, up, _, _ := p.log.look()
	return up
}
