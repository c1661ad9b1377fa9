package transport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/rpc"

	"ursula/core/base/backoff"
	"ursula/infra/rpc/transport/nodetls"
)

// Transport is one node's connections to all its peers. Its methods may be called
// concurrently.
type Transport struct {
	options      Options
	certificates *nodetls.Certificates // nil without TLS
	unidentified unidentified
	inbound      *inbound
	services     services

	handlers [256]atomic.Pointer[rpc.Handler]
	prompts  [256]atomic.Pointer[Prompt]
	laters   [256]atomic.Pointer[Later]
	raw      atomic.Pointer[func(*Conn, Message) error]

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	done   sync.WaitGroup // goroutines of the transport

	mu      sync.RWMutex
	closed  bool
	peers   map[string]*peer
	changed chan struct{} // closed at the next change of a connection
}

// New starts to accept connections. It dials none before SetPeers.
func New(o Options) (*Transport, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	t := &Transport{options: o, inbound: newInbound(), peers: map[string]*peer{}, changed: make(chan struct{})}
	if o.TLS != nil {
		if t.certificates, err = nodetls.Load(*o.TLS, o.Logger); err != nil {
			return nil, err
		}
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	if t.options.Listener != nil {
		t.done.Go(t.accept)
	}
	if t.certificates != nil {
		t.done.Go(func() { t.certificates.Watch(t.ctx) })
	}
	return t, nil
}

// tick is the time between two looks at a connection.
func (t *Transport) tick() time.Duration { return t.options.DeadAfter / ticksToDie }

// Close ends all connections and waits for the goroutines that they started. Handlers
// return when their context ends.
func (t *Transport) Close() error {
	t.mu.Lock()
	already := t.closed
	t.closed = true
	t.mu.Unlock()
	if already {
		return nil
	}
	t.cancel()
	var err error
	if t.options.Listener != nil {
		err = t.options.Listener.Close()
	}
	t.SetPeers(nil)
	t.inbound.close()
	t.services.close()
	t.done.Wait()
	return err
}

// accept takes connections until the listener is closed.
func (t *Transport) accept() {
	pause := backoff.Backoff{Schedule: redial()}
	for number := uint64(1); t.ctx.Err() == nil; number++ {
		raw, err := t.options.Listener.Accept()
		if err != nil {
			t.pause(err, pause.Next())
			continue
		}
		pause.Reset()
		unidentified := t.unidentified.add(raw)
		t.done.Go(func() { t.serve(raw, number, unidentified) })
	}
}

func (t *Transport) pause(err error, d time.Duration) {
	if t.ctx.Err() != nil {
		return
	}
	t.options.Logger.Warn("cannot accept connections of nodes", "error", err)
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.ctx.Done():
	}
}
