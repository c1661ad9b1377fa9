package clients

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// Workload runs all clients of one history.
type Workload struct {
	world   *world
	workers []worker
	tailers []*tailer
	watcher *watcher
	hook    *subscriber
	last    *plain // writes during Prepare and Finish
}

var errNotCreated = errors.New("the streams could not be made")

// Options configure a Workload.
type Options struct {
	Seed  uint64
	Nodes []*wire.Client // clients of nodes and edges
	Skew  time.Duration  // the largest difference between the clocks of two nodes
	// Quiet is the mean pause of a client between two steps, except during a Burst. The seed then
	// also chooses which clients are less active. With 0, all clients work at full speed.
	Quiet time.Duration
	// Bulk is the mean size of the large appends. The default is 60,000 bytes.
	Bulk int
	// Webhook is the URL at which the caller serves Receiver. If it is empty, no webhook is
	// created.
	Webhook string
	// Owners is the number of additional clients of type Owner. Their requests have no timeout, so
	// they suit servers that crash, and not those that hang.
	Owners int
	// Uses reports whether the clients of one of Roles take part. If it is nil, all do but the
	// contenders.
	Uses func(role string) bool
	// Edges says that some of Nodes are edges. Only the contenders need to know.
	Edges bool
	// Slowest is how long a healthy cluster may take to answer. It is at least 2 s.
	Slowest time.Duration
	// SmallPages says that ordinary streams exceed the servers' limit on a catch-up read.
	SmallPages bool
	// Forks adds forks of the streams of all clients, and initial content to the Yjs document.
	Forks bool
}

// Roles returns the names of the kinds of clients.
func Roles() (roles []string) {
	NewWith(Options{Uses: func(role string) bool {
		roles = append(roles, role)
		return false
	}})
	return roles
}

// New returns clients that work at full speed on the nodes at the given URLs.
func New(seed uint64, urls []string, skew time.Duration) *Workload {
	o := Options{Seed: seed, Skew: skew}
	for _, url := range urls {
		o.Nodes = append(o.Nodes, wire.New(url))
	}
	return NewWith(o)
}

// NewWith returns clients whose choices follow from the seed.
func NewWith(o Options) *Workload {
	bulk := cmp.Or(o.Bulk, defaultBulk)
	c := &Workload{world: newWorld(o.Nodes, &historyLog{begin: time.Now(), skew: o.Skew, done: map[string]int{}})}
	c.world.pace.quiet, c.world.pace.wake = o.Quiet, make(chan struct{})
	ids := 0
	newClient := func() baseClient {
		ids++
		random := rand.New(rand.NewPCG(o.Seed, uint64(ids)))
		return baseClient{id: ids, world: c.world, random: random, idle: []int{1, 1, 3, 8}[random.IntN(4)]}
	}
	c.world.edges, c.world.slowest = o.Edges, o.Slowest
	c.world.smallPages = o.SmallPages
	if o.Forks {
		c.world.tips = &tips{last: map[int]tip{}}
	}
	add := func(role string, workers ...worker) bool {
		uses := o.Uses == nil && !strings.HasSuffix(role, "contenders") || o.Uses != nil && o.Uses(role)
		if uses {
			c.workers = append(c.workers, workers...)
		}
		return uses
	}
	times := func(n int, one func(number int) worker) (workers []worker) {
		for number := range n {
			workers = append(workers, one(number))
		}
		return workers
	}
	ttl := ttlAboveSkew(o.Skew + 2*o.Quiet)
	add("producers", times(rangeProducer, func(i int) worker { return &producer{baseClient: newClient(), number: i + 1, next: map[string]int{}} })...)
	add("writers", &plain{newClient()}, &plain{newClient()}, &recreator{baseClient: newClient()}, &closer{baseClient: newClient()})
	add("readers", &reader{newClient()}, &reader{newClient()}, &pageReader{newClient()})
	add("forks", &forker{baseClient: newClient()}, &sourceDeleter{baseClient: newClient()})
	add("bulk", newBulkWriter(newClient(), bulk), newBulkWriter(newClient(), bulk), &pageReader{newClient()})
	add("TTLs", &ttlClient{baseClient: newClient(), ttl: time.Second}, &ttlClient{baseClient: newClient(), ttl: ttl},
		&ttlClient{baseClient: newClient(), ttl: ttl, shared: true})
	add("buckets", &tenant{baseClient: newClient()}, &tenant{baseClient: newClient()})
	add("documents", &publisher{newClient()}, &publisher{newClient()})
	add("records", newRecordClient(newClient()))
	add("usage", times(3, func(int) worker { return newQuotaClient(newClient()) })...)
	add("sequences", newSequencer(newClient()))
	puller := newSubscriber(newClient(), "")
	add("pull-wake", puller)
	if hook := newSubscriber(newClient(), o.Webhook); add("webhooks") && o.Webhook != "" {
		c.hook, c.workers = hook, append(c.workers, hook)
	}
	if w := newWatcher(newClient()); add("live readers", w) {
		c.watcher = w
		for number := range 4 {
			t := newTailer(newClient(), number%2 == 0)
			c.tailers, c.workers = append(c.tailers, t), append(c.workers, t)
		}
	}
	add("inbox", newInbox(newClient()))
	add("applications", newAgent(newClient()), newEditor(newClient(), o.Forks))
	for range o.Owners {
		c.workers = append(c.workers, newOwnerWorker(newClient()))
	}
	for _, kind := range []struct {
		role string
		ttl  time.Duration
	}{{"contenders", 0}, {"expiry contenders", time.Second << (o.Seed % 3)}} {
		a := newArena(newClient().random, kind.ttl)
		add(kind.role, times(contenders, func(i int) worker { return newContender(newClient(), a, rangeProducer+1+i) })...)
	}
	add("pipelines", newPipeliner(newClient(), false), newPipeliner(newClient(), true))
	add("folds", newFoldClient(newClient()))
	add("awareness", newAwarenessClient(newClient()))
	add("bucket roots", newBucketSubscriber(newClient(), puller))
	add("rivals", newRivals(newClient()))
	add("revivals", &reviver{baseClient: newClient()})
	add("settings", times(3, func(int) worker { return newSettingsClient(newClient()) })...)
	c.last = &plain{newClient()}
	if o.Forks {
		c.workers = append(c.workers, newBrancher(newClient()))
	}
	add("regenerations", &regenerator{baseClient: newClient()})
	return c
}

