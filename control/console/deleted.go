package console

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// deletedPerPage is how many deleted streams a bucket's page lists. Each may name 100 forks.
const deletedPerPage = 25

// chargedStream is an entry of a listing with usage=true or deleted=true.
type chargedStream struct {
	listedStream
	Stored    int64    `json:"stored_bytes"`
	ForkCount int      `json:"fork_count"`
	Forks     []string `json:"forks"`
}

type chargedListing struct {
	Streams []chargedStream `json:"streams"`
	Next    string          `json:"next_cursor"`
	More    bool            `json:"has_more"`
}

// findDeleted returns a page of the deleted streams that forks keep. It is empty if they are
// unknown.
func (c *Console) findDeleted(r *http.Request, s search, limit int) (found chargedListing) {
	lookUp(r, 1, func(r *http.Request, _ int) {
		c.fetch(r, listingPath(s.bucket), url.Values{"deleted": {"true"}, "prefix": {s.prefix}, "after": {s.after}, "limit": {strconv.Itoa(limit)}}, &found)
	})
	return found
}

// addStored notes how many bytes the streams of a page add to their bucket's usage.
func (c *Console) addStored(r *http.Request, s search, streams []listedStream) {
	if s.bucket == builtIn || len(streams) == 0 {
		return
	}
	var found chargedListing
	lookUp(r, 1, func(r *http.Request, _ int) { // deleted streams take some of the limit
		c.fetch(r, listingPath(s.bucket), url.Values{"usage": {"true"}, "prefix": {s.prefix}, "after": {s.after}, "limit": {strconv.Itoa(2 * perPage)}}, &found)
	})
	for _, charged := range found.Streams {
		if i := slices.IndexFunc(streams, func(s listedStream) bool { return s.Name == charged.Name }); i >= 0 {
			streams[i].stored = charged.Stored
		}
	}
}

// deletedStreams lists the deleted streams that forks keep, if there are any.
func (c *Console) deletedStreams(r *http.Request, s search) g.Node {
	if isTyping(r) {
		return nil
	}
	s.after = r.URL.Query().Get("deleted_after")
	found := c.findDeleted(r, s, deletedPerPage)
	if len(found.Streams) == 0 {
		return nil
	}
	page := func(after string) g.Node {
		return h.Href(Root + "?" + url.Values{"bucket": {s.bucket}, "prefix": {s.prefix}, "deleted_after": {after}}.Encode() + "#deleted")
	}
	return h.Section(h.ID("deleted"), h.H2(plain("Deleted streams that forks keep")),
		h.P(h.Class("muted"), plain("Each keeps its name and its bytes until its last fork is deleted.")),
		deletedTable(s.bucket, found.Streams),
		g.If(s.after != "" || found.More, h.Nav(h.Class("pages"), h.Aria("label", "Pages of deleted streams"),
			g.If(s.after != "", h.A(page(""), plain("First deleted streams"))),
			g.If(found.More, h.A(page(found.Next), plain("More deleted streams"))),
		)))
}

func deletedTable(bucket string, streams []chargedStream) g.Node {
	return h.Div(h.Class("scroll"), h.Table(
		h.THead(h.Tr(column("", "Name"), column("number", "Size"), column("", "Forks"))),
		h.TBody(g.Map(streams, func(s chargedStream) g.Node {
			return h.Tr(h.Th(h.Scope("row"), plain(s.Name)), h.Td(h.Class("number"), plain(size(s.Size))), h.Td(h.Class("forks"), s.forkLinks(bucket)))
		})),
	))
}

// forkLinks links to the forks that the server has named, and counts the others.
func (s *chargedStream) forkLinks(bucket string) g.Node {
	var links g.Group
	for _, name := range s.Forks {
		links = append(links, h.A(h.Href(streamLink(bucket, name)), g.El("bdi", plain(name))), plain(" "))
	}
	if others := s.ForkCount - len(s.Forks); others > 0 {
		links = append(links, h.Span(h.Class("muted"), plain(number(int64(others))+" not shown")))
	}
	return links
}

// renderDeleted serves the page of a deleted stream that forks keep, to which their pages link.
func (c *Console) renderDeleted(w http.ResponseWriter, r *http.Request, bucket, name string) {
	var details g.Node
	if found := c.findDeleted(r, search{bucket: bucket, prefix: name}, 1).Streams; len(found) == 1 && found[0].Name == name {
		details = deletedTable(bucket, found)
	}
	c.renderNotice(w, r, http.StatusGone, "The stream “"+name+"” is deleted or has expired",
		h.P(plain("It keeps its name and its bytes until its last fork is deleted.")), details,
		h.P(h.A(h.Href(search{bucket: bucket}.link()), plain("All streams"))))
}
