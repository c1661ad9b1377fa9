package group

import (
	"fmt"

	"ursula/core/stream"
)

// take removes the next batch from the queue, which is not empty.
func (b *Batcher) take() []*proposal {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, size := 0, 0
	for n < len(b.queue) && n < maxBatchCommands {
		c := b.queue[n].command
		if size += weight(c); n > 0 && size > b.limit {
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

// weight estimates how many bytes of an entry a command takes.
func weight(c *stream.Command) int {
	return len(c.Data) + len(c.Attributes) + len(c.Name) + len(c.Producer.ID) + len(c.Seq) + (1+len(c.Appends))*commandOverhead
}

// commandOverhead is the size of a command without its data and names.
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

// encode makes a new buffer for each entry: the log keeps the buffer, and the decoded
// commands share it.
func encode(batch []*proposal) []byte {
	size := 1
	for _, p := range batch {
		size += weight(p.command)
	}
	entry := stream.BeginBatch(make([]byte, 0, size))
	for _, p := range batch {
		entry = stream.AppendToBatch(entry, p.command)
	}
	return entry
}
