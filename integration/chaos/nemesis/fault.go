package nemesis

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"ursula/integration/cluster"
	"ursula/integration/lib/s3proxy"
)

// Fault is a kind of injected failure.
type Fault string

// The faults of a process, of a node's network, of the link between two nodes, and of the object
// store.
const (
	Kill  Fault = "kill"
	Stop  Fault = "stop" // SIGTERM
	Pause Fault = "pause"
	Skew  Fault = "kill and skew the clock of"
	Fill  Fault = "fill the disk of"

	Isolate   Fault = "isolate"
	Mute      Fault = "mute"
	Deafen    Fault = "deafen"
	Slow      Fault = "slow"
	Lose      Fault = "lose pieces around"
	Reset     Fault = "reset connections of"
	BlockBulk Fault = "hold tail events and other bulk data around"

	Cut    Fault = "cut"
	OneWay Fault = "cut one way"

	Refuse      Fault = "let the store refuse everything"
	SlowDown    Fault = "let the store ask for fewer requests"
	Late        Fault = "let the store do everything late"
	LoseAnswers Fault = "lose the answers of the store"
	LoseSome    Fault = "lose each third answer of the store"
	Truncate    Fault = "cut the answers of the store in half"
)

// skews returns the possible clock offsets: small ones, and ones longer than a lease.
func skews() []time.Duration {
	return []time.Duration{-30 * time.Second, -2 * time.Second, 2 * time.Second, 30 * time.Second}
}

// ofProcesses returns the process faults. Clock skew needs more than one node.
func ofProcesses(nodes int) []Fault {
	faults := []Fault{Kill, Kill, Stop, Pause, Pause}
	if nodes > 1 {
		faults = append(faults, Skew)
	}
	return faults
}

func ofNetwork() []Fault {
	return []Fault{Isolate, Isolate, Mute, Deafen, Slow, Lose, Reset, BlockBulk, Cut, OneWay}
}

func ofStores() []Fault {
	return []Fault{Refuse, Refuse, SlowDown, Late, LoseAnswers, LoseSome, LoseSome, Truncate}
}

// DisablesStore reports whether the fault makes every request to the object store fail.
func (f Fault) DisablesStore() bool { return f == Refuse || f == SlowDown }

// OfStore reports whether the fault affects the object store instead of a node.
func (f Fault) OfStore() bool { return slices.Contains(ofStores(), f) }

// rule returns the proxy fault that implements a fault of the object store.
func (f Fault) rule() s3proxy.Fault {
	switch f {
	case SlowDown:
		return s3proxy.Refuse(http.StatusServiceUnavailable, "SlowDown")
	case Late:
		return s3proxy.Delay(lateness)
	case LoseAnswers:
		return s3proxy.LoseAnswer()
	case LoseSome:
		return s3proxy.Every(3, s3proxy.LoseAnswer())
	case Truncate:
		return s3proxy.Truncate()
	}
	return s3proxy.Refuse(http.StatusInternalServerError, "InternalError")
}

// lateness is longer than an election, so a new leader may have taken over when a delayed request
// arrives.
const lateness = 4 * time.Second

// pair reports whether the fault affects the link between two nodes.
func (f Fault) pair() bool { return f == Cut || f == OneWay }

// process reports whether the fault affects a process.
func (f Fault) process() bool { return f == Kill || f == Stop || f == Pause || f == Skew }

// Silences reports whether the affected node stops responding.
func (f Fault) Silences() bool { return f == Kill || f == Skew || f == Pause }

// CutsOff reports whether the affected node is partitioned from all others in at least one
// direction, and so cannot commit.
func (f Fault) CutsOff() bool { return f == Isolate || f == Mute || f == Deafen }

