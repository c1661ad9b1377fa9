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

// listedBucket is a bucket as the public protocol lists it.
type listedBucket struct {
	Name      string  `json:"bucket_id"`
	CreatedMS int64   `json:"created_at_ms"`
	usage     *bucket // nil if it is unknown
}

// buckets serves the list of buckets.
func (c *Console) buckets(w http.ResponseWriter, r *http.Request) {
	s := searchOf(r)
	s.bucket = ""
	var found struct {
		Buckets []listedBucket `json:"buckets"`
		Next    string         `json:"next_cursor"`
		More    bool           `json:"has_more"`
	}
	a := c.ask(r, http.MethodGet, "/v1/buckets", url.Values{"prefix": {s.prefix}, "after": {s.after}, "limit": {strconv.Itoa(perPage)}})
	switch {
	case a.status == http.StatusForbidden:
		c.renderNotice(w, r, a.status, "You may not see all buckets", openBucket())
		return
	case a.status != http.StatusOK || json.Unmarshal(a.body.Bytes(), &found) != nil:
		c.renderError(w, r, a)
		return
	}
	if !found.More {
		found.Next = ""
	}
	lookUp(r, len(found.Buckets), func(r *http.Request, i int) { c.fetch(r, "/"+found.Buckets[i].Name, nil, &found.Buckets[i].usage) })
	list := g.Node(g.Group{bucketTable(found.Buckets, c.Now()), pages(s, found.Next)})
	if len(found.Buckets) == 0 {
		list = s.emptyNotice("bucket", h.P(plain("A bucket has streams of its own, for an application or a tenant. To make one:")),
			command("curl -X PUT "+shellquote.Word(c.URL(r)+"/docs")))
	}
	c.render(w, r, http.StatusOK, "Buckets",
		h.Div(h.Class("heading"), h.H1(plain("Buckets")), searchBox(s, "bucket")),
		h.Section(h.ID("results"), h.Aria("label", "Buckets"), list),
	)
}

// hasBuckets reports whether there may be buckets, and so streams that the list of the built-in one
// lacks.
func (c *Console) hasBuckets(r *http.Request) bool {
	var found struct{ Buckets []listedBucket }
	known := false
	lookUp(r, 1, func(r *http.Request, _ int) { known = c.fetch(r, "/v1/buckets", url.Values{"limit": {"1"}}, &found) })
	return !known || len(found.Buckets) > 0
}

// refuseBucket answers a request for a bucket whose name could lead to another resource of the
// public protocol.
func (c *Console) refuseBucket(w http.ResponseWriter, r *http.Request) {
	c.renderNotice(w, r, http.StatusNotFound, "No bucket can have this name", h.P(h.A(h.Href(Root+"buckets"), plain("All buckets"))))
}

// openBucket returns a form that opens a bucket by name, for users who may not list buckets.
func openBucket() g.Node {
	return h.Form(h.Class("bar"), h.Action(Root),
		h.Label(h.For("bucket"), plain("Name of yours")), h.Input(h.ID("bucket"), h.Name("bucket"), h.Required()), h.Button(plain("Open")))
}

func bucketTable(buckets []listedBucket, now time.Time) g.Node {
	return h.Div(h.Class("scroll"), h.Table(
		h.THead(h.Tr(h.Th(h.Scope("col"), plain("Name")), h.Th(h.Scope("col"), h.Class("number"), plain("Streams")),
			h.Th(h.Scope("col"), h.Class("number"), plain("Size")), h.Th(h.Scope("col"), h.Class("wide number"), plain("Age")))),
		h.TBody(g.Map(buckets, func(b listedBucket) g.Node {
			streams, bytes := "unknown", "unknown"
			if u := b.usage; u != nil {
				streams, bytes = limited(u.Streams, u.MaxStreams, number), limited(u.Bytes, u.MaxBytes, size)
			}
			return h.Tr(
				h.Th(h.Scope("row"), h.A(h.Href(search{bucket: b.Name}.link()), plain(b.Name))),
				h.Td(h.Class("number"), plain(streams)), h.Td(h.Class("number"), plain(bytes)),
				h.Td(h.Class("wide number muted"), ago(time.UnixMilli(b.CreatedMS), now)),
			)
		})),
	))
}

// bucket is the public protocol's description of a bucket. Unset settings are 0.
type bucket struct {
	Streams    int64 `json:"streams"`
	Bytes      int64 `json:"bytes"`
	Deleted    int64 `json:"deleted_streams"`
	Written    int64 `json:"bytes_written_total"`
	TTL        int64 `json:"ttl_seconds"`
	KeepBytes  int64 `json:"keep_bytes"`
	KeepDays   int64 `json:"keep_days"`
	MaxStreams int64 `json:"max_streams"`
	MaxBytes   int64 `json:"max_bytes"`
	PublicRead bool  `json:"public_read"`
}

func bucketTitle(name string) g.Node {
	if name == builtIn {
		return h.H1(plain("Streams"))
	}
	return h.Div(breadcrumb("Buckets", Root+"buckets"), h.H1(plain(name)))
}

// bucketFacts shows a bucket's usage and settings, if the user may read them.
func (c *Console) bucketFacts(r *http.Request, name string) g.Node {
	if name == builtIn || isTyping(r) {
		return nil
	}
	var b bucket
	if a := c.ask(r, http.MethodGet, "/"+name, nil); a.status != http.StatusOK || json.Unmarshal(a.body.Bytes(), &b) != nil {
		return nil
	}
	return h.Dl(h.Class("facts"),
		fact("Streams", plain(limited(b.Streams, b.MaxStreams, number))),
		fact("Size", plain(limited(b.Bytes, b.MaxBytes, size))),
		g.If(b.Deleted > 0, fact("Deleted, but kept for forks", h.A(h.Href("#deleted"), plain(streamCount(b.Deleted))))),
		fact("Ever written", plain(size(b.Written))),
		g.If(b.KeepDays > 0, fact("Keeps", plain(number(b.KeepDays)+" days"))),
		g.If(b.KeepBytes > 0, fact("Keeps of each stream", plain(size(b.KeepBytes)))),
		g.If(b.TTL > 0, fact("New streams expire", plain(duration(b.TTL)+" after the last use"))),
		g.If(b.PublicRead, fact("Readers", plain("everybody"))),
	)
}

func streamCount(n int64) string {
	if n == 1 {
		return "1 stream"
	}
	return number(n) + " streams"
}

// limited formats a value, and its limit if there is one.
func limited(n, most int64, format func(int64) string) string {
	if most == 0 {
		return format(n)
	}
	return format(n) + " of " + format(most)
}
