package httpapi

import (
	"math/rand/v2"
	"strconv"
	"time"
)

// Cursors are numbers of intervals since an epoch (PROTOCOL.md 10.1).
const (
	cursorInterval = 20 * time.Second
	maxJitter      = uint64(time.Hour / cursorInterval)
)

// cursorEpoch is 2024-10-09T00:00:00Z, in Unix seconds.
const cursorEpoch = 1728432000

// interval is the number of the current interval.
func (h *Handler) interval() uint64 {
	return uint64(max(0, h.opts.Now().Unix()-cursorEpoch)) / uint64(cursorInterval/time.Second)
}

// nextCursor returns the cursor for a client at a position of a stream that sent its own, 0
// for none. It is the current interval or, if the client has that already, a later one.
// Otherwise a cache could answer the client with the same response again.
//
// How much later depends on the position alone: clients with different cursors soon have the
// same again, so that a cache can collapse their requests.
func (h *Handler) nextCursor(client, position uint64) uint64 {
	now := h.interval()
	if client < now {
		return now
	}
	last := client + maxJitter
	for client++; client < last && !isStop(client, position); client++ {
	}
	return client
}

// isStop reports whether clients at a position stop at a cursor when they need a later one.
// It is true for every fourth cursor, chosen at random.
func isStop(cursor, position uint64) bool {
	return rand.NewPCG(position, cursor).Uint64()%4 == 0
}

func formatCursor(cursor uint64) []string {
	return []string{strconv.FormatUint(cursor, 10)}
}
