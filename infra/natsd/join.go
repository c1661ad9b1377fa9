package natsd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// serve accepts the streams of peers until the listener is closed.
func (x *proxy) serve(l net.Listener) {
	unidentified := make(chan struct{}, maxUnidentified)
	for {
		remote, err := l.Accept()
		if err != nil {
			return
		}
		unidentified <- struct{}{}
		x.work.Go(func() {
			defer remote.Close()
			p, err := x.identify(remote)
			<-unidentified
			if err == nil {
				err = x.dialServer(p, remote)
			}
			if err != nil {
				x.log.Debug("no route", "error", err)
			}
		})
	}
}

var errNotExpected = errors.New("not a peer that opens routes to this node")

// identify reads which peer has opened a stream.
func (x *proxy) identify(remote net.Conn) (*peer, error) {
	defer context.AfterFunc(x.ctx, func() { remote.Close() })()
	remote.SetDeadline(time.Now().Add(openTimeout))
	id, err := readPreamble(remote)
	if err != nil {
		return nil, err
	}
	p := x.peer(id)
	if p == nil || x.self > id {
		return nil, fmt.Errorf("%w: %q", errNotExpected, id)
	}
	return p, nil
}

// dialServer joins a peer's stream to the server's route port.
func (x *proxy) dialServer(p *peer, remote net.Conn) error {
	if x.relay != nil {
		local := x.relay.Route()
		defer local.Close()
		return x.join(p, remote, local)
	}
	var dialer net.Dialer
	ctx, cancel := context.WithTimeout(x.ctx, openTimeout)
	defer cancel()
	local, err := dialer.DialContext(ctx, "tcp", x.routePort)
	if err != nil {
		return err
	}
	defer local.Close()
	defer x.allowed.add(local)()
	return x.join(p, remote, local)
}

var errTooMany = errors.New("too many routes of one peer, or the peer was removed")

// join carries bytes both ways until either end closes. If the peer never sent a byte, no
// event can be lost with the route.
func (x *proxy) join(p *peer, remote, local net.Conn) error {
	if !x.admit(p, remote) {
		return errTooMany
	}
	remote.SetDeadline(time.Time{})
	var back sync.WaitGroup
	back.Go(func() { carry(remote, local) })
	received := carry(local, remote)
	back.Wait()
	x.leave(p, remote)
	if received > 0 && x.ctx.Err() == nil {
		x.ended()
	}
	return nil
}

// carry copies until one end closes, closes both, and returns the number of bytes.
func carry(to, from net.Conn) int64 {
	n, _ := io.Copy(to, from) // why it ended makes no difference
	to.Close()
	from.Close()
	return n
}

func (x *proxy) admit(p *peer, remote net.Conn) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if p.removed || len(p.routes) >= maxRoutes {
		return false
	}
	p.routes[remote] = struct{}{}
	return true
}

func (x *proxy) leave(p *peer, remote net.Conn) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(p.routes, remote)
}
