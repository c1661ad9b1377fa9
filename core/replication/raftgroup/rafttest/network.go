// Package rafttest is an in-memory network for tests of replicated groups.
//
// It simulates the links between nodes: message delays, partitions in one or both directions, and
// stopped nodes. Raft messages and other calls share the links, so a partition affects both. All
// delays use timers, so they take virtual time under testing/synctest. The package does not depend
// on engines or nodes.
package rafttest

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"ursula/core/base/backoff"
)

// Errors for a message that was not delivered.
var (
	// ErrLost reports that a message or its response was lost, so the outcome is unknown.
	ErrLost = errors.New("message is lost")
	// ErrRefused reports that no process is running at the destination.
	ErrRefused = errors.New("connection is refused")
)

// timeout is how long a sender waits before a lost message fails.
const timeout = 500 * time.Millisecond

// Network simulates the links between the nodes of one test. All methods may be called
// concurrently.
type Network struct {
	mu      sync.Mutex
	rng     *rand.Rand
	slowest time.Duration
	lost    func(from, to string) bool // nil while all links work
	bulk    func(from, to string, content io.Reader) io.Reader
	ends    map[end]*Transport
}

// end identifies an endpoint: one group on one node.
type end struct {
	node  string
	group uint32
}

// New returns a network without delays or faults. seed makes the random delays of Delay
// reproducible.
func New(seed uint64) *Network {
	return &Network{rng: rand.New(rand.NewPCG(seed, 0)), ends: make(map[end]*Transport)}
}

// Delay gives each message a random delay, up to the given duration.
func (n *Network) Delay(slowest time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.slowest = slowest
}

// Cut drops all messages on the links for which isCut returns true, and restores all other links.
// isCut is called under a lock, separately for each direction.
func (n *Network) Cut(isCut func(from, to string) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lost = isCut
}

// Bulk lets a test interfere with the transfer of snapshots. For each snapshot, the network passes
// the content to the given function. The receiving node then reads the snapshot from the reader
// that the function returns. Bulk(nil) restores normal transfers.
func (n *Network) Bulk(change func(from, to string, content io.Reader) io.Reader) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.bulk = change
}

func (n *Network) passed(from, to string, content io.Reader) io.Reader {
	n.mu.Lock()
	change := n.bulk
	n.mu.Unlock()
	if change == nil {
		return content
	}
	return change(from, to, content)
}

// Isolate cuts the links between these nodes and all others, in both directions.
func (n *Network) Isolate(nodes ...string) {
	inside := make(map[string]bool, len(nodes))
	for _, id := range nodes {
		inside[id] = true
	}
	n.Cut(func(from, to string) bool { return inside[from] != inside[to] })
}

// Heal makes all links work.
func (n *Network) Heal() { n.Cut(nil) }

// Carry simulates the delivery of one message, and blocks for its delay. If the link is cut, it
// blocks until the message times out (see timeout), and returns ErrLost. If ctx ends first, it
// returns ctx's cause.
func (n *Network) Carry(ctx context.Context, from, to string) error {
	takes, lost := n.draw(from, to)
	if lost {
		takes = timeout
	}
	if takes == 0 {
		return nil
	}
	if err := backoff.Sleep(ctx, takes); err != nil {
		return err
	}
	if lost {
		return ErrLost
	}
	return nil
}

func (n *Network) draw(from, to string) (takes time.Duration, lost bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.slowest > 0 {
		takes = time.Duration(n.rng.Int64N(int64(n.slowest)))
	}
	return takes, n.lost != nil && n.lost(from, to)
}
