package httpapi

import (
	"fmt"
	"math"
	"net/url"
	"strings"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
)

// mode is the kind of read that a GET makes: a catch-up read, a long-poll, or SSE (events).
type mode uint8

const (
	catchUp mode = iota
	longPoll
	events
)

// query describes a GET of a stream. It holds the parsed URL parameters, the stream that the URL
// names, and the request's permission (access.Grant).
type query struct {
	target    target
	grant     access.Grant
	mode      mode
	from      stream.Offset
	now       bool
	waited    bool // a long-poll has resolved now to the offset in from
	hasOffset bool
	explicit  bool          // q.from was sent by the client, and is neither -1 nor "now"
	cursor    uint64        // 0 when absent or invalid
	timeout   time.Duration // timeout_ms; 0 when absent
	limit     uint64        // max_bytes; 0 when absent
	records   recordQuery
	lines     bool // JSON messages are wanted as lines, and not as an array
	// knowsEnd means that, if the stream is closed at q.from, the SSE client already knows (see
	// sse.AppendOpenID).
	knowsEnd bool
	hasToken bool // the URL contains an access token
}

// parseQuery parses the URL query of a GET of a stream. It ignores unknown parameters. It fails if
// a parameter such as offset, live or max_bytes is repeated, empty or malformed.
func parseQuery(raw string) (query, error) {
	var q query
	for raw != "" {
		var pair string
		pair, raw, _ = strings.Cut(raw, "&")
		key, value, _ := strings.Cut(pair, "=")
		if err := q.set(unescaped(key), unescaped(value)); err != nil {
			return q, err
		}
	}
	if q.mode != catchUp && !q.hasOffset && q.records.by == byOffset {
		return q, fmt.Errorf("%w: live needs an offset: add offset=-1 for the whole stream, or offset=now for new data only", errParameter)
	}
	return q, q.checkRecords()
}

func (q *query) set(key, value string) error {
	switch key {
	case "offset":
		return q.setOffset(value)
	case "live":
		return q.setMode(value)
	case "max_bytes":
		return q.setLimit(value)
	case "record":
		return q.setRecord(value)
	case "tail_records":
		return q.startAt(fromTail, value, key)
	case "max_records":
		return q.setMaxRecords(value)
	case "record_view":
		return q.setView(value)
	case "timeout_ms":
		return q.setTimeout(value)
	case "token":
		q.hasToken = true
	case "cursor":
		q.cursor, _ = parseInteger(value, maxInteger)
	}
	return nil
}

func (q *query) setOffset(value string) (err error) {
	if q.hasOffset {
		return fmt.Errorf("%w: offset is given twice", errParameter)
	}
	q.hasOffset = true
	switch value {
	case "-1":
	case "now":
		q.now = true
	default:
		if q.from, err = stream.ParseOffset(value); err != nil {
			return fmt.Errorf("%w: use -1 for the start, now for the end, or a Stream-Next-Offset that the server returned", err)
		}
		q.explicit = true
	}
	return nil
}

// notLive is the value of the live parameter that means the same as its absence.
const notLive = "false"

// isLive reports whether a query asks for a live read.
func isLive(query url.Values) bool { return query.Has("live") && query.Get("live") != notLive }

func (q *query) setMode(value string) error {
	if q.mode != catchUp {
		return fmt.Errorf("%w: live is given twice", errParameter)
	}
	switch value {
	case notLive:
	case "long-poll":
		q.mode = longPoll
	case "sse":
		q.mode = events
	default:
		return fmt.Errorf("%w: live=%.20q: use live=sse or live=long-poll", errParameter, value)
	}
	return nil
}

func (q *query) setLimit(value string) error {
	if q.limit > 0 {
		return fmt.Errorf("%w: max_bytes is given twice", errParameter)
	}
	limit, ok := parseInteger(value, maxInteger)
	if !ok || limit == 0 {
		return fmt.Errorf("%w: max_bytes=%.20q is not a number from 1 to %d", errParameter, value, uint64(maxInteger))
	}
	q.limit = limit
	return nil
}

// setTimeout parses the timeout_ms parameter. It does not refuse a number for being too small or
// too large: a long-poll waits for at least a millisecond, and never longer than the server's own
// timeout.
func (q *query) setTimeout(value string) error {
	ms, err := number(value, "timeout_ms")
	q.timeout = time.Duration(min(max(ms, 1), math.MaxInt32)) * time.Millisecond
	return err
}

// request returns the read that q asks for, of at most maxBytes bytes.
func (q *query) request(maxBytes uint64, searches store.Limiter) store.ReadRequest {
	r := store.ReadRequest{From: q.from, Now: q.now && !q.waited, Earliest: q.earliest(), Max: maxBytes, Live: q.mode != catchUp, Searches: searches}
	if q.limit > 0 {
		r.Max, r.Limited = min(maxBytes, q.limit), true
	}
	return r
}

// unescaped percent-decodes text. It returns malformed text unchanged; if that is the value of a
// known parameter, the parameter's parser rejects it.
func unescaped(text string) string {
	if !strings.ContainsAny(text, "%+") {
		return text
	}
	if plain, err := url.QueryUnescape(text); err == nil {
		return plain
	}
	return text
}
