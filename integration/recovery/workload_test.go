package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"ursula/integration/chaos/clients"
	"ursula/integration/lib/wire"
)

const (
	workers          = 4
	streamsPerWorker = 4
	// timeout limits every wait. It is far more than a busy machine needs.
	timeout = 3 * time.Minute
	pause   = 20 * time.Millisecond
)

func newModel() *model {
	m := &model{session: clients.NewSession()}
	for i := range workers * streamsPerWorker {
		m.streams = append(m.streams, newStream(fmt.Sprint("history/", i)))
	}
	return m
}

// workload runs the owners of a model's streams for a given number of operations.
type workload struct {
	t       reporter
	model   *model
	owners  []*clients.Owner
	clients atomic.Pointer[[]*wire.Client]
	tokens  chan struct{} // each operation takes one, which keeps a history small on a fast machine
	done    atomic.Int64  // acknowledged operations
	granted int64
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func startWorkload(t reporter, m *model, random *rand.Rand, nodes []*wire.Client) *workload {
	ctx, cancel := context.WithCancel(context.Background())
	w := &workload{t: t, model: m, cancel: cancel, tokens: make(chan struct{}, 1<<16)}
	w.use(nodes)
	for i := range workers {
		var streams []*clients.Owned
		for _, s := range m.streams[i*streamsPerWorker:][:streamsPerWorker] {
			streams = append(streams, s.Owned)
		}
		seed := random.Uint64()
		routes := rand.New(rand.NewPCG(seed, 1))
		client := m.session.Client(func() *wire.Client { return w.client(routes) })
		owner := clients.NewOwner(client, streams, rand.New(rand.NewPCG(seed, 0)))
		w.owners = append(w.owners, owner)
		w.running.Go(func() { w.run(ctx, owner) })
	}
	return w
}

// use sends all further requests to other nodes.
func (w *workload) use(clients []*wire.Client) { w.clients.Store(&clients) }

// allow lets the workers start more operations.
func (w *workload) allow(operations int) {
	w.granted += int64(operations)
	for range operations {
		w.tokens <- struct{}{}
	}
}

// perform returns when so many more operations are acknowledged, and the workers are idle.
func (w *workload) perform(operations int) {
	w.allow(operations)
	w.await(w.granted)
}

// begin returns when so many more operations are acknowledged, and the workers are still busy.
func (w *workload) begin(operations int) {
	goal := w.granted + int64(operations)
	w.allow(operations + 40)
	w.await(goal)
}

func (w *workload) await(done int64) {
	for end := time.Now().Add(timeout); w.done.Load() < done; time.Sleep(time.Millisecond) {
		if w.t.Failed() || time.Now().After(end) {
			w.t.Fatalf("only %d of %d operations were acknowledged", w.done.Load(), done)
		}
	}
}

// abort stops the workers. The outcome of their open requests is unknown.
func (w *workload) abort() {
	w.cancel()
	w.running.Wait()
	for _, client := range *w.clients.Load() {
		client.CloseIdleConnections()
	}
}

func (w *workload) run(ctx context.Context, owner *clients.Owner) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.tokens:
		}
		if err := w.note(owner.Step(ctx)); err != nil {
			if !errors.Is(err, context.Canceled) {
				w.t.Error(err)
			}
			return
		}
		w.done.Add(1)
	}
}

// note adds the result of an owner's operation to the model.
func (w *workload) note(write *state, err error) error {
	if write == nil {
		return err
	}
	return cmp.Or(w.model.note(write), err)
}

// client returns a random node.
func (w *workload) client(random *rand.Rand) *wire.Client {
	clients := *w.clients.Load()
	return clients[random.IntN(len(clients))]
}
