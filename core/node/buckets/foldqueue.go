package buckets

import (
	"context"
	"sync"
	"time"

	"ursula/core/base/dirty"
	"ursula/core/stream"
)

// A bucket may queue minQueued jobs, and more while the queue has fewer than maxQueued.
const (
	minQueued = 16
	maxQueued = 1 << 16
)

// foldJob asks for a stream's fold to be updated.
type foldJob struct {
	name stream.Name
	trim *trimRequest // waits for the fold; may be nil
}

// foldQueue has the jobs of one worker. The next one is always of the bucket whose jobs have taken
// the least time, so a tenant waits for one job of each other tenant at most. Its methods may be
// called concurrently.
type foldQueue struct {
	wake chan struct{}

	mu      sync.Mutex
	jobs    map[stream.Name]*trimRequest
	buckets map[string]*bucketQueue // buckets that have jobs
	// floor is the spent time of the bucket served last, at which a new bucket starts.
	floor time.Duration
}

type bucketQueue struct {
	names []stream.Name // oldest first
	spent time.Duration
}

func newFoldQueue() *foldQueue {
	return &foldQueue{wake: make(chan struct{}, 1), jobs: make(map[stream.Name]*trimRequest), buckets: make(map[string]*bucketQueue)}
}

// add reports false if the bucket has too many jobs. A stream has one job at a time.
func (q *foldQueue) add(job foldJob) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if _, queued := q.jobs[job.name]; queued {
		if job.trim != nil {
			q.jobs[job.name] = job.trim
		}
		return true
	}
	b := q.buckets[job.name.Bucket()]
	if b == nil {
		b = &bucketQueue{spent: q.floor}
		q.buckets[job.name.Bucket()] = b
	}
	if len(b.names) >= minQueued && len(q.jobs) >= maxQueued {
		return false
	}
	b.names, q.jobs[job.name] = append(b.names, job.name), job.trim
	dirty.Wake(q.wake)
	return true
}

// run does the jobs until ctx ends.
func (q *foldQueue) run(ctx context.Context, do func(foldJob)) {
	for ctx.Err() == nil {
		job, found := q.take()
		if !found {
			select {
			case <-ctx.Done():
			case <-q.wake:
			}
			continue
		}
		began := time.Now()
		do(job)
		q.charge(job.name.Bucket(), max(time.Since(began), time.Microsecond))
	}
}

func (q *foldQueue) take() (job foldJob, found bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	var next *bucketQueue
	for _, b := range q.buckets {
		if next == nil || b.spent < next.spent {
			next = b
		}
	}
	if next == nil {
		return job, false
	}
	job = foldJob{next.names[0], q.jobs[next.names[0]]}
	delete(q.jobs, job.name)
	next.names, q.floor = next.names[1:], next.spent
	return job, true
}

func (q *foldQueue) charge(bucket string, took time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.buckets[bucket]
	b.spent += took
	if len(b.names) == 0 {
		delete(q.buckets, bucket)
	}
}