// Receiver returns the endpoint of the webhook.
func (c *Workload) Receiver() http.Handler { return c.hook }

// Healthy tells the clients whether the cluster is free of faults from now on. Once it has been for
// some time, every request must be answered, and live readers must get their data.
func (c *Workload) Healthy(healthy bool) {
	n := c.world.notes
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case !healthy:
		n.healthy = time.Time{}
	case n.healthy.IsZero():
		n.healthy = time.Now()
		for _, node := range c.world.nodes {
			node.CloseIdleConnections() // a fault may have left dead connections
		}
	}
}

// Done returns how often each of Kinds has succeeded.
func (c *Workload) Done() map[string]int {
	c.world.notes.mu.Lock()
	defer c.world.notes.mu.Unlock()
	return maps.Clone(c.world.notes.done)
}

// Prepare creates the lasting streams, the pairs and the documents.
func (c *Workload) Prepare(ctx context.Context) error {
	for _, stream := range slices.Concat(c.world.lasting, c.world.pairs, c.world.documents) {
		for {
			o := &linear.Op{Stream: stream, Kind: linear.Create}
			c.last.ask(ctx, o, initialize(stream))
			if present(o) {
				break
			}
			c.last.pause(ctx, retryPause)
			if ctx.Err() != nil {
				return fmt.Errorf("%w: %v", errNotCreated, o)
			}
		}
	}
	return nil
}

// Run runs all clients until ctx is done, and waits for them to stop.
func (c *Workload) Run(ctx context.Context) {
	var all sync.WaitGroup
	for _, w := range c.workers {
		all.Go(func() {
			for w.awaitStep(ctx); ctx.Err() == nil; w.awaitStep(ctx) {
				w.step(ctx)
			}
		})
	}
	all.Wait()
	for _, node := range c.world.nodes {
		node.CloseIdleConnections()
	}
}

// At converts a time to the history's clock: the time since the history began.
func (c *Workload) At(moment time.Time) time.Duration { return moment.Sub(c.world.notes.begin) }

// DiskFull records that a disk was full during an interval, in which reads may succeed without
// renewing a TTL. No request may be in progress.
func (c *Workload) DiskFull(from, to time.Time) {
	c.world.notes.unrenewed(c.At(from), c.At(to))
}

// History returns the recorded history, and the violations that the clients found themselves. No
// request may be in progress.
func (c *Workload) History() (*linear.History, []string) {
	h, violations := c.world.notes.copy()
	for _, t := range c.tailers {
		h.Tails = append(h.Tails, t.tail)
	}
	if c.watcher != nil && c.watcher.created {
		h.Tails = append(h.Tails, c.watcher.reader.tail)
	}
	return &h, violations
}

// pace limits the load, so that a long simulated run spends its requests around the faults.
type pace struct {
	quiet time.Duration // see Options.Quiet

	mu    sync.Mutex
	steps int           // left in the current burst
	wake  chan struct{} // closed when the next burst begins
}

// Burst lets the clients take that many steps, in total, at full speed.
func (c *Workload) Burst(steps int) {
	p := &c.world.pace
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.wake)
	p.steps, p.wake = steps, make(chan struct{})
}

// take uses up one step of the current burst, if there is one.
func (p *pace) take() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.steps = max(p.steps-1, -1)
	return p.steps >= 0
}

func (p *pace) nextBurst() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.wake
}

func (p *baseClient) awaitStep(ctx context.Context) {
	pace := &p.world.pace
	if pace.quiet == 0 || p.chance(p.idle) && pace.take() {
		return
	}
	due := time.NewTimer(time.Duration(p.random.Int64N(int64(2*pace.quiet) * int64(p.idle))))
	defer due.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-due.C:
			return
		case <-pace.nextBurst():
			p.pause(ctx, think)
			if p.chance(p.idle) && pace.take() {
				return
			}
		}
	}
}
