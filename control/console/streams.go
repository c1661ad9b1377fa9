package console

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"ursula/core/base/shellquote"
)

// perPage is how many streams a page lists.
const perPage = 100

// search holds the query parameters of a list page.
type search struct{ bucket, prefix, after string }

func searchOf(r *http.Request) search {
	q := r.URL.Query()
	s := search{bucket: q.Get("bucket"), prefix: q.Get("prefix"), after: q.Get("after")}
	if s.bucket == "" {
		s.bucket = builtIn
	}
	return s
}

// page returns the path of the list of streams or, if s has no bucket, of the list of buckets.
func (s search) page() string {
	if s.bucket == "" {
		return Root + "buckets"
	}
	return Root
}

// link returns the URL of the page with this search.
func (s search) link() string {
	q := make(url.Values)
	if s.bucket != "" && s.bucket != builtIn {
		q.Set("bucket", s.bucket)
	}
	if s.prefix != "" {
		q.Set("prefix", s.prefix)
	}
	if s.after != "" {
		q.Set("after", s.after)
	}
	if len(q) == 0 {
		return s.page()
	}
	return s.page() + "?" + q.Encode()
}

// streams serves the list of a bucket's streams.
func (c *Console) streams(w http.ResponseWriter, r *http.Request) {
	s := searchOf(r)
	found, refused := c.list(r, s)
	list, status := g.Node(nil), http.StatusOK
	switch {
	case refused == nil && len(found.Streams) == 0 && s == (search{bucket: builtIn}) && c.hasBuckets(r):
		list = notice("No streams outside buckets", h.P(plain("Each bucket lists its own. "), h.A(h.Href(Root+"buckets"), plain("Show the buckets"))))
	case refused == nil:
		c.addTitles(r, s.bucket, found.Streams)
		c.addStored(r, s, found.Streams)
		list = results(s, found, c.Now(), c.URL(r))
	case refused.status == http.StatusForbidden:
		list, status = notice("You may not see all of these streams", h.P(plain("Search for the beginning of names that you may see."))), refused.status
	default:
		c.renderError(w, r, refused)
		return
	}
	subscriptions := c.subscriptions(r, s)
	c.render(w, r, status, "Streams",
		h.Div(h.Class("heading"), bucketTitle(s.bucket), searchBox(s, "stream")),
		c.bucketFacts(r, s.bucket),
		h.Div(h.Class("tools"), createBox(s), g.If(subscriptions != nil, h.A(h.Href("#subscriptions"), plain("Subscriptions ↓")))),
		h.Section(h.ID("results"), h.Aria("label", "Streams"), list),
		c.deletedStreams(r, s),
		subscriptions,
	)
}

// searchBox returns a form that searches by name prefix. things is "stream" or "bucket".
func searchBox(s search, things string) g.Node {
	return g.El("live-search", h.Data("things", things), h.Search(h.Form(h.Action(s.page()),
		g.If(s.bucket != "" && s.bucket != builtIn, h.Input(h.Type("hidden"), h.Name("bucket"), h.Value(s.bucket))),
		h.Div(h.Input(h.Type("search"), h.Name("prefix"), h.Value(s.prefix), h.Placeholder("Name begins with…"), h.Aria("label", "Name begins with"),
			h.AutoComplete("off"), h.SpellCheck("false"), h.Aria("keyshortcuts", "/")),
			h.Span(h.Class("key"), h.Aria("hidden", "true"), plain("/"))),
	)), h.P(h.Class("hidden"), h.Role("status")))
}

// results shows the streams that were found, or a notice if there are none.
func results(s search, found listing, now time.Time, base string) g.Node {
	if len(found.Streams) > 0 {
		return g.Group{table(s.bucket, found.Streams, now), pages(s, found.Next)}
	}
	hello := shellquote.Word(base + streamPath(s.bucket, "hello"))
	return s.emptyNotice("stream", h.P(plain("Create the first one, and it shows up here:")),
		command("curl -X PUT "+hello+" -H 'Content-Type: application/json' -d '{\"text\":\"Hello, stream!\"}'"))
}

