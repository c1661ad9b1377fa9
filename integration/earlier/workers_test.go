package earlier

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestJobsAreWorkedThroughARollingUpgrade finishes one of the jobs that the last release has queued
// after each step of an upgrade. The worker extension works throughout.
func TestJobsAreWorkedThroughARollingUpgrade(t *testing.T) {
	testtier.In(t, testtier.Releases)
	harness.Parallel(t)
	c := cluster.Start(t, cluster.Config{Binary: harness.Earlier(t), Args: []string{"--groups", "2"}})
	q := queue{writer: writer{t, patient(c.Node(1)), "jobs/"}}
	q.fill(5)
	q.finishJob()
	for _, node := range c.Nodes() {
		replaceProgram(node, os.Getenv(harness.BinaryVar))
		l := q.finishJob()
		if last := l.last(); !slices.Contains(l.Extensions, "worker-v1") || l.Length != askedLease || last.Attempt.Count != reportedAttempt || !last.Closed {
			t.Errorf("after the upgrade of node %d: %+v", node.ID, l)
		}
	}
}

// Leases are short, because the next claim waits for one whose response was lost. A lease that ends
// early only causes a retry.
const (
	configuredLease = 3000
	askedLease      = 4000
	reportedAttempt = 3
)

// queue is a subscription with a closed stream for each job, and its worker.
type queue struct {
	writer
	waiting []string // sorted
}

// lease is a claim with the fields of the worker extension.
type lease struct {
	WakeID     string `json:"wake_id"`
	Generation int
	Token      string
	Length     int `json:"lease_ttl_ms"`
	Extensions []string
	Streams    []leased // the pending ones, sorted
}

type leased struct {
	Path    string
	Acked   string `json:"acked_offset"`
	Tail    string `json:"tail_offset"`
	Closed  bool
	Attempt struct{ Count int }
}

func (l lease) last() leased { return l.Streams[len(l.Streams)-1] }

func (l lease) pending() (paths []string) {
	for _, s := range l.Streams {
		paths = append(paths, s.Path)
	}
	return paths
}

func (q *queue) fill(jobs int) {
	q.t.Helper()
	q.create("wakes", "", jsonType)
	q.must(q.client.Create(q.t.Context(), q.subscription(),
		fmt.Appendf(nil, `{"type":"pull-wake","pattern":"jobs/work/*","wake_stream":"jobs/wakes","lease_ttl_ms":%d}`, configuredLease), jsonType))
	for i := range jobs {
		name := fmt.Sprint("work/", i)
		q.create(name, "to do", wire.Closing())
		q.waiting = append(q.waiting, q.folder+name)
	}
	q.awaitLink(q.subscription(), fmt.Sprintf(`"backlog":{"streams":%d,`, jobs))
}

func (q *queue) lease() (l lease) {
	q.t.Helper()
	await(q.t, func() bool {
		reply, err := q.client.Append(q.t.Context(), q.subscription()+"/claim", fmt.Appendf(nil, `{"worker":"w","lease_ttl_ms":%d}`, askedLease), jsonType)
		return err == nil && reply.OK() && json.Unmarshal(reply.Body, &l) == nil
	})
	l.Streams = slices.DeleteFunc(l.Streams, func(s leased) bool { return s.Acked == s.Tail })
	slices.SortFunc(l.Streams, func(a, b leased) int { return strings.Compare(a.Path, b.Path) })
	return l
}

// end ends a lease with further members of the ack's JSON object. It reports false if the outcome
// is unknown.
func (q *queue) end(l lease, members string) bool {
	reply, err := q.client.Append(q.t.Context(), q.subscription()+"/ack",
		fmt.Appendf(nil, `{"wake_id":%q,"generation":%d,"done":true%s}`, l.WakeID, l.Generation, members),
		jsonType, wire.Field{Name: "Authorization", Value: "Bearer " + l.Token})
	if err == nil && reply.Status == http.StatusBadRequest {
		q.t.Fatal(reply)
	}
	return err == nil && reply.OK()
}

// finishJob acknowledges the first waiting job, and reports an attempt of the last. Each claim must
// have exactly the waiting jobs.
func (q *queue) finishJob() lease {
	q.t.Helper()
	for retry := false; ; retry = true {
		l := q.lease()
		var report string
		switch {
		case slices.Equal(l.pending(), q.waiting):
			report = fmt.Sprintf(`,"acks":[{"stream":%q,"offset":%q}],"attempts":[{"stream":%q,"offset":%q,"count":%d}]`,
				l.Streams[0].Path, l.Streams[0].Tail, l.last().Path, l.last().Acked, reportedAttempt)
		// If this case does not match, only the response to the ack was lost.
		case !retry || !slices.Equal(l.pending(), q.waiting[1:]):
			q.t.Fatalf("the claim has the jobs %v, want %v", l.pending(), q.waiting)
		}
		if q.end(l, report) {
			q.waiting = q.waiting[1:]
			return l
		}
	}
}
