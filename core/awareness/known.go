package awareness

import (
	"context"
	"time"
)

// A channel works whether or not it was created. But the Yjs protocol has Create and Delete say
// whether it existed, so all servers remember the names that were used. They may forget one early,
// which changes only that answer.
const (
	// Default is the channel that every stream has.
	Default = "default"

	knownFor         = time.Hour
	announceInterval = time.Minute // time between announcements of a channel that gets messages
	maxKnown         = 4 << 20     // bytes
	knownOverhead    = 192
)

// creation records when a channel was last created or announced.
type creation struct {
	id   uint64 // the stream's incarnation
	at   time.Time
	size int
}

// Memory implements lru.Sized.
func (c creation) Memory() int { return c.size }

// Create makes a channel known, and returns its position and whether it was known before.
func (h *Hub) Create(ctx context.Context, client string, key Key) (position uint64, known bool, err error) {
	err = h.use(ctx, client, key, 0, func(c *channel, now time.Time) error {
		position, known = c.last, c.isKnown(now)
		c.announceCreation(now)
		return nil
	})
	return position, known, err
}

// Delete makes all servers forget a channel and its messages. Its readers continue. It returns
// ErrUnknown if the channel was not known.
func (h *Hub) Delete(ctx context.Context, client string, key Key) error {
	return h.use(ctx, client, key, 0, func(c *channel, now time.Time) error {
		if !c.isKnown(now) {
			return ErrUnknown
		}
		h.announce(&packet{kind: kindDeleted, key: key, id: c.document.id}, now)
		return nil
	})
}

func (c *channel) isKnown(now time.Time) bool {
	created, ok := c.document.hub.known.Get(c.key())
	return c.name == Default || ok && created.id == c.document.id && now.Sub(created.at) < knownFor
}

func (c *channel) announceCreation(now time.Time) {
	c.announced = now
	if c.name != Default {
		c.document.hub.announce(&packet{kind: kindCreated, key: c.key(), id: c.document.id}, now)
	}
}

// announce applies the creation or deletion of a channel locally, and broadcasts it. h.mu is held.
func (h *Hub) announce(p *packet, now time.Time) {
	h.applyAnnouncement(p, now)
	h.bus.Announce(p.encode())
}

// applyAnnouncement applies the creation or deletion of a channel. h.mu is held.
func (h *Hub) applyAnnouncement(p *packet, now time.Time) {
	h.known.Remove(p.key)
	if p.kind == kindCreated {
		h.known.Add(p.key, creation{p.id, now, len(p.key.Stream) + len(p.key.Channel) + knownOverhead})
	} else if c := h.find(p); c != nil {
		c.announced = time.Time{}
		c.trim(now, 0)
	}
}
