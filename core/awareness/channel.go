package awareness

import (
	"time"

	"github.com/cespare/xxhash/v2"

	"ursula/core/base/fair"
)

const (
	// maxChannelBytes bounds the memory of one channel's retained messages.
	maxChannelBytes = 256 << 10

	// messageOverhead estimates the memory of a retained message besides its packet, and
	// senderOverhead that of a sender.
	messageOverhead = 96
	senderOverhead  = 256

	// A client may send rate messages a second to a channel, with a burst of as many. Each rateUnit
	// bytes count as a message.
	rate     = 500
	rateUnit = 1 << 10
)

// Message is a message of a channel. Its Data must not be modified.
type Message struct {
	Position uint64 // a reader at this position has received the message
	Data     []byte
	// Age is how long the message had been retained when its Reader was opened; 0 if it came later.
	Age time.Duration
}

// retained is a message in a channel.
type retained struct {
	Message
	sender  *sender
	arrived time.Time
	size    int
}

// channel holds the recent messages of a channel, and its readers on this server. Hub.mu guards it.
type channel struct {
	document *document
	name     string
	claim    fair.Claim // claim on Hub.channels
	dropped  bool

	last     uint64 // no reader has seen a higher position
	messages []retained
	bytes    int
	senders  map[uint64]*sender
	readers  map[*Reader]struct{}

	used      time.Time
	announced time.Time // when its existence was last announced to the other servers
}

// clock returns the position for a time: microseconds since 1970.
func clock(now time.Time) uint64 { return uint64(max(1, now.UnixMicro())) }

// post adds a message of a client of this server, and passes it to the other servers.
func (c *channel) post(client string, data []byte, now time.Time) (position uint64, err error) {
	d := c.document
	p := packet{kind: kindMessage, key: c.key(), id: d.id, value: max(c.last+1, clock(d.hub.now())), origin: xxhash.Sum64String(client), data: data}
	s, cost := c.sender(p.origin), (len(data)+rateUnit-1)/rateUnit
	if !s.mayPost(cost, now) {
		return 0, errRate
	}
	encoded := p.encode()
	if !c.add(s, &p, now) {
		return 0, errMemory
	}
	s.charge(cost, now)
	c.used = now
	if now.Sub(c.announced) >= announceInterval {
		c.announceCreation(now)
	}
	d.hub.count.Posted.Add(1)
	if !d.hub.bus.Send(d.name, encoded) {
		d.hub.count.Dropped.Add(1)
	}
	return c.last, nil
}

func (c *channel) key() Key { return Key{c.document.name, c.name} }

// add retains a message and wakes the readers. It returns false if there is no memory for it.
//
// The message keeps the position that its first server gave it, unless a reader here may have
// passed that.
func (c *channel) add(s *sender, p *packet, now time.Time) bool {
	size := p.size() + messageOverhead
	for c.bytes+size > maxChannelBytes {
		c.dropOldest()
	}
	if !s.reserve(size, now) {
		return false
	}
	c.last = max(c.last+1, p.value)
	c.messages, c.bytes = append(c.messages, retained{Message{Position: c.last, Data: p.data}, s, now, size}), c.bytes+size
	c.wake()
	return true
}

func (c *channel) wake() {
	for r := range c.readers {
		r.wake()
	}
}

func (c *channel) dropOldest() {
	m := &c.messages[0]
	c.bytes -= m.size
	m.sender.release(m.size)
	*m = retained{}
	c.messages = c.messages[1:]
	if len(c.messages) == 0 {
		c.messages = nil
	}
}

// trim drops the messages of at least the given age, and the senders that are idle.
func (c *channel) trim(now time.Time, age time.Duration) {
	for len(c.messages) > 0 && now.Sub(c.messages[0].arrived) >= age {
		c.dropOldest()
	}
	for _, s := range c.senders {
		if s.isIdle(now) {
			s.drop()
		}
	}
	if len(c.senders) == 0 {
		c.senders = nil
	}
}

// Evict implements fair.Holder.
func (c *channel) Evict() bool {
	h := c.document.hub
	h.evicted = append(h.evicted, c)
	return true
}

// drop removes the channel from the hub. Its readers must open it again.
func (c *channel) drop() {
	for _, s := range c.senders {
		s.claim.Release()
	}
	c.dropped, c.messages, c.senders = true, nil, nil
	c.claim.Release()
	c.document.remove(c)
	c.wake()
}
