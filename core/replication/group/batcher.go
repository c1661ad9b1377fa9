package group

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/base/trace"
	"ursula/core/stream"
)

// Size limits of a batch and of the queue.
const (
	maxBatchCommands  = 1024
	maxBatchBytes     = 4 << 20
	maxQueuedCommands = 32 << 10
	maxQueuedBytes    = 64 << 20

	// Once the queue holds maxQueuedBytes, it rejects commands with more than smallCommand bytes of data. It still
	// accepts smaller ones until it holds maxQueuedCommands, so that large commands cannot crowd out small ones.
	smallCommand = 4 << 10
)

// Submit replicates one encoded entry and returns the results of its commands in order. It takes ownership of entry.
type Submit func(entry []byte) ([]stream.Result, error)

// Batcher packs waiting commands into one entry and submits one entry at a time. It adds no delay: it forms the next
// entry as soon as the last one is done, from all commands that arrived in the meantime. When no entry is in flight,
// the proposer submits its command on its own goroutine, which saves a goroutine switch.
type Batcher struct {
	submit Submit
	pace   func() // waits until the log can take an entry; may be nil
	limit  int    // maximum size of an entry with several commands

	tracer     trace.Tracer // nil: no tracing
	attributes []trace.Attribute
	submitting atomic.Pointer[Timings] // timings of the entry in flight, if it is traced

	replies []Reply // scratch space of the goroutine that processes a batch

	mu     sync.Mutex
	queue  []*proposal
	bytes  int           // total data size of the queued commands
	busy   bool          // a batch is in flight
	closed bool          // new proposals are rejected
	idle   chan struct{} // closed once Close was called and no batch is in flight
}

// NewBatcher returns a batcher that passes each log entry to the given function.
func NewBatcher(submit Submit) *Batcher {
	return &Batcher{submit: submit, limit: maxBatchBytes, idle: make(chan struct{})}
}

// Limit sets the maximum size of a log entry that holds several commands. A single command that is larger gets an entry
// of its own. Call Limit before the first Propose.
func (b *Batcher) Limit(bytes int) { b.limit = min(bytes, maxBatchBytes) }

// Pace sets a function that the batcher calls before it forms a log entry. The function should block while the journal
// is writing entries of other groups, so that more commands can join the new entry meanwhile. This adds no latency,
// because the new entry would have to wait for that write anyway. Call Pace before the first Propose.
func (b *Batcher) Pace(pace func()) { b.pace = pace }

// Propose queues a command and waits for its result. If ctx ends first, Propose returns an error that wraps
// ErrUnknownOutcome and ctx's cause.
//
// There is one exception. If no batch is in flight, the calling goroutine submits the next batch itself. Propose then
// returns only when that batch is done, even if ctx ends earlier.
func (b *Batcher) Propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	p := &proposal{command: c, traced: b.trace(ctx), done: make(chan struct{}, 1)}
	first, err := b.enqueue(p)
	if err != nil {
		p.traced.abandon(err)
		return stream.Result{}, err
	}
	if first {
		buggify.Delay("group: between queueing a command and processing its batch")
		b.runOnce()
	}
	if !p.wait(ctx) {
		err := fmt.Errorf("%w: %w", ErrUnknownOutcome, context.Cause(ctx))
		p.traced.abandon(err)
		return stream.Result{}, err
	}
	p.traced.end(p.err)
	return p.result, p.err
}

// Close makes the batcher refuse new proposals, and waits until all accepted ones have an outcome. It may be called
// more than once.
func (b *Batcher) Close() {
	b.mu.Lock()
	if !b.closed && !b.busy {
		close(b.idle)
	}
	b.closed = true
	b.mu.Unlock()
	<-b.idle
}

// enqueue adds p to the queue. It returns true if no batch was in flight. The caller is then responsible for processing
// the next batch.
func (b *Batcher) enqueue(p *proposal) (first bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.closed:
		return false, ErrShutdown
	case len(b.queue) >= maxQueuedCommands, b.bytes >= maxQueuedBytes && len(p.command.Data) > smallCommand:
		return false, ErrOverloaded
	}
	b.queue = append(b.queue, p)
	b.bytes += len(p.command.Data)
	first = !b.busy
	b.busy = true
	return first, nil
}

// runOnce processes one batch on the goroutine that called Propose. That goroutine's command is the first in the batch.
// If more commands are queued when the batch is done, runOnce starts a new goroutine for them, so that Propose can
// return.
func (b *Batcher) runOnce() {
	b.linger()
	b.process(b.take())
	if b.pending() {
		go b.run()
	}
}

// run processes batches until the queue is empty.
func (b *Batcher) run() {
	for b.pending() {
		b.linger()
		b.process(b.take())
	}
}

