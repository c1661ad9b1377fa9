package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os/exec"
	"strconv"
	"sync/atomic"
	"time"
)

// Failover kills the nodes of a cluster under load, one at a time, and measures how long writers
// and readers of history have to wait.
//
// Clients retry on a random node after a connection error, a timeout or a 5xx. A retried append
// keeps its sequence number, so it is stored once.
type Failover struct {
	Streams int           // number of streams, each with one writer
	Payload int           // bytes of one append
	Pause   time.Duration // a writer's pause between appends; the load is at most Streams / Pause
	Readers int           // number of readers of history
	Kills   int
	Kill    string        // shell command that kills a node; the node's id follows as its argument
	Restart string        // shell command that starts it again
	Settle  time.Duration // longest wait for the cluster after a restart
	Admin   Target        // admin addresses, to kill the node that leads most; none: a random node
}

// Name implements Workload.
func (f Failover) Name() string { return "failover" }

// Parameters implements Workload.
func (f Failover) Parameters() []Parameter {
	return []Parameter{
		{"streams", strconv.Itoa(f.Streams)}, {"payload", strconv.Itoa(f.Payload)}, {"pause", f.Pause.String()},
		{"readers", strconv.Itoa(f.Readers)}, {"kills", strconv.Itoa(f.Kills)},
	}
}

// Run implements Workload. It ends after the last kill, and ignores opts.Duration.
func (f Failover) Run(ctx context.Context, t Target, opts Options) (Result, error) {
	run := runName()
	if err := createStreams(ctx, t, run, f.Streams, octets, nil); err != nil {
		return Result{}, fmt.Errorf("create %d streams on %s: %w", f.Streams, t.Name, err)
	}
	defer deleteStreams(ctx, t, run, f.Streams)
	history, err := writeHistory(ctx, t)
	if err != nil {
		return Result{}, fmt.Errorf("write the past on %s: %w", t.Name, err)
	}
	defer deleteStreams(ctx, t, history.run, historyCount)
	load := f.start(ctx, t, run, history)
	wait(ctx, opts.Warmup, func(time.Duration) { opts.progress("failover %s: warming up", t.Name) })
	load.open()
	if err := f.killAll(ctx, t, opts, load); err != nil && ctx.Err() == nil {
		load.outages.fail(0, err.Error())
	}
	load.stop()
	return f.result(t, load), ctx.Err()
}

func (f Failover) result(t Target, c *failoverLoad) Result {
	r := newResult(f, t)
	outages, killErrors := c.outages.totals()
	appends, appendErrors := c.appends.totals()
	reads, readErrors := c.reads.totals()
	for _, errors := range []map[string]int64{killErrors, appendErrors, readErrors} {
		maps.Copy(r.Errors, errors) // the kinds differ
	}
	r.add("kills", float64(outages.TotalCount()), unitCount)
	r.addLatencies("outage ", outages)
	r.add("appends", float64(appends.TotalCount()), unitCount)
	r.addLatencies("append ", appends)
	r.add("history reads", float64(reads.TotalCount()), unitCount)
	r.addLatencies("history read ", reads)
	r.add("repeated requests", float64(c.repeated.Load()), unitCount)
	for _, note := range c.notes {
		r.note(note)
	}
	return r
}

// killAll kills a node, waits until all writers are served again, brings the node back
// and lets the cluster settle, as many times as was asked for.
func (f Failover) killAll(ctx context.Context, t Target, opts Options, c *failoverLoad) error {
	for n := range f.Kills {
		node, err := f.victim(ctx, t)
		if err != nil {
			return fmt.Errorf("kill %d: %w", n+1, err)
		}
		took, err := f.killNode(ctx, node, c)
		if err != nil {
			return fmt.Errorf("kill %d, node %s: %w", n+1, node, err)
		}
		opts.progress("failover %s: kill %d of %d, node %s: writes were back after %v",
			t.Name, n+1, f.Kills, node, took.Round(time.Millisecond))
		if err := f.restartNode(ctx, node, c); err != nil {
			return fmt.Errorf("after kill %d, node %s: %w", n+1, node, err)
		}
	}
	return nil
}

