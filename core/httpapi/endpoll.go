package httpapi

import (
	"context"
	"net/http"
	"time"
)

// The official Python client 0.1.0 ignores Stream-Closed, and repeats its long-poll at the end of a closed stream as
// fast as it is answered. It does echo cursors. So the cursor of such a response counts how often the client has been
// told, and limits its rate on any node or edge without state in the server.
const (
	endCursors = 9_000_000_000_000_000 // the count is added to it; larger than any interval, and less than maxInteger
	endBurst   = 3                     // responses that a client gets at once
	endPause   = time.Second           // before each further one
)

// parseCursor returns the interval that a cursor names, or its count of responses at the end of a closed stream.
// Both are 0 if the cursor is not one of ours.
func parseCursor(text string) (interval, ends uint64) {
	cursor, _ := parseInteger(text, maxInteger)
	if cursor > endCursors && cursor <= endCursors+endBurst {
		return 0, cursor - endCursors
	}
	return cursor, 0
}

// paceEnd completes the headers of a long-poll at the end of a closed stream, for a client that has had ends such
// responses. After endBurst it first waits for endPause, the timeout or a drain.
func (h *Handler) paceEnd(ctx context.Context, head http.Header, ends uint64, timeout <-chan time.Time) {
	if ends < endBurst {
		head[hStreamCursor] = formatCursor(endCursors + ends + 1)
		return
	}
	head["Cache-Control"] = noStore // a cache would repeat the response without a pause
	select {
	case <-time.After(endPause):
	case <-timeout:
	case <-h.stop.Done():
	case <-ctx.Done():
	}
}
