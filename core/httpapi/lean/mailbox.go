package lean

import (
	"sync"
	"sync/atomic"

	"ursula/core/base/dirty"
	"ursula/core/base/socket"
)

// message is a notification to a loop from another goroutine.
type message struct {
	kind     messageKind
	conn     *conn
	exchange *exchange // set if kind is completed
}

type messageKind uint8

const (
	opened    messageKind = iota // the connection is new
	completed                    // the exchange's response can be written
	returned                     // the goroutine that had the connection is done with it
	expired                      // the connection's timer has fired
	closed                       // the listener or the server has closed the connection
	stopped                      // the server has no connections left, and accepts none
)

// mailbox is where a loop waits for messages and for input on its sockets. It holds at most a few
// messages for each connection, and one for each request in progress.
type mailbox struct {
	poller *socket.Poller // nil if sockets cannot be polled
	wake   chan struct{}  // used instead of poller.Wake if poller is nil

	sleeping atomic.Bool // the loop has found no messages, and has not been woken since

	mu       sync.Mutex
	messages []message
}

// post sends a message to the loop, and wakes it. It does not block.
func (b *mailbox) post(m message) {
	b.put(m)
	b.notify()
}

// put queues a message without waking the loop.
func (b *mailbox) put(m message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.messages = append(b.messages, m)
}

// notify wakes the loop if it sleeps.
func (b *mailbox) notify() {
	switch {
	case !b.sleeping.CompareAndSwap(true, false):
	case b.poller != nil:
		b.poller.Wake()
	default:
		dirty.Wake(b.wake)
	}
}

// wait returns the sockets with new input. It blocks until there is one, or a message.
func (b *mailbox) wait() []socket.Event {
	b.mu.Lock()
	sleep := len(b.messages) == 0
	b.sleeping.Store(sleep)
	b.mu.Unlock()
	defer b.sleeping.Store(false)
	switch {
	case b.poller != nil && sleep:
		return b.poller.Wait()
	case b.poller != nil:
		return b.poller.Poll()
	case sleep:
		<-b.wake
	}
	return nil
}

// take removes all messages. used is the result of the last call, whose memory is reused.
func (b *mailbox) take(used []message) []message {
	clear(used)
	b.mu.Lock()
	defer b.mu.Unlock()
	taken := b.messages
	b.messages = used[:0]
	return taken
}