// victim returns the node that leads most groups, or a random one if there is no cluster status.
func (f Failover) victim(ctx context.Context, t Target) (node string, err error) {
	if len(f.Admin.nodes) > 0 {
		s, err := askStatus(ctx, f.Admin)
		if err == nil {
			return s.busiest(), nil
		}
		if !errors.Is(err, errNoStatus) {
			return "", err
		}
	}
	return strconv.Itoa(1 + rand.IntN(len(t.nodes))), nil
}

// killNode kills a node and returns the time until every writer was served. The command
// must kill as the last thing it does: time runs from its end.
func (f Failover) killNode(ctx context.Context, node string, c *failoverLoad) (time.Duration, error) {
	if err := shell(ctx, f.Kill, node); err != nil {
		return 0, err
	}
	k := newKill(time.Now(), f.Streams)
	c.kill.Store(k)
	limit := time.NewTimer(retryLimit)
	defer limit.Stop()
	select {
	case <-k.over:
	case <-limit.C:
		return 0, fmt.Errorf("%d of %d writers are not served after %v", k.remaining.Load(), f.Streams, retryLimit)
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	took := time.Since(k.at)
	c.outages.done(0, took)
	return took, nil
}

// restartLimit allows for a node that catches up in a thousand groups, one after another, on
// saturated cores.
const restartLimit = 2 * time.Minute

// restartNode restarts the node and waits until it is ready, so that the next kill does not lose
// the quorum. It then waits for leaderships to balance. If that times out, the run continues and
// the report has a note.
func (f Failover) restartNode(ctx context.Context, node string, c *failoverLoad) error {
	if err := shell(ctx, f.Restart, node); err != nil {
		return err
	}
	if len(f.Admin.nodes) == 0 {
		sleep(ctx, f.Settle)
		return ctx.Err()
	}
	if err := f.await(ctx, Ready{Limit: restartLimit}); err != nil {
		return fmt.Errorf("not ready %v after its restart: %w", restartLimit, err)
	}
	if err := f.await(ctx, Ready{Limit: f.Settle, Balanced: true}); err != nil {
		c.notes = append(c.notes, fmt.Sprintf("not settled %v after node %s was back: %v", f.Settle, node, err))
	}
	return ctx.Err()
}

func (f Failover) await(ctx context.Context, w Ready) error {
	ctx, cancel := context.WithTimeout(ctx, w.Limit)
	defer cancel()
	_, err := w.await(ctx, f.Admin)
	if errors.Is(err, errNoStatus) {
		return nil
	}
	return err
}

func shell(ctx context.Context, command, node string) error {
	out, err := exec.CommandContext(ctx, "sh", "-c", command+" "+node).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", command, node, err, out)
	}
	return nil
}

var errNoStatus = errors.New("no admin address serves /v1/cluster")

// clusterStatus is a subset of the response to GET /v1/cluster.
type clusterStatus struct {
	Members []struct {
		ID        string `json:"id"`
		Reachable bool   `json:"reachable"`
		Leads     int    `json:"leads"` // groups
	} `json:"members"`
	Groups []struct {
		Leader string `json:"leader"` // "": none is known
	} `json:"groups"`
}

// leaderless counts the groups without a leader.
func (s clusterStatus) leaderless() (n int) {
	for _, g := range s.Groups {
		if g.Leader == "" {
			n++
		}
	}
	return n
}

// balanced reports whether all nodes are reachable and their leadership counts differ by at most
// one.
func (s clusterStatus) balanced() bool {
	least, most := math.MaxInt, 0
	for _, m := range s.Members {
		if !m.Reachable {
			return false
		}
		least, most = min(least, m.Leads), max(most, m.Leads)
	}
	return most-least <= 1
}