// linger gives more commands a chance to join the next log entry. It first waits while the journal is busy (see Pace).
// That adds no latency, because the entry would have to wait for the journal anyway. It then yields the processor once,
// so that goroutines that are about to propose can queue their commands.
func (b *Batcher) linger() {
	if b.pace != nil {
		b.pace()
	}
	runtime.Gosched()
}

// pending reports whether commands wait in the queue. If none do, it marks the batcher as idle.
func (b *Batcher) pending() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.queue) > 0 {
		return true
	}
	invariants.Check(b.bytes == 0, "an empty queue counts no bytes")
	b.busy = false
	if b.closed {
		close(b.idle)
	}
	return false
}

// take removes the next batch from the queue, which is not empty.
func (b *Batcher) take() []*proposal {
	b.mu.Lock()
	defer b.mu.Unlock()
	invariants.Check(b.busy && len(b.queue) > 0, "only the busy goroutine takes a batch, and never an empty one")
	n, size := 0, 0
	for n < len(b.queue) && n < maxBatchCommands {
		c := b.queue[n].command
		if size += encodedSize(c); n > 0 && size > b.limit {
			break
		}
		b.bytes -= len(c.Data)
		n++
	}
	if n == len(b.queue) {
		batch := b.queue
		b.queue = nil
		return batch
	}
	batch := b.queue[:n:n]
	b.queue = b.queue[n:]
	return batch
}

// encodedSize estimates the size of a command in a log entry, in bytes.
func encodedSize(c *stream.Command) int {
	return len(c.Data) + len(c.Attributes) + len(c.Name) + len(c.Producer.ID) + len(c.Seq) + len(c.Identity) + (1+len(c.Appends))*commandOverhead
}

// commandOverhead estimates the encoded size of a command in bytes, apart from the variable-length fields that
// encodedSize counts.
const commandOverhead = 128

// process submits a batch as one entry and answers its proposals.
func (b *Batcher) process(batch []*proposal) {
	timings := b.timingsOf(batch)
	entry := encode(batch)
	if timings != nil {
		timings.entry = entry
		b.submitting.Store(timings)
	}
	results, err := b.submit(entry)
	if timings != nil {
		b.submitting.Store(nil)
	}
	if err == nil && len(results) != len(batch) {
		err = fmt.Errorf("%w: %d results for %d commands", ErrUnknownOutcome, len(results), len(batch))
	}
	for i, p := range batch {
		if p.err = err; err == nil {
			p.result = results[i]
			p.traced.attach(timings)
		}
	}
	b.answer(batch)
}

// encode encodes a batch as one log entry. It allocates a new buffer each time, because the log keeps the buffer, and
// the decoded commands point into it.
func encode(batch []*proposal) []byte {
	size := 1
	for _, p := range batch {
		size += encodedSize(p.command)
	}
	entry := stream.BeginBatch(make([]byte, 0, size))
	for _, p := range batch {
		entry = stream.AppendToBatch(entry, p.command)
	}
	return entry
}

// proposal is a command that is queued or in flight in a Batcher.
type proposal struct {
	command *stream.Command
	traced  *traced // nil unless the request is traced
	reply   Reply   // set by Begin; nil for Propose, which waits on done
	result  stream.Result
	err     error
	done    chan struct{} // receives one value when result and err are set
}

// wait blocks until the proposal has an outcome or ctx ends, and reports whether it has an outcome. If both have
// happened, it returns true.
func (p *proposal) wait(ctx context.Context) bool {
	select {
	case <-p.done:
		return true
	case <-ctx.Done():
	}
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Reply receives the outcome of an asynchronous proposal (see Begin). The batcher calls each method once, on the
// goroutine that answers all proposals of an entry, so the methods must not block.
type Reply interface {
	// Outcome receives the result or error that Propose would return.
	Outcome(r stream.Result, err error)
	// Send is called when every proposal of the entry has its outcome, so that the answers
	// can be sent together.
	Send()
}

// Begin queues a command without waiting, and later passes the outcome to reply. Unlike Propose, it does not occupy a
// goroutine while the command is in flight. If Begin returns an error, the command was not queued, and reply is not
// called.
func (b *Batcher) Begin(c *stream.Command, reply Reply) error {
	first, err := b.enqueue(&proposal{command: c, reply: reply})
	if err != nil {
		return err
	}
	if first {
		go b.run()
	}
	return nil
}

// answer delivers the outcomes of a batch.
func (b *Batcher) answer(batch []*proposal) {
	for _, p := range batch {
		if p.reply == nil {
			p.done <- struct{}{}
			continue
		}
		p.reply.Outcome(p.result, p.err)
		b.replies = append(b.replies, p.reply)
	}
	for _, r := range b.replies {
		r.Send()
	}
	clear(b.replies)
	b.replies = b.replies[:0]
}
