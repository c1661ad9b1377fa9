package lean

// Limits on the requests that are in progress at the same time. Further ones wait in their connection's input.
const (
	maxPipeline  = 128  // for each connection
	maxPipelined = 4096 // for each loop, not counting the first of each connection
)

// pipeline holds the requests of a connection that its loop's handler has prepared, in order.
//
// They all have the same path and arrived in one round. A request for another path waits until they are answered,
// because only appends to one stream are certain to share a log, and so to take effect in order.
type pipeline struct {
	exchanges []*exchange
	answered  int // how many of them
}

func (p *pipeline) isEmpty() bool { return len(p.exchanges) == 0 }

// prepare offers c.first to the handler, and then the requests that follow it. It returns false if c.first is declined.
func (p *pipeline) prepare(c *conn) bool {
	if !c.first.prepare(false) {
		return false
	}
	p.exchanges = append(p.exchanges, &c.first)
	for l := c.loop; len(c.input.bytes()) > 0 && len(p.exchanges) < maxPipeline && l.pipelined < maxPipelined; l.pipelined++ {
		x, ok := l.exchanges.Get().(*exchange)
		if !ok {
			x = new(exchange)
		}
		x.conn, x.request.template = c, c.first.request.template
		if x.parse(c.input.bytes()) != nil || !x.isPost() || x.size() > len(c.input.bytes()) ||
			x.request.target.path != c.first.request.target.path || !x.prepare(true) {
			l.exchanges.Put(x)
			break
		}
		p.exchanges = append(p.exchanges, x)
	}
	return true
}

// respond adds responses to the output, up to the first request that has not completed. It reports whether it added any.
func (p *pipeline) respond(c *conn) (progress bool) {
	for ; p.answered < len(p.exchanges) && p.exchanges[p.answered].completed; p.answered++ {
		x := p.exchanges[p.answered]
		if !x.respond(p.answered == len(p.exchanges)-1) {
			c.closing = true
		}
		if progress = true; x != &c.first {
			c.loop.pipelined--
			c.loop.exchanges.Put(x)
		}
	}
	if p.answered == len(p.exchanges) {
		clear(p.exchanges)
		p.exchanges, p.answered = p.exchanges[:0], 0
	}
	return progress
}
