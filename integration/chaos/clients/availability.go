package clients

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"ursula/integration/lib/wire"
)

// call sends a request with a timeout. A cluster that has been healthy for some time must answer
// it.
func (p *baseClient) call(ctx context.Context, node int, what string, send request) (wire.Reply, error) {
	notes := p.world.notes
	limit, settled, began := timeout, notes.settled(), time.Now()
	if settled {
		limit = max(limit, p.world.slowest)
	}
	limited, renew, cancel := p.world.withTimeout(ctx, limit)
	defer cancel()
	var sent exchange
	reply, err := send(wire.Observe(limited, func(r *http.Request) {
		renew()
		sent.add(r)
	}), p.world.nodes[node-1])
	if sent.requests == 1 {
		p.world.tips.observe(p.id, sent.last, reply)
	}
	excused := p.heavy && pushedBack(reply) ||
		outOfMemory(reply) && notes.hinderedSince(LateFlushes, began) || sent.needsLeadersStore && notes.hinderedSince(SlowReads, began)
	failed := reply.Unsure() || errors.Is(err, context.DeadlineExceeded)
	if failed && !excused && ctx.Err() == nil && settled && notes.settled() {
		notes.violation("unavailable: %s at node %d, without a fault for %v: %v, %v; after %v, in %v",
			what, node, recovery, reply, err, time.Since(began), &sent)
	}
	return reply, err
}

// pushedBack reports whether a write was refused because of the limits on queued commands and
// unflushed bytes.
func pushedBack(reply wire.Reply) bool {
	return bytes.Contains(reply.Body, []byte("too many commands wait")) || outOfMemory(reply)
}

func outOfMemory(reply wire.Reply) bool { return bytes.Contains(reply.Body, []byte("hot byte budget")) }

// exchange describes the HTTP requests of one call, which are sent one after the other.
type exchange struct {
	requests          int
	last              *http.Request
	needsLeadersStore bool // true for at least one of the requests
}

func (e *exchange) add(r *http.Request) {
	e.requests++
	e.last, e.needsLeadersStore = r, e.needsLeadersStore || needsLeadersStore(r)
}

// String describes the last request.
func (e *exchange) String() string {
	if e.last == nil {
		return "no HTTP request"
	}
	return fmt.Sprintf("%s %s with %d bytes and %v", e.last.Method, e.last.URL.RequestURI(), e.last.ContentLength, e.last.Header)
}

// needsLeadersStore reports whether a group's leader may have to read cold objects for a request
// that another server has received. docs/internals/store-health.md lists these requests.
func needsLeadersStore(r *http.Request) bool {
	has := func(part string) bool { return strings.Contains(r.URL.Path, part) }
	switch query := r.URL.Query(); r.Method {
	case http.MethodPut:
		return r.Header.Get("Stream-Forked-From") != "" || has("/__ds/retention/") || has("/__ds/snapshot/")
	case http.MethodGet:
		return query.Has("record") || query.Has("tail_records") || has(editorsPrefix) && query.Has("max_bytes")
	}
	return false
}

// Hindrance is a way in which the faulty object store of a leader affects the clients of a cluster
// that is healthy otherwise.
type Hindrance int

const (
	// SlowReads excuses the requests for which the leader may have to read cold objects.
	SlowReads Hindrance = iota
	// LateFlushes excuses refusals for lack of memory.
	LateFlushes
	hindrances
)

// Hindered records that h applies from now until the given time.
func (c *Workload) Hindered(h Hindrance, until time.Time) {
	n := c.world.notes
	n.mu.Lock()
	defer n.mu.Unlock()
	if until.After(n.hindered[h]) {
		n.hindered[h] = until
	}
}

// hinderedSince reports whether h has applied at any time since t.
func (n *historyLog) hinderedSince(h Hindrance, t time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.hindered[h].After(t)
}
