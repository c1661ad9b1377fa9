package httpapi

import (
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"ursula/core/store"
)

// caching holds one Cache-Control value for each kind of response to a read. caching.control
// chooses the value for a page.
type caching struct {
	page  []string // a page that never changes, because the URL's offset identifies its bytes
	first []string // a page from position 0, which changes if the stream is recreated
	// tail is for a page that must be revalidated on each use, such as one that ends at an open
	// stream's tail.
	tail []string
	// poll is for a long-poll response at an open stream's tail; a cache may give it to all clients
	// that wait.
	poll   []string
	events []string // SSE
}

// neverStale holds the Cache-Control directives that forbid a cache to serve an expired response
// when the server fails. CloudFront needs stale-if-error=0 in addition to must-revalidate.
const neverStale = ", must-revalidate, stale-if-error=0"

// Cache-Control values of SSE. no-transform turns off the compression of Express and Next.js, which
// holds events back until its buffer is full.
var (
	openEvents     = []string{"no-cache, no-transform"}
	privateEvents  = []string{"private, no-cache, no-transform"}
	unstoredEvents = []string{"no-store, no-transform"}
)

// cachings holds three sets of Cache-Control values: for responses that anybody may read, for
// responses that depend on the client's credential, and for responses that no cache may keep.
type cachings struct{ open, private, none caching }

func newCachings(o *Options) *cachings {
	c := &cachings{
		open: caching{
			page:   []string{"public, max-age=60"},
			first:  []string{"public, max-age=5" + neverStale},
			tail:   []string{"public, max-age=0" + neverStale},
			poll:   []string{"public, max-age=0, s-maxage=1" + neverStale},
			events: openEvents,
		},
		private: caching{
			page:   []string{"private, max-age=60"},
			first:  []string{"private, max-age=5"},
			tail:   []string{"private, max-age=0, must-revalidate"},
			poll:   []string{"private, max-age=0, must-revalidate"},
			events: privateEvents,
		},
		none: caching{noStore, noStore, noStore, noStore, unstoredEvents},
	}
	switch {
	case o.Uncached:
		c.open, c.private = c.none, c.none
	case o.Private:
		c.open = c.private
		c.open.events = openEvents
	}
	return c
}

// of returns the Cache-Control values for a response to q. For a private response it also adds
// Authorization to the Vary header, because a browser's cache could otherwise serve the response to
// another user of that browser.
//
// A response to a URL with an access token is never stored. A browser would keep it and the token
// on disk after its user has signed out, and some clients of signed URLs, such as the official AI
// transport, cannot be told to bypass the cache.
func (c *cachings) of(head http.Header, q *query) *caching {
	set := &c.open
	if q.grant.Private {
		vary(head, byAuthorization)
		set = &c.private
	}
	if q.hasToken {
		return &c.none
	}
	return set
}

// control returns the Cache-Control value for a page that answers q.
//
// A long max-age is safe only if the URL can never refer to other bytes. But a stream can be
// deleted and created again under the same name. So a page gets a long max-age only if the offset
// in the URL contains this stream's own incarnation, the number that tells such streams apart. Two
// kinds of offsets do not:
//   - offsets in the format of release 0.1, which contain no incarnation;
//   - offsets in the inherited part of a fork. They contain the source's incarnation, and so would
//     also be valid for a later fork of the same name.
//
// A page of a stream with a TTL must be revalidated on each use. Each read renews the TTL, and so
// must reach the server.
func (c *caching) control(q *query, page *store.Page) []string {
	switch from := page.Info.Resolve(q.from); {
	case q.now:
		return noStore
	case page.AtTail && !page.Info.Closed && q.mode == longPoll:
		return c.poll
	case page.AtTail && !page.Info.Closed, page.Info.Expiry.TTL >= 0:
		return c.tail
	case q.earliest() && page.From > 0, page.Info.Folded:
		// A trim or the next fold may invalidate a cached page's next offset.
		return c.tail
	case page.Prepended(): // a newer snapshot changes the page
		return c.tail
	case from.Position == 0:
		return c.first
	case from.Legacy(), from.Position <= page.Info.Base:
		return c.tail
	}
	return c.page
}

// A client copies the Stream-Cursor header of a live response into its next URL. The value keeps
// changing, so that a cache cannot answer with an old response (PROTOCOL.md 10.1).
//
// The value is normally a clock that ticks once per cursorInterval. If the client's value has
// already reached that clock, cursors.next returns a higher value than the client's, by at most
// maxJitter.
const (
	cursorInterval = 20 * time.Second
	maxJitter      = uint64(time.Hour / cursorInterval)
)

// cursorEpoch is the time from which Stream-Cursor values count intervals: 2024-10-09T00:00:00Z, in
// Unix seconds.
const cursorEpoch = 1728432000

// cursors computes the Stream-Cursor header of live responses. A client copies that value into its
// next URL, so that a cache does not answer with an old response.
type cursors struct{ now func() time.Time }

// interval returns the Stream-Cursor value for the current time. It is the number of whole periods
// of 20 s (cursorInterval) that have passed since cursorEpoch.
func (c cursors) interval() uint64 {
	return uint64(max(0, c.now().Unix()-cursorEpoch)) / uint64(cursorInterval/time.Second)
}

// next returns the Stream-Cursor value for a response at the given stream position. client is the
// cursor value that the client sent in its request, or 0 if it sent none. The result must be
// greater than that value. Otherwise the client could repeat its URL, and get the same response
// from a cache again.
//
// Normally the result is c.interval(), which grows by one every 20 s. If the client's value has
// already reached that number, next counts up from the client's value to the first one that isStop
// accepts. All clients at one position stop at the same values. So clients that sent different
// values soon get the same one, and a cache can collapse their requests.
func (c cursors) next(client, position uint64) uint64 {
	now := c.interval()
	if client < now {
		return now
	}
	last := client + maxJitter
	for client++; client < last && !isStop(client, position); client++ {
	}
	return client
}

// isStop selects the Stream-Cursor values that cursors.next may return when it counts up from a
// client's value. It accepts a pseudo-random quarter of all values. The selection depends only on
// the stream position, so it is the same for all clients at that position. These clients soon reach
// the same value, and then request the same URL, which a cache can answer with one entry.
func isStop(cursor, position uint64) bool {
	return rand.NewPCG(position, cursor).Uint64()%4 == 0
}

func formatCursor(cursor uint64) []string {
	return []string{strconv.FormatUint(cursor, 10)}
}

// matches reports whether an If-None-Match header, given as its lines, contains the given entity
// tag or "*". It uses weak comparison (RFC 9110, 13.1.2). In a malformed list, only the tags before
// the syntax error are compared.
func matches(lines []string, tag string) bool {
	for _, line := range lines {
		if matchesLine(line, tag) {
			return true
		}
	}
	return false
}

func matchesLine(line, tag string) bool {
	for {
		line = strings.TrimLeft(line, " \t,")
		if strings.HasPrefix(line, "*") {
			return strings.Trim(line, "* \t") == ""
		}
		line = strings.TrimPrefix(line, "W/")
		candidate, rest, ok := cutTag(line)
		switch {
		case !ok:
			return false
		case candidate == tag:
			return true
		}
		line = rest
	}
}

// cutTag splits a list of entity tags into the quoted tag at its start and the rest. ok is false if
// the list does not begin with a complete quoted tag.
func cutTag(list string) (tag, rest string, ok bool) {
	if !strings.HasPrefix(list, `"`) {
		return "", "", false
	}
	end := strings.IndexByte(list[1:], '"')
	if end < 0 {
		return "", "", false
	}
	return list[:end+2], list[end+2:], true
}
