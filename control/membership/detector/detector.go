// Package detector is the failure detector. It watches the connections to the other members, and
// reports which have exited or are unreachable.
//
// A live host answers ECONNREFUSED when the process has exited. A host that is down or partitioned
// does not answer. That takes longer to notice, and may be this node's own fault, so an unreachable
// member is only suspected.
//
// The package does not know what connections carry, or what follows from a failure.
package detector

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"syscall"
	"time"
)

// Peer is another member and the state of the connection to it.
type Peer struct {
	ID        string
	Address   string
	Connected bool
	Err       error // why it is not connected
}

// Links are the connections to the other members.
type Links interface {
	// Changed returns a channel that is closed when a connection next changes state, or a dial
	// fails.
	Changed() <-chan struct{}
	Peers() []Peer
	// Probe tries a new connection.
	Probe(ctx context.Context, address string) error
}

// Detector reports failures and recoveries of the other members. Its callbacks may run
// concurrently. Exited and Unreachable may block.
type Detector struct {
	Links       Links
	Reconnected func()                               // a member has become connected
	Exited      func(ctx context.Context, id string) // a member's process has exited
	Unreachable func(ctx context.Context, id string) // a member has not been connected for Timeout
	Log         *slog.Logger

	up   map[string]bool
	lost map[string]chan struct{} // by member; closed when a dial is refused
}

const (
	// Timeout is how long a member must be out of reach to be suspected.
	Timeout = 3 * time.Second
	// probeTimeout bounds the probe of a member whose connection was lost.
	probeTimeout = 500 * time.Millisecond
)

// Run watches the members until ctx ends, and then waits for its goroutines.
func (d *Detector) Run(ctx context.Context) {
	d.up, d.lost = make(map[string]bool), make(map[string]chan struct{})
	var running sync.WaitGroup
	defer running.Wait()
	for {
		changed := d.Links.Changed()
		for _, p := range d.Links.Peers() {
			if refused := d.observe(p); refused != nil {
				running.Go(func() { d.examine(ctx, p, refused) })
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// observe records a member's state. If the connection was just lost, it returns a channel that is
// closed when a later dial is refused.
func (d *Detector) observe(p Peer) (refused chan struct{}) {
	switch {
	case p.Connected && !d.up[p.ID]:
		delete(d.lost, p.ID)
		d.Reconnected()
	case !p.Connected && d.up[p.ID]:
		refused = make(chan struct{})
		d.lost[p.ID] = refused
	}
	d.up[p.ID] = p.Connected
	if lost := d.lost[p.ID]; lost != nil && isRefused(p.Err) {
		close(lost)
		delete(d.lost, p.ID)
	}
	return refused
}

func isRefused(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }

// examine determines whether a disconnected member has exited. The first probe may be too early:
// the kernel closes the sockets of an exited process one by one, and may accept a connection after
// it has reset others.
func (d *Detector) examine(ctx context.Context, p Peer, refused <-chan struct{}) {
	if !d.exited(ctx, p) {
		select {
		case <-refused:
		case <-time.After(Timeout):
			d.suspect(ctx, p.ID)
			return
		case <-ctx.Done():
			return
		}
	}
	d.Log.Info("cluster: a member's process has ended", "member", p.ID)
	d.Exited(ctx, p.ID)
}

// exited reports whether a member's address refuses connections.
func (d *Detector) exited(ctx context.Context, p Peer) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return isRefused(d.Links.Probe(ctx, p.Address))
}

// suspect reports a member that is still out of reach.
func (d *Detector) suspect(ctx context.Context, id string) {
	for _, now := range d.Links.Peers() {
		if now.ID == id && !now.Connected {
			d.Log.Info("cluster: a member cannot be reached", "member", id)
			d.Unreachable(ctx, id)
		}
	}
}
