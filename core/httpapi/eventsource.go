package httpapi

import (
	"fmt"
	"io"
	"net/http"

	"ursula/core/httpapi/sse"
	"ursula/core/store"
)

// resume lets a Last-Event-ID override the offset: an EventSource reconnects with the URL
// that it began with.
func (q *query) resume(head http.Header) error {
	id, _ := header(head, hLastEventID)
	if id == "" {
		return nil
	}
	from, open, err := sse.ParseID(id)
	if err != nil {
		return fmt.Errorf("%w: Last-Event-ID: %w", errHeader, err)
	}
	q.from, q.explicit, q.now, q.knowsEnd = from, true, false, !open
	return nil
}

// noMoreEvents responds with 204, after which an EventSource does not reconnect.
func noMoreEvents(w http.ResponseWriter, page *store.Page) {
	defer page.Release()
	head := w.Header()
	head["Cache-Control"] = noStore
	vary(head, byLastEvent)
	setPosition(head, page)
	w.WriteHeader(http.StatusNoContent)
}

// isReconnect reports whether r is the reconnect of an EventSource, which stops for good at
// any status but 200.
func isReconnect(r *http.Request) bool {
	if r.Method != http.MethodGet || r.Header[hLastEventID] == nil {
		return false
	}
	q, err := parseQuery(r.URL.RawQuery)
	return err == nil && q.mode == events
}

// tryLater responds to a reconnect that cannot be served now.
func tryLater(w http.ResponseWriter) {
	head := w.Header()
	head["Content-Type"] = eventStream
	head["Cache-Control"] = noStore
	vary(head, byLastEvent)
	w.WriteHeader(http.StatusOK)
	_, _ = io.WriteString(w, sse.Later) // fails only if the client has left
}
