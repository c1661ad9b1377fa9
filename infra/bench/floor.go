package bench

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"time"
)

const (
	floorWriters = 100 // so many that none is still waiting when its next append is due
	floorPayload = 256
	floorProbes  = 7 // about as many appends show whether a node leads
)

// Floor measures appends at the leader of a cluster that has one replicated log, and whose links
// and syncs are delayed. The floor of such an append is one round trip and one sync.
type Floor struct {
	Trip time.Duration // the round trip between two nodes
	Sync time.Duration // the time of a sync; 0 if appends wait for none
	Rate int           // appends per second under load, at random times
	Etcd bool          // the target is etcd's HTTP API, and an append is a put
}

// Measure returns the results of one writer that pauses between its appends, and of the load.
func (f Floor) Measure(ctx context.Context, t Target, opts Options) (idle, loaded Result, err error) {
	run := runName()
	switch {
	case t.nodes[0].nats:
		err = createJetStreams(ctx, t, run)
		defer deleteJetStreams(ctx, t, run)
	case !f.Etcd:
		err = createStreams(ctx, t, run, floorWriters, octets, nil)
		defer deleteStreams(ctx, t, run, floorWriters)
	}
	if err != nil {
		return idle, loaded, err
	}
	leader, err := f.findLeader(ctx, t, run)
	if err != nil {
		return idle, loaded, err
	}
	if idle, err = f.load(ctx, t.only(leader), run, f.oneWriter(), opts); err != nil {
		return idle, loaded, err
	}
	all := Append{Streams: floorWriters, Payload: floorPayload, Rate: f.Rate}
	if loaded, err = f.load(ctx, t.only(leader), run, all, opts); err != nil {
		return idle, loaded, err
	}
	after, err := f.findLeader(ctx, t, run)
	if err == nil && after != leader {
		err = fmt.Errorf("the leader of %s changed during the run", t.Name)
	}
	return idle, loaded, err
}

// oneWriter leaves the servers time to finish one append's work before the next.
func (f Floor) oneWriter() Append {
	return Append{Streams: 1, Payload: floorPayload, Rate: max(1, int(time.Second/(5*(f.Trip+f.Sync))))}
}

// findLeader times appends at each node, which works alike for all servers.
func (f Floor) findLeader(ctx context.Context, t Target, run string) (int, error) {
	var medians []time.Duration
	for node := range t.nodes {
		r, err := f.load(ctx, t.only(node), run, f.oneWriter(), Options{Duration: floorProbes * 5 * (f.Trip + f.Sync)})
		if err != nil {
			return 0, err
		}
		p50, _ := r.Figure("latency p50")
		medians = append(medians, time.Duration(p50.Value*float64(time.Millisecond)))
	}
	return f.leaderAmong(medians)
}

// leaderAmong returns the fastest node. It fails if the times show that a delay is missing: the
// leader cannot beat the floor, and the other nodes must first reach the leader.
func (f Floor) leaderAmong(medians []time.Duration) (int, error) {
	sorted := slices.Sorted(slices.Values(medians))
	if len(sorted) < 2 || sorted[0] < f.Trip+f.Sync || sorted[1] < sorted[0]+f.Trip/2 {
		return 0, fmt.Errorf("appends at the nodes take %v, which does not fit one leader, round trips of %v and syncs of %v",
			medians, f.Trip, f.Sync)
	}
	return slices.Index(medians, sorted[0]), nil
}

// load runs writers on the streams of a run, and fails if any append does.
func (f Floor) load(ctx context.Context, t Target, run string, a Append, opts Options) (Result, error) {
	bodies, err := newPayloads(octets, a.Payload)
	if err != nil {
		return Result{}, err
	}
	load := &loop{send: (*conn).exchange, rate: a.Rate}
	var work [][]*call
	switch {
	case t.nodes[0].nats:
		load, work = a.publishers(t, run, bodies)
	case f.Etcd:
		work = a.puts(t, run, bodies)
	default:
		work = a.work(t, run, bodies)
	}
	load.jitter = time.Duration(a.Streams) * time.Second / time.Duration(a.Rate) / 2
	r, err := runLoop(ctx, a, t, opts, load, work)
	if err == nil && r.ErrorCount() > 0 {
		err = fmt.Errorf("appends to %s failed: %v", t.Name, r.Errors)
	}
	return r, err
}

// puts is work for etcd. Each writer has one key, of which etcd keeps every revision.
func (a Append) puts(t Target, run string, bodies *payloads) [][]*call {
	encode := base64.StdEncoding.EncodeToString
	value := make([]byte, a.Payload)
	return distribute(a.Streams, a.Streams, func(writer int) *call {
		bodies.fill(value)
		body := fmt.Appendf(nil, `{"key":%q,"value":%q}`, encode([]byte(t.streamPath(run, writer))), encode(value))
		return newCall(t, "POST", "/v3/kv/put", body, contentType("application/json"))
	})
}
