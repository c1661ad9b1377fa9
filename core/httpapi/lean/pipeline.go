package lean

// Limits on the requests that are in progress at the same time. Further ones wait in their
// connection's input.
const (
	maxPipeline  = 128  // limit per connection
	maxPipelined = 4096 // limit per loop, not counting each connection's first request
)

// pipeline holds the requests of a connection that its loop's handler has prepared, in order.
//
// They all have the same path and were prepared in one loop iteration. A request for another path
// waits until they are answered, because only appends to one stream are certain to share a log, and
// so to take effect in order.
type pipeline struct {
	exchanges []*exchange
	answered  int // number of exchanges whose responses are written
}

func (p *pipeline) isEmpty() bool { return len(p.exchanges) == 0 }

// prepare offers the first request of a connection's input to the handler, and then those that
// follow it. It returns false if the first is declined.
func (p *pipeline) prepare(first *exchange) bool {
	if !first.prepare(false) {
		return false
	}
	p.exchanges = append(p.exchanges, first)
	c, l := first.conn, first.conn.loop
	for ; len(c.input.bytes()) > 0 && len(p.exchanges) < maxPipeline && l.pipelined < maxPipelined; l.pipelined++ {
		x := l.newExchange(c)
		if x.parse(c.input.bytes()) != nil || !x.isPost() || x.size() > len(c.input.bytes()) ||
			x.request.target.path != first.request.target.path || !x.prepare(true) {
			x.release()
			break
		}
		p.exchanges = append(p.exchanges, x)
	}
	return true
}

// respond adds responses to the output, up to the first request that has not completed. It reports
// whether it added any.
func (p *pipeline) respond(c *conn) (progress bool) {
	for ; p.answered < len(p.exchanges) && p.exchanges[p.answered].completed; p.answered++ {
		x := p.exchanges[p.answered]
		if !x.respond(p.answered == len(p.exchanges)-1) {
			c.closing = true
		}
		x.release()
		progress = true
	}
	if p.answered == len(p.exchanges) {
		c.loop.pipelined -= p.answered - 1
		clear(p.exchanges)
		p.exchanges, p.answered = p.exchanges[:0], 0
	}
	return progress
}
