package awareness

import (
	"time"

	"ursula/core/stream"
)

// document is one incarnation of a stream, with its channels on this server. It is in Hub.documents
// while it has a channel. Hub.mu guards it.
type document struct {
	hub      *Hub
	name     stream.Name
	id       uint64    // stream.Info.ID
	verified time.Time // when the last lookup that found it began
	channels map[string]*channel

	probe *probe    // nil unless the bus listens to the stream
	read  time.Time // when it last had a reader
}

// isTrusted reports whether the stream was seen to exist less than trust ago. d may be nil.
func (d *document) isTrusted(now time.Time, trust time.Duration) bool {
	return d != nil && now.Sub(d.verified) < trust
}

// open returns a channel. If that is new, the client is charged for it.
func (d *document) open(client, name string, now time.Time) (*channel, error) {
	h, c := d.hub, d.channels[name]
	if c == nil {
		c = &channel{document: d, name: name, last: clock(h.now())}
		c.claim = h.channels.Claim(client, c)
		// Add the channel first, so that evicting the document's other channels does not drop the
		// document.
		d.channels[name] = c
		h.documents[d.name] = d
		if !h.grow(&c.claim, 1) {
			c.drop()
			return nil, errChannels
		}
		h.scheduleSweep()
	}
	c.used = now
	return c, nil
}

// remove forgets a channel, and with the last one the document.
func (d *document) remove(c *channel) {
	delete(d.channels, c.name)
	if len(d.channels) == 0 {
		d.stopListening()
		delete(d.hub.documents, d.name)
	}
}

func (d *document) drop() {
	for _, c := range d.channels {
		c.drop()
	}
}

func (d *document) sweep(now time.Time) {
	for _, c := range d.channels {
		c.trim(now, retention)
		if len(c.readers) > 0 {
			d.read = now
		} else if now.Sub(c.used) >= linger {
			c.drop()
		}
	}
	if now.Sub(d.read) >= linger {
		d.stopListening()
	}
}
