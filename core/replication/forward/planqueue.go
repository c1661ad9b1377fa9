package forward

import (
	"context"
	"runtime"
	"sync"
	"time"
)

const (
	// planTurn is how long the next call to a node waits for the answer to the one before.
	planTurn = 2 * time.Millisecond
	// planTimeout bounds a call. A node answers earlier, also when it waits for an election.
	planTimeout = 15 * time.Second
	// planBytes is how many bytes the queries of a call ask for, beside the last one.
	planBytes = 1 << 20
	// maxQueries bounds the queries of a call.
	maxQueries = 1 << 10
	// planYields is how often a call lets others join, at most.
	planYields = 16
)

// planQueue are the queries to one node.
type planQueue struct {
	*Plans
	peer string

	mu   sync.Mutex
	next *planBatch // takes queries; nil while none waits
	turn *planBatch // that next waits for, or next itself while it is about to leave; nil for none
	last *planBatch // that has left; its answers, about planBytes, are kept for those who come late
}

// planBatch is a call with the queries that waited when it began.
type planBatch struct {
	queries [][]byte
	place   map[string]int // of each query in queries
	joined  int            // queries, and those that equal them
	bytes   uint64         // that the queries ask for
	began   time.Time      // before the call; what is above does not change any more

	done    chan struct{} // closed when the call is over, and what follows does not change any more
	answers [][]byte      // an empty one: ask again, alone
	err     error

	alone map[int]*planBatch // calls that ask again; belongs to the queue's lock
}

// join puts a query into the next call, or finds it in the last one if that began after since.
func (q *planQueue) join(query []byte, size uint64, since time.Time) (b *planBatch, place int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !since.IsZero() && q.last != nil && q.last.began.After(since) {
		if place, asked := q.last.place[string(query)]; asked {
			return q.last, place
		}
	}
	if q.next == nil {
		q.next = &planBatch{place: make(map[string]int), done: make(chan struct{})}
	}
	b = q.next
	place = b.add(query, size)
	if b.bytes >= planBytes || len(b.queries) == maxQueries {
		q.next = nil
	}
	switch {
	case q.turn == nil:
		q.turn = b
		go q.send(b)
	case q.next == nil && q.turn != b: // a full one waits for nobody
		go q.send(b)
	}
	return b, place
}

func (b *planBatch) add(query []byte, size uint64) (place int) {
	b.joined++
	place, asked := b.place[string(query)]
	if !asked {
		place = len(b.queries)
		b.place[string(query)] = place
		b.queries = append(b.queries, query)
		b.bytes += size
	}
	return place
}

func (q *planQueue) send(b *planBatch) {
	q.gather(b)
	late := time.AfterFunc(planTurn, func() { q.pass(b) })
	defer late.Stop()
	q.carry(b)
	q.pass(b)
}

func (q *planQueue) carry(b *planBatch) {
	ctx, cancel := context.WithTimeout(context.Background(), planTimeout)
	defer cancel()
	b.answers, b.err = q.call(ctx, q.peer, b.queries)
	close(b.done)
}

// wait returns the answer to a query.
func (b *planBatch) wait(ctx context.Context, place int) ([]byte, error) {
	select {
	case <-b.done:
		return b.answers[place], b.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// again returns the call that repeats a query of b which has no answer, alone, for all its readers.
func (q *planQueue) again(b *planBatch, place int) *planBatch {
	q.mu.Lock()
	defer q.mu.Unlock()
	a := b.alone[place]
	if a == nil {
		a = &planBatch{queries: b.queries[place : place+1], done: make(chan struct{})}
		if b.alone == nil {
			b.alone = make(map[int]*planBatch)
		}
		b.alone[place] = a
		go q.carry(a)
	}
	return a
}

// gather yields for as long as queries join, so that all readers whom one event has woken share the
// call. Nobody joins after it.
func (q *planQueue) gather(b *planBatch) {
	for range planYields {
		before := q.size(b)
		runtime.Gosched()
		if q.size(b) == before {
			break
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.next == b {
		q.next = nil
	}
	b.began, q.last = time.Now(), b
}

func (q *planQueue) size(b *planBatch) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return b.joined
}

// pass gives the turn to the next batch, if b has it.
func (q *planQueue) pass(b *planBatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.turn != b {
		return
	}
	if q.turn = q.next; q.next != nil {
		go q.send(q.next)
	}
}
