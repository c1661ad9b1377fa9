package clients

import (
	"context"
	"fmt"
	"net/http"
	"sync"

	"ursula/integration/lib/wire"
)

// rivals are instances of one producer that fence each other. Instance n has epoch n, and sends one
// append, once: a line with label n. An append that a server resends after a lost answer therefore
// often meets a later epoch.
type rivals struct {
	script
	sent ledger
}

const (
	rivalsStream = "rivals/0"
	// rivalsInRace is how many instances overlap.
	rivalsInRace = 3
)

func newRivals(p baseClient) *rivals {
	r := &rivals{baseClient: p}
	r.plan, r.finish = r.race, func() { r.verify(rivalsStream, &r.sent) }
	r.then(http.MethodPut, rivalsStream, nil, r.expect("", http.StatusCreated, http.StatusOK))
	return r
}

func (r *rivals) race(ctx context.Context) {
	first := len(r.sent)
	r.sent = append(r.sent, make(ledger, rivalsInRace)...)
	var all sync.WaitGroup
	for epoch := first; epoch < len(r.sent); epoch++ {
		instance := r.clone()
		all.Go(func() { r.sent[epoch] = instance.appendInEpoch(ctx, epoch) })
		r.pause(ctx, 2*think)
	}
	all.Wait()
	if r.chance(20) {
		r.finish()
	}
}

func (p *baseClient) appendInEpoch(ctx context.Context, epoch int) (ack acknowledgement) {
	node, what := p.anyNode(), fmt.Sprint("append in epoch ", epoch)
	reply, err := p.call(ctx, node, what, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Append(ctx, rivalsStream, line(rivalsStream, epoch), wire.Producer("rival", epoch, 0)...)
	})
	switch {
	case !definite(reply, err):
	case reply.Status == http.StatusOK:
		p.world.notes.count(kindNewEpoch)
		ack.received, ack.offset = true, reply.Next()
	case reply.Status == http.StatusNoContent: // a server has resent it
		ack.received = true
	case reply.Status == http.StatusForbidden:
		ack.refused = true
	default:
		p.world.notes.violation("%s at node %d: %v: got %v", what, node, errAnswer, reply)
	}
	return ack
}
