package matrix

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/cluster"
	"ursula/integration/lib/s3server"
)

const (
	workers    = 16
	waitAtMost = 3 * time.Minute
)

// site is a node with an object store, and an edge in front of it.
type site struct {
	cluster    *cluster.Cluster
	keys       *keys
	node, edge string // URLs
	transport  *http.Transport
	names      atomic.Int64
}

// startSite starts the node, and creates the buckets and the streams that all cases share.
func startSite(t *testing.T) *site {
	s := &site{keys: newKeys(t), transport: &http.Transport{MaxIdleConnsPerHost: workers}}
	t.Cleanup(s.transport.CloseIdleConnections)
	flags := slices.Concat(s.keys.flags, []string{"--groups", "3", "--cold-interval", "1s"})
	s.cluster = cluster.Start(t, cluster.Config{Nodes: 1, InitialMembers: 1, S3: s3server.Start(t), Args: flags})
	s.node = s.cluster.Node(1).URL()
	for _, bucket := range []string{acme, copies, rival} {
		s.configure(t, request{method: "PUT", target: "/" + bucket})
	}
	s.configure(t, request{method: "PUT", target: "/" + open, body: `{"public_read":true}`})
	for _, form := range forms() {
		for _, name := range []string{template, journal} {
			s.configure(t, request{method: "PUT", target: place{form, acme, name}.path(), body: added})
		}
	}
	return s
}

func (s *site) operator(server string) client {
	return client{s.transport, server, pass{bearer: s.keys.operator}}
}

// newName returns a name that no stream has, and that is no prefix of another.
func (s *site) newName() string { return fmt.Sprintf("s%06d", s.names.Add(1)) }

// configure sends a request of the operator. A new cluster answers 503 until it has agreed on its
// feature version.
func (s *site) configure(t *testing.T, r request) {
	t.Helper()
	check(t, await(t.Context(), r.method+" "+r.target, func() (bool, error) {
		got, err := s.operator(s.node).must(t.Context(), r)
		if got != nil && got.status == http.StatusServiceUnavailable {
			return false, nil
		}
		return true, err
	}))
}

// prepare brings all fixtures into their states, and starts the edge.
func (s *site) prepare(t *testing.T, fixtures []*fixture) {
	build := func(cold bool) {
		check(t, inParallel(fixtures, func(f *fixture) error {
			if f.state.cold != cold {
				return nil
			}
			return f.build(t.Context())
		})...)
	}
	build(true)
	s.keep(t, fmt.Sprint(keepBytes)) // a node applies it every 30 s, and when it starts
	s.evict(t)
	s.edge = s.cluster.StartEdge(t, s.keys.flags...).URL()
	build(false)
	check(t, inParallel(fixtures, func(f *fixture) error { return f.settle(t.Context()) })...)
	s.keep(t, "null")
	s.awaitDirectReads(t, fixtures[slices.IndexFunc(fixtures, func(f *fixture) bool { return f.state.cold && f.state.stream.closed })])
}

// awaitDirectReads returns when the edge reads a closed stream from the object store without the
// node. That is a path of its own, which a new edge does not take yet.
func (s *site) awaitDirectReads(t *testing.T, closed *fixture) {
	check(t, await(t.Context(), "the edge reads from the object store", func() (bool, error) {
		_, err := s.operator(s.edge).must(t.Context(), get("offset=-1")(closed))
		return s.cluster.Edges()[0].Metric("ursula_edge_direct_reads_total") > 0, err
	}))
}

// evict leaves all bytes so far in the object store only: a restarted node does not load what it
// has flushed.
func (s *site) evict(t *testing.T) {
	node := s.cluster.Node(1)
	check(t, await(t.Context(), "flush", func() (bool, error) { return node.Metric("ursula_unflushed_bytes") == 0, nil }))
	node.Terminate()
	node.Wait(t.Context())
	// A cluster of one begins as a standalone node, which serves no edges.
	s.cluster.Configure(1, []int{1})
	node.Restart()
	s.transport.CloseIdleConnections()
	if hot := node.Metric("ursula_hot_bytes"); hot != 0 {
		t.Fatalf("%v bytes of the cold streams are still in memory", hot)
	}
}

// keep sets keep_bytes wherever fixtures are.
func (s *site) keep(t *testing.T, value string) {
	for _, bucket := range []string{"v1", acme, open} {
		s.configure(t, request{method: "PATCH", target: "/" + bucket, body: `{"keep_bytes":` + value + `}`,
			headers: []string{"Content-Type", "application/merge-patch+json"}})
	}
}

// await polls until a condition holds.
func await(ctx context.Context, what string, holds func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, waitAtMost)
	defer cancel()
	for {
		if done, err := holds(); done || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: %w", what, ctx.Err())
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// inParallel calls do for each item, and returns the errors in the order of the items.
func inParallel[T any](items []T, do func(T) error) []error {
	errs := make([]error, len(items))
	var next atomic.Int64
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(items)); i = next.Add(1) - 1 {
				errs[i] = do(items[i])
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// check stops the test at the first error.
func check(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}
