package transport

import (
	"context"
	"sync"
)

// peer is a node at one address, to which this node sends requests.
type peer struct {
	t       *Transport
	id      string
	address string
	log     *link[*Conn]
	call    *link[*Conn]
	bulk    *link[*session]
	calls   callCounts

	ctx    context.Context
	cancel context.CancelFunc
	done   sync.WaitGroup
}

func (t *Transport) newPeer(id, address string) *peer {
	p := &peer{t: t, id: id, address: address}
	p.ctx, p.cancel = context.WithCancel(t.ctx)
	p.log = newLink(t, p.dialConn(ClassLog))
	p.call = newLink(t, p.dialConn(ClassCall))
	p.bulk = newLink(t, p.dialSession)
	return p
}

func (p *peer) start() {
	if !IsEdge(p.t.options.Identity().Node) {
		p.done.Go(func() { p.log.run(p.ctx, p.reporter(ClassLog)) })
	}
	p.done.Go(func() { p.call.run(p.ctx, p.reporter(ClassCall)) })
	p.done.Go(func() { p.bulk.run(p.ctx, p.reporter(ClassBulk)) })
}

// close ends all connections and waits for their goroutines.
func (p *peer) close() {
	p.cancel()
	p.log.close()
	p.call.close()
	p.bulk.close()
	p.done.Wait()
}

func (p *peer) redial() {
	p.log.redial()
	p.call.redial()
	p.bulk.redial()
}

func (p *peer) dialConn(class Class) func(context.Context, *traffic) (*Conn, error) {
	return func(ctx context.Context, count *traffic) (*Conn, error) {
		o, err := p.t.open(ctx, p.address, p.id, class, count)
		if err != nil {
			return nil, err
		}
		return newConn(o, p.t.tick()), nil
	}
}

func (p *peer) dialSession(ctx context.Context, count *traffic) (*session, error) {
	o, err := p.t.open(ctx, p.address, p.id, ClassBulk, count)
	if err != nil {
		return nil, err
	}
	return p.t.newSession(o), nil
}

// reporter logs why there is no connection, once for each reason in a row.
func (p *peer) reporter(class Class) func(error) {
	var last string
	return func(err error) {
		if text := err.Error(); text != last {
			last = text
			p.t.options.Logger.Warn("no connection to a peer", "node", p.id, "address", p.address, "class", class, "error", err)
		}
	}
}
