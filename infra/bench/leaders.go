package bench

import (
	"context"
	"fmt"
	"sync"
)

// ToLeaders is the target for a cluster whose followers answer writes with 307. Append, Fanout,
// Idle, Reopen and Tokens then learn a stream's leader when they create the stream, and send all
// its requests there. A redirect during a measurement remains an error.
func (t Target) ToLeaders() Target {
	t.leaders = new(sync.Map)
	return t
}

// leader returns the index of a stream's leader, if that has been learned.
func (t Target) leader(path string) (node int, known bool) {
	if t.leaders == nil {
		return 0, false
	}
	value, _ := t.leaders.Load(path)
	node, known = value.(int)
	return node, known
}

// serving is the target with only the nodes that get a stream's requests.
func (t Target) serving(path string) Target {
	if node, known := t.leader(path); known {
		return t.only(node)
	}
	return t
}

// manage creates or deletes a stream through c, or with ToLeaders at the first node that does not
// redirect. It ignores Location, so no request leaves the target's nodes.
func (t Target) manage(ctx context.Context, c *conn, method, path string, body []byte, fields ...field) error {
	if t.leaders == nil {
		return expect(c, request(method, c.host, path, body, fields...))
	}
	first, _ := t.leader(path)
	for i := range t.nodes {
		node := (first + i) % len(t.nodes)
		candidate, err := t.dial(ctx, node)
		if err != nil {
			return err
		}
		h, err := candidate.exchange(request(method, candidate.host, path, body, fields...))
		candidate.close()
		switch {
		case err != nil:
			return err
		case h.status/100 == 2:
			t.leaders.Store(path, node)
			return nil
		case h.status != 307:
			return fmt.Errorf("%s %s was answered %d", method, path, h.status)
		}
	}
	return fmt.Errorf("every node redirects %s %s", method, path)
}