// begin injects the fault.
func (e Event) begin(c *cluster.Cluster) error {
	if e.Fault.OfStore() {
		c.Store.Proxy.Set(s3proxy.Rule{Fault: e.Fault.rule()})
		return nil
	}
	switch e.Fault {
	case Kill:
		c.Node(e.Node).Kill()
	case Stop:
		c.Node(e.Node).Terminate()
	case Pause:
		c.Node(e.Node).Pause()
	case Skew:
		c.Node(e.Node).Kill()
		c.Node(e.Node).Skew(e.Skew)
	case Fill:
		return c.Node(e.Node).FillDisk(0)
	case Isolate:
		c.Network.Isolate(e.Node)
	case Mute:
		c.Network.Mute(e.Node)
	case Deafen:
		c.Network.Deafen(e.Node)
	case Slow:
		c.Network.Around(e.Node, cluster.Conditions{Delay: 20 * time.Millisecond, Jitter: 60 * time.Millisecond})
	case Lose:
		c.Network.Around(e.Node, cluster.Conditions{Loss: 0.1})
	case BlockBulk:
		c.Network.Around(e.Node, cluster.Conditions{NoBulk: true})
	case Reset:
		c.Network.Reset(e.Node)
	case Cut:
		c.Network.Cut(e.Node, e.Other)
	case OneWay:
		c.Network.Set(e.Node, e.Other, cluster.Conditions{Blocked: true})
	}
	return nil
}

// end removes the fault. A process that has not yet exited after SIGTERM is killed, as an operator
// would do.
func (e Event) end(c *cluster.Cluster) error {
	if e.Fault.OfStore() {
		c.Store.Proxy.Set()
		return nil
	}
	node := c.Node(e.Node)
	switch {
	case e.Fault == Pause:
		node.Resume()
	case e.Fault == Fill:
		node.RecoverDisk()
	case e.Fault.process():
		node.Kill()
		node.Relaunch()
	default:
		c.Network.Heal()
	}
	return nil
}

// Turnover removes members one at a time, and adds them again with empty disks. It alternates
// between graceful removal and the loss of a node with its disk. A concurrent timeline may affect
// these nodes only through network faults.
type Turnover struct {
	Nodes  []*cluster.Node
	Random *rand.Rand

	Left, Lost int // the numbers of graceful removals and of lost nodes
}

// Start runs the turnover until end is called. Unless Nodes is empty, end waits until at least one
// member has left, one was lost, and all have rejoined.
func (t *Turnover) Start(ctx context.Context, c *cluster.Cluster) (end func() error) {
	if len(t.Nodes) == 0 {
		return func() error { return nil }
	}
	enough, over := make(chan struct{}), make(chan error)
	t.delegate(true)
	go func() { over <- t.run(ctx, c, enough) }()
	return func() error {
		close(enough)
		defer t.delegate(false)
		return <-over
	}
}

func (t *Turnover) delegate(delegated bool) {
	for _, node := range t.Nodes {
		node.SetDelegated(delegated)
	}
}

func (t *Turnover) run(ctx context.Context, c *cluster.Cluster, enough <-chan struct{}) error {
	for lost := t.Random.IntN(2) == 0; ; lost = !lost {
		select {
		case <-enough:
			if t.Left > 0 && t.Lost > 0 {
				return nil
			}
		default:
		}
		node := t.Nodes[t.Random.IntN(len(t.Nodes))]
		if err := t.turn(ctx, c, node, lost); err != nil {
			return fmt.Errorf("a turnover after %d members that left and %d that were lost: %w", t.Left, t.Lost, err)
		}
	}
}

// turn removes one member and adds it again.
func (t *Turnover) turn(ctx context.Context, c *cluster.Cluster, node *cluster.Node, lost bool) error {
	count := &t.Left
	if lost {
		count = &t.Lost
		if err := node.Erase(); err != nil {
			return err
		}
	}
	if err := c.Remove(ctx, node); err != nil {
		return err
	}
	if !lost && !node.Alive() {
		return fmt.Errorf("%w: node %d, as it left", cluster.ErrDied, node.ID)
	}
	if err := node.Erase(); err != nil {
		return err
	}
	*count++
	return c.Add(ctx, node)
}