// emptyNotice reports a search without results. If the unfiltered list is empty, it shows first,
// which explains how to create an item.
func (s search) emptyNotice(thing string, first ...g.Node) g.Node {
	switch {
	case s.after != "":
		return notice("That was the last "+thing, h.P(h.A(h.Href(search{s.bucket, s.prefix, ""}.link()), plain("Back to the first"))))
	case s.prefix != "":
		return notice("No "+thing+" begins with “"+s.prefix+"”", h.P(h.A(h.Href(search{bucket: s.bucket}.link()), plain("Show all "+thing+"s"))))
	}
	return notice("No "+thing+"s yet", first...)
}

// minExtra is how many more bytes than its size a stream must store for the list to mention them.
// Fewer are often an append between the two listings.
const minExtra = 10_000

func table(bucket string, streams []listedStream, now time.Time) g.Node {
	return h.Div(h.Class("scroll"), h.Table(
		h.THead(h.Tr(h.Th(h.Scope("col"), plain("Name")), h.Th(h.Scope("col"), h.Class("wide"), plain("Type")),
			h.Th(h.Scope("col"), h.Class("number"), plain("Size")), h.Th(h.Scope("col"), h.Class("wide number"), plain("Age")))),
		h.TBody(g.Map(streams, func(s listedStream) g.Node {
			return h.Tr(
				h.Th(h.Scope("row"), h.A(h.Href(streamLink(bucket, s.Name)), plain(s.Name)), g.If(s.Status == "Closed", badge("closed")),
					g.If(s.title != "", g.El("bdi", h.Class("muted title"), plain(s.title)))),
				h.Td(h.Class("wide muted"), plain(s.ContentType)),
				h.Td(h.Class("number"), s.sizes()),
				h.Td(h.Class("wide number muted"), ago(s.created(), now)),
			)
		})),
	))
}

// sizes shows a stream's length, as its own page does, and its stored bytes if those differ. A fork
// or a trimmed stream stores less, and one with a snapshot may store more.
func (l *listedStream) sizes() g.Node {
	length, stored := max(l.Tail, l.Size), max(l.stored, l.Size)
	return g.Group{plain(size(length)),
		g.If(stored < length || stored >= length+minExtra, h.Span(h.Class("muted stored"), plain(size(stored)+" stored")))}
}

func badge(text string) g.Node { return h.Span(h.Class("badge"), plain(text)) }

// pages links to the first page, and to the one after the cursor next.
func pages(s search, next string) g.Node {
	if s.after == "" && next == "" {
		return nil
	}
	return h.Nav(h.Class("pages"), h.Aria("label", "Pages"),
		g.If(s.after != "", h.A(h.Href(search{s.bucket, s.prefix, ""}.link()), plain("First page"))),
		g.If(next != "", h.A(h.Rel("next"), h.Href(search{s.bucket, s.prefix, next}.link()), plain("Next page"))),
	)
}

// streamLink returns the URL of a stream's page.
func streamLink(bucket, name string) string {
	q := url.Values{"name": {name}}
	if bucket != builtIn {
		q.Set("bucket", bucket)
	}
	return Root + "stream?" + q.Encode()
}

// listing is the public protocol's response to a request that lists streams.
type listing struct {
	Streams []listedStream `json:"streams"`
	Next    string         `json:"next_cursor"` // value of after for the next page
	More    bool           `json:"has_more"`
}

type listedStream struct {
	Name        string `json:"stream_id"`
	Status      string `json:"status"`
	ContentType string `json:"content_type"`
	Size        int64  `json:"size"` // retained bytes that are not inherited
	Tail        int64  `json:"tail_offset"`
	CreatedMS   int64  `json:"created_at_ms"`
	title       string
	stored      int64 // size including snapshot, fold and what forks keep; 0 if unknown
}

func (l *listedStream) created() time.Time { return time.UnixMilli(l.CreatedMS) }

// listingPath returns the path of a bucket's listing in the public protocol.
func listingPath(bucket string) string {
	if bucket == builtIn {
		return "/v1/stream/__ds/streams"
	}
	return "/" + bucket + "/streams"
}

// list returns a page of a bucket's streams, or the error response.
func (c *Console) list(r *http.Request, s search) (found listing, refused *answer) {
	a := c.ask(r, http.MethodGet, listingPath(s.bucket), url.Values{"prefix": {s.prefix}, "after": {s.after}, "limit": {strconv.Itoa(perPage)}})
	if a.status != http.StatusOK || json.Unmarshal(a.body.Bytes(), &found) != nil {
		return found, a
	}
	if !found.More {
		found.Next = ""
	}
	return found, nil
}
