package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// selection says which pending streams of a subscription a page shows.
type selection struct {
	bucket, id string
	failing    bool
	// page counts from 0. The order changes while workers run, so a cursor would be no more stable.
	page int
}

func (s selection) link() string {
	q := url.Values{"id": {s.id}}
	if s.bucket != builtIn {
		q.Set("bucket", s.bucket)
	}
	if s.failing {
		q.Set("only", "failing")
	}
	if s.page > 0 {
		q.Set("page", strconv.Itoa(s.page))
	}
	return Root + "subscription?" + q.Encode()
}

// subscriptionDetails is a subscription with the fields that only its own page needs.
type subscriptionDetails struct {
	subscription
	Pattern string
	Lease   int64 `json:"lease_ttl_ms"`
	Streams []linkedStream
}

// linkedStream is a stream of a subscription.
type linkedStream struct {
	Path    string
	Bytes   int64     `json:"pending_bytes"`
	Since   time.Time `json:"pending_since"` // zero unless it is pending
	Attempt attempt
}

// attempt is what a worker has reported of the work at a stream's cursor.
type attempt struct {
	Count, Crashes int64
	Running        bool
	RetryIn        int64 `json:"retry_in_ms"`
	Error          string
}

// subscription serves the page of one subscription.
func (c *Console) subscription(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	s := selection{bucket: searchOf(r).bucket, id: q.Get("id"), failing: q.Get("only") == "failing", page: int(integer(q.Get("page")))}
	// Escaped dots keep an id from being a dot segment.
	a := c.ask(r, http.MethodGet, subscriptionsPath(s.bucket)+"/"+strings.ReplaceAll(url.PathEscape(s.id), ".", "%2E"), nil)
	var d subscriptionDetails
	if a.status != http.StatusOK || json.Unmarshal(a.body.Bytes(), &d) != nil {
		c.renderError(w, r, a)
		return
	}
	c.render(w, r, http.StatusOK, s.id,
		bucketBreadcrumb(s.bucket),
		h.H1(plain(s.id)),
		h.Dl(h.Class("facts"),
			fact("Type", plain(d.Type)),
			g.If(d.Pattern != "", fact("Pattern", g.El("bdi", plain(d.Pattern)))),
			fact("Lease", plain(duration(d.Lease/1000))),
			fact("Holder", g.El("bdi", plain(cmp.Or(d.Holder, "none")))),
			fact("Backlog", plain(d.backlog())),
			fact("Status", d.status()),
		),
		h.Section(h.ID("pending"), d.pending(s, c.Now())),
	)
}

// pending shows one page of the selected streams, the oldest first.
func (d *subscriptionDetails) pending(s selection, now time.Time) g.Node {
	all := slices.DeleteFunc(slices.Clone(d.Streams), func(l linkedStream) bool { return l.Since.IsZero() })
	switch {
	case len(all) == 0 && d.Backlog != nil && d.Backlog.Streams == 0:
		return notice("No stream is pending")
	case len(all) == 0:
		return notice("The pending streams are not known", h.P(plain("The server could not read their tails.")))
	}
	slices.SortFunc(all, func(a, b linkedStream) int { return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Path, b.Path)) })
	held := d.Holder != ""
	failing := slices.DeleteFunc(slices.Clone(all), func(l linkedStream) bool { return !l.Attempt.failing(held) })
	bar := h.Div(h.Class("bar"), h.H2(plain("Pending streams")), h.Nav(h.Class("choice"), h.Aria("label", "Which streams"),
		choice("All "+number(int64(len(all))), selection{s.bucket, s.id, false, 0}.link(), !s.failing),
		choice("Failing "+number(int64(len(failing))), selection{s.bucket, s.id, true, 0}.link(), s.failing)))
	if s.failing {
		all = failing
	}
	if len(all) == 0 {
		return g.Group{bar, notice("No stream is failing")}
	}
	last := (len(all) - 1) / perPage
	s.page = max(0, min(s.page, last)) // the backlog may have shrunk since the link was made
	return g.Group{bar, pendingTable(s.bucket, all[s.page*perPage:min((s.page+1)*perPage, len(all))], held, now), s.pages(last)}
}

func (s selection) pages(last int) g.Node {
	to := func(page int, text string) g.Node {
		return h.A(h.Href(selection{s.bucket, s.id, s.failing, page}.link()), plain(text))
	}
	return g.If(last > 0, h.Nav(h.Class("pages"), h.Aria("label", "Pages"),
		h.Span(h.Class("muted"), plain(fmt.Sprintf("Page %d of %d", s.page+1, last+1))),
		g.If(s.page > 0, g.Group{to(0, "Oldest"), to(s.page-1, "Older")}),
		g.If(s.page < last, g.Group{to(s.page+1, "Newer"), to(last, "Newest")}),
	))
}

func pendingTable(bucket string, streams []linkedStream, held bool, now time.Time) g.Node {
	return h.Div(h.Class("scroll"), h.Table(
		h.THead(h.Tr(column("", "Name"), column("number", "Waiting"), column("number wide", "Pending"), column("", "Attempt"))),
		h.TBody(g.Map(streams, func(l linkedStream) g.Node {
			since := l.Since.UTC().Format(time.RFC3339)
			return h.Tr(
				h.Th(h.Scope("row"), h.A(h.Href(streamLink(bucket, l.Path)), plain(l.Path))),
				h.Td(h.Class("number"), h.Time(h.DateTime(since), h.Title(since), plain(duration(max(int64(now.Sub(l.Since).Seconds()), 0))))),
				h.Td(h.Class("number wide"), plain(size(l.Bytes))),
				h.Td(plain(l.Attempt.summary(held)), g.If(l.Attempt.Error != "", g.El("bdi", h.Class("bad cause"), plain(l.Attempt.Error)))),
			)
		})),
	))
}

// interrupted reports whether the attempt's worker is gone. The server leaves Running as that
// worker has set it.
func (a attempt) interrupted(held bool) bool { return a.Running && !held }

func (a attempt) failing(held bool) bool {
	return a.Error != "" || a.Crashes > 0 || a.interrupted(held)
}

func (a attempt) summary(held bool) string {
	if a == (attempt{}) {
		return ""
	}
	text := "attempt " + number(a.Count)
	if a.Crashes > 0 {
		text += ", " + counted(a.Crashes, "crash", "crashes")
	}
	switch {
	case a.interrupted(held):
		return text + ", interrupted"
	case a.Running:
		return text + ", running"
	case a.RetryIn > 0:
		return text + ", retry in " + duration((a.RetryIn+999)/1000)
	}
	return text + ", retry due"
}