// busiest returns the id of the node that leads most groups.
func (s clusterStatus) busiest() (id string) {
	most := -1
	for _, m := range s.Members {
		if m.Leads > most {
			id, most = m.ID, m.Leads
		}
	}
	return id
}

// statusLimit bounds one request to an admin address.
const statusLimit = 5 * time.Second

// askStatus returns the status from the first admin address that responds, or errNoStatus if that
// responds with 404.
func askStatus(ctx context.Context, admin Target) (s clusterStatus, err error) {
	for i := range admin.nodes {
		if s, err = askNode(ctx, admin, i); err == nil || errors.Is(err, errNoStatus) {
			return s, err
		}
	}
	return s, err
}

func askNode(ctx context.Context, admin Target, i int) (s clusterStatus, err error) {
	c, err := admin.dial(ctx, i)
	if err != nil {
		return s, err
	}
	defer c.close()
	_ = c.net.SetDeadline(time.Now().Add(statusLimit))
	if _, err := c.net.Write(request("GET", c.host, "/v1/cluster", nil)); err != nil {
		return s, err
	}
	h, err := c.receive()
	switch {
	case err != nil:
		return s, err
	case h.status == 404:
		return s, errNoStatus
	case h.status != 200:
		return s, fmt.Errorf("/v1/cluster on %s: status %d", c.host.address, h.status)
	}
	err = json.NewDecoder(c.body(h)).Decode(&s)
	return s, err
}

// retryClient retries failed requests on random nodes. It is not safe for concurrent use.
type retryClient struct {
	target   Target
	conns    []*conn // nil: not connected
	repeated *atomic.Int64
}

// Timing of a retryClient. The pause is short compared to an outage, but long enough that retries
// add little load.
const (
	attemptLimit = 5 * time.Second
	retryLimit   = 30 * time.Second
	retryPause   = 10 * time.Millisecond
)

func newRetryClient(t Target, repeated *atomic.Int64) *retryClient {
	return &retryClient{target: t, conns: make([]*conn, len(t.nodes)), repeated: repeated}
}

func (p *retryClient) close() {
	for node := range p.conns {
		p.drop(node)
	}
}

func (p *retryClient) drop(node int) {
	if p.conns[node] != nil {
		p.conns[node].close()
		p.conns[node] = nil
	}
}

// do tries random nodes until one responds with 2xx, and returns when that attempt began. Its error
// is final: a status that is not retryable, wrong bytes, the end of ctx, or retryLimit.
func (p *retryClient) do(ctx context.Context, attempt func(c *conn, node int) (head, error)) (begun time.Time, err error) {
	for start := time.Now(); ; p.repeated.Add(1) {
		node := link(p.conns).randomNode()
		begun = time.Now()
		h, err := p.attempt(ctx, node, attempt)
		if err == nil && h.status >= 500 {
			err = fmt.Errorf("status %d", h.status)
		}
		switch {
		case ctx.Err() != nil:
			return begun, ctx.Err()
		case errors.Is(err, errMismatch):
			return begun, err
		case err == nil && h.status/100 == 2:
			return begun, nil
		case err == nil:
			return begun, fmt.Errorf("status %d", h.status)
		case time.Since(start) > retryLimit:
			return begun, fmt.Errorf("not served for %v: %w", retryLimit, err)
		}
		sleep(ctx, retryPause)
	}
}

// attempt connects if need be. A connection that fails is not used again.
func (p *retryClient) attempt(ctx context.Context, node int, do func(c *conn, node int) (head, error)) (head, error) {
	if p.conns[node] == nil {
		c, err := p.target.dial(ctx, node)
		if err != nil {
			return head{}, err
		}
		p.conns[node] = c
	}
	c := p.conns[node]
	_ = c.net.SetDeadline(time.Now().Add(attemptLimit))
	defer context.AfterFunc(ctx, func() { _ = c.net.SetDeadline(time.Now()) })()
	h, err := do(c, node)
	if err != nil || h.closes {
		p.drop(node)
	}
	return h, err
}
