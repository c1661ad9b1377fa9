package transport

import (
	"sync"

	"ursula/infra/rpc/transport/wire"
)

// longHistories has an element for each connection or stream that has room for long histories. Its
// capacity follows from Options.HistoryBytes.
type longHistories chan struct{}

func newLongHistories(bytes int64) longHistories {
	return make(longHistories, bytes/wire.LongHistoryBytes)
}

// offer is the highest version that one end can afford for a connection or a stream. That version
// is also all that the peer can make it hold.
type offer struct {
	version byte
	release func() // gives the room back; it may be called repeatedly
}

func withoutRoom(version byte) offer { return offer{version, func() {}} }

// offer returns highest with the room that it needs, or else the version before long histories.
func (l longHistories) offer(highest byte) offer {
	if highest < wire.WithLongHistory {
		return withoutRoom(highest)
	}
	select {
	case l <- struct{}{}:
		return offer{highest, sync.OnceFunc(func() { <-l })}
	default:
		return withoutRoom(wire.WithBlocks)
	}
}

// settle lowers an offer to the version that the peer has chosen, and gives the room back if that
// needs none.
func (o offer) settle(chosen byte) offer {
	if chosen < wire.WithLongHistory {
		o.release()
	}
	return offer{chosen, o.release}
}

// offerFor returns the offer for a connection in its handshake, up to highest. The room lasts until
// the connection is closed. One of ClassBulk needs none, because each stream has its own offer.
func (t *Transport) offerFor(o *opened, highest byte) offer {
	highest = min(highest, t.options.highest())
	if o.class == ClassBulk {
		return withoutRoom(highest)
	}
	room := t.longHistories.offer(highest)
	o.base.closed = room.release
	return room
}
