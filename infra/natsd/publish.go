package natsd

import (
	"ursula/core/stream"

	"ursula/core/base/stats"
)

// outgoing is an event that waits to be published.
type outgoing struct {
	subject string
	origin  origin
	event   stream.Event
}

// Publish sends events that a group's leader has applied to the processes that subscribe to their
// streams. The goroutines that apply entries call it, so it never blocks: an event without
// subscribers costs a lookup, and events are dropped when the queue is full. It retains their Data
// until it is sent.
func (n *Node) Publish(group uint32, term uint64, events []stream.Event) {
	if n.account.TotalSubs() <= int(n.subCount.Load())+n.account.Interest(announcements) {
		n.count.NoInterest.Add(int64(len(events))) // no remote subscriptions
		return
	}
	for i := range events {
		n.offer(origin{group, term}, &events[i])
	}
}

func (n *Node) offer(o origin, e *stream.Event) {
	subject := subjectOf(e.Name)
	if !n.HasSubscribers(subject) {
		n.count.NoInterest.Add(1)
		return
	}
	out := outgoing{subject, o, *e}
	if len(e.Data) > n.opts.MaxData {
		out.event.Data = nil // bounds the queue's memory
	}
	select {
	case n.queue <- out:
	default:
		n.count.Dropped.Add(o.count())
	}
}

// HasSubscribers reports whether another process subscribes to a subject. It looks into the
// server's own table, which the routes keep current.
func (n *Node) HasSubscribers(subject string) bool {
	count := n.account.Interest(subject)
	return count > 1 || count == 1 && !n.subscribed(subject)
}

func (n *Node) send(subject string, message []byte) (ok bool) {
	conn := n.conn.Load()
	return conn != nil && conn.Publish(subject, message) == nil
}

func (n *Node) publishQueued() {
	var message []byte
	for {
		select {
		case o := <-n.queue:
			message = appendMessage(message[:0], o.origin, &o.event, n.opts.MaxData)
			if n.send(o.subject, message) {
				n.count.Published.Add(o.origin.count())
			} else {
				n.count.Dropped.Add(o.origin.count())
			}
		case <-n.done:
			return
		}
	}
}

// Stats count events since the start.
type Stats struct {
	Published  stats.Counter // sent to processes with interest
	Received   stats.Counter // delivered
	Dropped    stats.Counter // not published: the queue was full, or there was no connection
	NoInterest stats.Counter // not published: no other process watches the stream
	Refused    stats.Counter // arrived damaged or in an unknown version

	Routes int // servers of other nodes that this one is connected to now
}

// Stats returns the node's statistics.
func (n *Node) Stats() Stats {
	s := stats.Snapshot(&n.count)
	s.Routes = n.server.NumRemotes()
	return s
}
