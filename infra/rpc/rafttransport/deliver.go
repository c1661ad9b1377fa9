package rafttransport

// deliver hands the answers that are ready to Raft, in order. It does not wait, because it runs
// on the goroutine that reads the connection: if Raft is behind, another goroutine goes on. mu
// is held.
func (p *pipeline) deliver() {
	for !p.behind && p.ready() {
		select {
		case p.out <- p.queue[0]:
			p.pop()
		default:
			p.behind = true
			go p.deliverSlowly()
		}
	}
}

func (p *pipeline) deliverSlowly() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.ready() {
		next := p.queue[0]
		p.mu.Unlock()
		select {
		case p.out <- next:
		case <-p.ended:
		}
		p.mu.Lock()
		p.pop()
	}
	p.behind = false
}

// ready reports whether the next future is answered, and Raft has asked for it.
func (p *pipeline) ready() bool {
	return p.err == nil && len(p.queue) > 0 && p.queue[0].ready && p.queue[0] != p.ahead
}

func (p *pipeline) pop() {
	p.queue[0] = nil
	p.queue = p.queue[1:]
	<-p.slots
}
