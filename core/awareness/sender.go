package awareness

import (
	"slices"
	"strconv"
	"time"

	"ursula/core/base/fair"
)

// sender tracks the memory and the message rate of one client in one channel. Hub.mu guards it.
type sender struct {
	channel *channel
	client  uint64     // hash of its name, which is the same on all servers
	claim   fair.Claim // claim on Hub.retained
	// bytes is the size of the claim: its messages and senderOverhead; 0 while it is not in
	// channel.senders.
	bytes int
	paid  time.Time // when the leaky bucket of its rate limit is empty again
}

// sender returns the sender of a client. The channel keeps a new one once it has reserved memory.
func (c *channel) sender(client uint64) *sender {
	s := c.senders[client]
	if s == nil {
		s = &sender{channel: c, client: client}
		s.claim = c.document.hub.retained.Claim(strconv.FormatUint(client, 36), s)
	}
	return s
}

func (s *sender) paidAfter(cost int, now time.Time) time.Time {
	return now.Add(max(0, s.paid.Sub(now)) + time.Duration(cost)*time.Second/rate)
}

func (s *sender) mayPost(cost int, now time.Time) bool {
	return s.paidAfter(cost, now).Sub(now) <= time.Second
}

func (s *sender) charge(cost int, now time.Time) { s.paid = s.paidAfter(cost, now) }

// reserve claims memory for a message. If none is free, it drops old messages first, and then those
// of larger users.
func (s *sender) reserve(size int, now time.Time) bool {
	c, h := s.channel, s.channel.document.hub
	if h.retained.Free() < int64(size+senderOverhead) {
		h.reclaim(now) // this may drop s
	}
	if s.bytes == 0 {
		size += senderOverhead
	}
	if !h.grow(&s.claim, int64(size)) {
		return false
	}
	if c.senders == nil {
		c.senders = make(map[uint64]*sender)
	}
	c.senders[s.client] = s
	s.bytes += size
	return true
}

func (s *sender) release(size int) {
	s.bytes -= size
	s.claim.Shrink(int64(s.bytes))
}

func (s *sender) isIdle(now time.Time) bool { return s.bytes == senderOverhead && !s.paid.After(now) }

// Evict implements fair.Holder.
func (s *sender) Evict() bool {
	h := s.channel.document.hub
	h.evicted = append(h.evicted, s)
	return true
}

// drop removes the sender and its messages from the channel.
func (s *sender) drop() {
	c := s.channel
	if s.bytes > senderOverhead {
		c.messages = slices.DeleteFunc(c.messages, func(m retained) bool { return m.sender == s })
		c.bytes -= s.bytes - senderOverhead
	}
	s.release(s.bytes)
	delete(c.senders, s.client)
}
