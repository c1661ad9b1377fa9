package console

import (
	"net/http"
	"net/url"
	"strconv"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"ursula/core/httpapi"
)

// subscriptionsPerPage is how many subscriptions a bucket's page lists. Each takes a request that
// reads the tails of its streams.
const subscriptionsPerPage = 25

// subscription is what the public protocol says of a subscription. A list has only the fields up to
// Failure.
type subscription struct {
	ID      string
	Type    string
	Status  string
	Failure struct{ Message string }
	Holder  string
	Skipped int64 `json:"skipped_bytes"`
	Backlog *struct {
		Streams, Bytes int64
		Since          time.Time
	}
}

// subscriptionsPath returns the path of a bucket's subscriptions in the public protocol.
func subscriptionsPath(bucket string) string {
	if bucket == builtIn {
		return httpapi.Root + "__ds/subscriptions"
	}
	return httpapi.RootOf(bucket) + "__ds/subscriptions"
}

// subscriptions lists the bucket's subscriptions that the user may see, if there are any.
func (c *Console) subscriptions(r *http.Request, s search) g.Node {
	if isTyping(r) {
		return nil
	}
	path, after := subscriptionsPath(s.bucket), r.URL.Query().Get("subscriptions_after")
	var found struct {
		Subscriptions []subscription
		Next          string `json:"next_cursor"`
		More          bool   `json:"has_more"`
	}
	lookUp(r, 1, func(r *http.Request, _ int) {
		c.fetch(r, path, url.Values{"after": {after}, "limit": {strconv.Itoa(subscriptionsPerPage)}}, &found)
	})
	all := found.Subscriptions
	if len(all) == 0 {
		return nil
	}
	lookUp(r, len(all), func(r *http.Request, i int) { c.fetch(r, path+"/"+url.PathEscape(all[i].ID), nil, &all[i]) })
	page := func(after string) g.Node {
		return h.Href(Root + "?" + url.Values{"bucket": {s.bucket}, "subscriptions_after": {after}}.Encode() + "#subscriptions")
	}
	return h.Section(h.ID("subscriptions"), h.H2(plain("Subscriptions")), subscriptionTable(s.bucket, all, c.Now()),
		g.If(after != "" || found.More, h.Nav(h.Class("pages"), h.Aria("label", "Pages of subscriptions"),
			g.If(after != "", h.A(page(""), plain("First subscriptions"))),
			g.If(found.More, h.A(page(found.Next), plain("More subscriptions"))),
		)))
}

func column(class, name string) g.Node { return h.Th(h.Scope("col"), h.Class(class), plain(name)) }

func subscriptionTable(bucket string, all []subscription, now time.Time) g.Node {
	return h.Div(h.Class("scroll"), h.Table(
		h.THead(h.Tr(column("", "Name"), column("", "Status"), column("wide", "Holder"), column("number", "Backlog"), column("number", "Oldest work"))),
		h.TBody(g.Map(all, func(s subscription) g.Node {
			var oldest g.Node
			if s.Backlog != nil && s.Backlog.Streams > 0 {
				oldest = ago(s.Backlog.Since, now)
			}
			return h.Tr(
				h.Th(h.Scope("row"), h.A(h.Href(selection{bucket: bucket, id: s.ID}.link()), plain(s.ID)), badge(s.Type)),
				h.Td(s.status()),
				h.Td(h.Class("wide"), g.El("bdi", plain(s.Holder))),
				h.Td(h.Class("number"), plain(s.backlog())),
				h.Td(h.Class("number muted"), oldest),
			)
		})),
	))
}

func (s *subscription) status() g.Node {
	status := plain(s.Status)
	if s.Failure.Message != "" {
		status = h.Span(h.Class("bad cause"), plain(s.Status+": "+s.Failure.Message))
	}
	return g.Group{status, g.If(s.Skipped > 0, badge(size(s.Skipped)+" skipped"))}
}

func (s *subscription) backlog() string {
	switch {
	case s.Backlog == nil:
		return "unknown"
	case s.Backlog.Streams == 0:
		return "none"
	}
	return size(s.Backlog.Bytes) + " in " + counted(s.Backlog.Streams, "stream", "streams")
}
