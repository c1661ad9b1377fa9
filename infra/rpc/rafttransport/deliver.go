package rafttransport

import "errors"

var (
	errNotStored = errors.New("the follower could not store the entries")
	errRejected  = errors.New("the follower has another log or a later term")
)

// deliver passes completed futures to Raft, in order. It runs on the connection's reader and must
// not block, so it starts deliverSlowly if the channel is full. mu is held.
func (p *pipeline) deliver() {
	if p.behind {
		return
	}
	for f := p.next(); f != nil; f = p.next() {
		select {
		case p.out <- f:
			p.pop()
		default:
			p.behind = true
			go p.deliverSlowly()
			return
		}
	}
}

func (p *pipeline) deliverSlowly() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for f := p.next(); f != nil; f = p.next() {
		p.mu.Unlock()
		select {
		case p.out <- f:
			p.mu.Lock()
			p.pop()
		case <-p.ended:
			p.mu.Lock()
		}
	}
	p.behind = false
}

// next returns the first future if it is answered and Raft has asked for it, and otherwise nil. If
// that request has failed, next ends the pipeline instead.
func (p *pipeline) next() *future {
	if p.err != nil || len(p.queue) == 0 || !p.queue[0].ready || p.queue[0] == p.ahead {
		return nil
	}
	switch f := p.queue[0]; {
	case f.err != nil:
		p.endLocked(f.err)
	case !f.resp.Success && !f.resp.NoRetryBackoff && f.resp.Term <= f.args.Term && f.resp.LastLog < last(f.args).index:
		p.endLocked(errNotStored)
	default:
		p.rejected = !f.resp.Success // before Raft can see it
		return f
	}
	return nil
}

// pop removes the first future, which Raft has got.
func (p *pipeline) pop() {
	f := p.queue[0]
	p.queue[0] = nil
	p.queue = p.queue[1:]
	<-p.slots
	if p.rejected {
		p.endLocked(errRejected)
	} else if len(f.args.Entries) > 0 {
		p.delivered = last(f.args)
	}
}
