package httpapi

import (
	"net/http"

	"ursula/core/store"
)

// caching holds the values of Cache-Control for the kinds of responses.
type caching struct {
	page   []string // bytes that the offset in the URL names for good
	first  []string // the beginning of the stream that has the name now
	tail   []string // ends at an open tail: the next append makes it outdated
	poll   []string // a long-poll that ends at an open tail: for those that wait for the same
	events []string // SSE
}

// neverStale forbids a cache to answer with an outdated response while the server fails. For
// CloudFront the first directive is not enough.
const neverStale = ", must-revalidate, stale-if-error=0"

// cachings are the values for responses that anybody may have, and for those that depend on
// the client's credential.
type cachings struct{ open, private caching }

func newCachings(o *Options) cachings {
	c := cachings{
		open: caching{
			page:   []string{"public, max-age=60"},
			first:  []string{"public, max-age=5" + neverStale},
			tail:   []string{"public, max-age=0" + neverStale},
			poll:   []string{"public, max-age=0, s-maxage=1" + neverStale},
			events: noCache,
		},
		private: caching{
			page:   []string{"private, max-age=60"},
			first:  []string{"private, max-age=5"},
			tail:   []string{"private, max-age=0, must-revalidate"},
			poll:   []string{"private, max-age=0, must-revalidate"},
			events: []string{"private, no-cache"},
		},
	}
	switch {
	case o.Uncached:
		none := caching{noStore, noStore, noStore, noStore, noStore}
		return cachings{none, none}
	case o.Private:
		c.open = c.private
		c.open.events = noCache
	}
	return c
}

// of returns the values for a response to q. The private cache of a browser may outlive the
// user, so a private response also varies by the credential.
func (c *cachings) of(head http.Header, q *query) *caching {
	if !q.grant.Private {
		return &c.open
	}
	vary(head, byClient)
	return &c.private
}

// control returns the value for a page that answers q.
//
// No cache may join bytes of two streams that had the same name one after the other. The
// offset in the URL prevents that if it names the stream's incarnation. In a fork's inherited
// part it names the source, from which another fork of that name may be made. A legacy offset names no incarnation.
//
// A stream with a sliding TTL lives as long as it is read, so the server has to know of each read.
func (c *caching) control(q *query, page *store.Page) []string {
	switch from := page.Info.Resolve(q.from); {
	case q.now:
		return noStore
	case page.AtTail && !page.Info.Closed && q.mode == longPoll:
		return c.poll
	case page.AtTail && !page.Info.Closed, page.Info.Expiry.TTL >= 0:
		return c.tail
	case q.earliest() && page.From > 0: // the next trim moves the start, and may remove the page's next offset
		return c.tail
	case from.Position == 0:
		return c.first
	case from.Incarnation != page.Info.Present():
		return c.tail
	}
	return c.page
}
