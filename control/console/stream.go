package console

import (
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"ursula/core/base/shellquote"
	"ursula/core/client/seek"
)

// streamInfo describes a stream, mostly from the response to HEAD.
type streamInfo struct {
	bucket, name, path, url string
	title                   string
	contentType             string
	retained, tail          string // offsets
	legacy                  bool   // offsets have the position in their second half
	closed                  bool
	expires                 string // "" for never
	numbered                bool   // messages have record numbers
	messages, covered       int64  // retained messages; bytes before its snapshot
	fork                    g.Node // facts about its source; nil if none is known
}

func (d *streamInfo) json() bool {
	media, _, _ := mime.ParseMediaType(d.contentType)
	return media == "application/json"
}

func (d *streamInfo) size() int64 { return d.position(d.tail) }

// position is how many bytes are before an offset.
func (d *streamInfo) position(offset string) int64 {
	if digits, ok := strings.CutPrefix(offset, legacyPrefix); ok && d.legacy {
		return integer(digits)
	}
	return int64(seek.Position(offset, d.tail))
}

// integer parses a decimal number. It returns 0 for malformed text.
func integer(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// stream serves the page of one stream.
func (c *Console) stream(w http.ResponseWriter, r *http.Request) {
	s, name := searchOf(r), r.URL.Query().Get("name")
	path := streamPath(s.bucket, name)
	if !c.checkName(w, r, path) {
		return
	}
	a := c.ask(r, http.MethodHead, path, nil)
	if a.status == http.StatusGone {
		c.renderDeleted(w, r, s.bucket, name)
		return
	}
	if a.status != http.StatusOK {
		c.renderStreamError(w, r, name, path, a)
		return
	}
	d := &streamInfo{
		bucket:      s.bucket,
		name:        name,
		path:        path,
		url:         c.URL(r) + path,
		contentType: a.header.Get("Content-Type"),
		retained:    a.header.Get("Stream-Retained-Offset"),
		tail:        a.header.Get("Stream-Next-Offset"),
		closed:      a.header.Get("Stream-Closed") == "true",
		numbered:    strings.Contains(a.header.Get("Stream-Extensions"), "json-record-coordinates"),
	}
	d.messages = integer(a.header.Get("Stream-Record-Next")) - integer(a.header.Get("Stream-Record-First"))
	d.legacy = c.hasLegacyOffsets(r, d)
	d.covered = d.position(a.header.Get("Stream-Snapshot-Offset"))
	if ttl := a.header.Get("Stream-TTL"); ttl != "" {
		d.expires = duration(integer(ttl)) + " after the last use"
	} else if at, err := time.Parse(time.RFC3339, a.header.Get("Stream-Expires-At")); err == nil {
		d.expires = "in " + duration(max(at.Unix()-c.Now().Unix(), 0)) + ", at " + at.UTC().Format(time.DateTime) + " UTC"
	}
	d.fork = c.forkFacts(r, d, a.header)
	d.title = c.title(r, s.bucket, name)
	fromStart := r.URL.Query().Get("from") == "start"
	log := d.log(d.first(fromStart, c.probe(r, path)), fromStart)
	c.render(w, r, http.StatusOK, name, h.Div(h.Class("stream"), d.heading(), log, d.appendBox()))
}

// renderStreamError is renderError with a page of its own for 404, because a response to HEAD has
// no problem document.
func (c *Console) renderStreamError(w http.ResponseWriter, r *http.Request, name, path string, a *answer) {
	if a.status != http.StatusNotFound {
		c.renderError(w, r, a)
		return
	}
	c.renderNotice(w, r, a.status, "There is no stream “"+name+"”", h.P(plain("It may have been deleted, or have expired. To make it:")),
		command("curl -X PUT "+shellquote.Quote(c.URL(r)+path)+" -H 'Content-Type: application/json'"),
		h.P(h.A(h.Href(Root), plain("All streams"))))
}

func (d *streamInfo) heading() g.Node {
	return h.Div(h.Class("about"),
		bucketBreadcrumb(d.bucket),
		h.H1(plain(d.name)),
		g.If(d.title != "", h.P(h.ID("title"), g.El("bdi", plain(d.title)))),
		h.Dl(h.Class("facts"),
			fact("Type", plain(d.contentType)),
			g.If(d.numbered, fact("Messages", h.Span(h.ID("count"), plain(number(d.messages))))),
			fact("Size", h.Span(h.ID("size"), plain(size(d.size())))),
			g.If(d.covered > 0, fact("Snapshot", plain("of the first "+size(d.covered)))),
			fact("State", h.Span(h.ID("state"), plain(state(d.closed)))),
			g.If(d.expires != "", fact("Expires", plain(d.expires))),
			d.fork,
		),
		h.Details(h.Summary(plain("Read it from a shell")), command("curl -N "+shellquote.Word(d.url+"?offset=-1&live=sse"))),
		d.actions(),
	)
}

func state(closed bool) string {
	if closed {
		return "closed"
	}
	return "open"
}

// log returns the element in which the browser shows messages as they arrive. first is the query of
// its first read.
func (d *streamInfo) log(first string, fromStart bool) g.Node {
	here := streamLink(d.bucket, d.name)
	return g.El("stream-messages", h.Data("url", dataRoot+d.path), h.Data("first", first), h.Data("kind", d.kind()),
		g.If(fromStart, h.Data("stay", "")),
		h.Div(h.Class("bar"),
			h.H2(plain("Messages")),
			h.Nav(h.Class("choice"), h.Aria("label", "Where to begin"), choice("Newest", here, !fromStart), choice("From the start", here+"&from=start", fromStart)),
			h.Span(h.Class("status"), h.Role("status")),
			h.Button(h.Type("button"), h.Class("pause"), h.Aria("pressed", "false"), plain("Pause")),
		),
		h.Div(h.Class("log"), h.Role("log"), h.Aria("label", "Messages"), h.TabIndex("0")),
		h.NoScript(h.P(plain("Messages need JavaScript. The command above reads them, too."))),
	)
}

// newestMessages and newestBytes limit what a page loads at first. A binary byte counts threefold,
// as it is shown in three characters.
const (
	newestMessages = 200
	newestBytes    = 20_000
)

// first returns the query of the page's first read, which must not start inside a message.
func (d *streamInfo) first(fromStart bool, probe seek.Probe) string {
	newest := int64(newestBytes)
	if d.kind() == "binary" {
		newest /= 3
	}
	switch {
	case d.numbered && fromStart:
		return "record=0"
	case d.numbered:
		return fmt.Sprintf("tail_records=%d", newestMessages)
	case fromStart || d.kind() == "json" || d.size() <= newest:
		return "offset=-1"
	}
	if d.legacy {
		return fmt.Sprintf("offset=%s%016d", legacyPrefix, d.size()-newest)
	}
	return "offset=" + seek.Rewind(d.retained, d.tail, uint64(newest), probe)
}

// probe reads a stream with the credential of r.
func (c *Console) probe(r *http.Request, path string) seek.Probe {
	return func(offset string) (string, bool) {
		a := c.ask(r, http.MethodGet, path, url.Values{"offset": {offset}, "max_bytes": {"1"}})
		return a.header.Get("Stream-Next-Offset"), a.status == http.StatusGone
	}
}

// kind says how the browser decodes messages.
func (d *streamInfo) kind() string {
	media, _, _ := mime.ParseMediaType(d.contentType)
	switch {
	case d.json():
		return "json"
	case strings.HasPrefix(media, "text/"):
		return "text"
	}
	return "binary"
}

// appendBox returns the form that appends a message.
func (d *streamInfo) appendBox() g.Node {
	if d.closed {
		return nil
	}
	label := "Append text"
	if d.json() {
		label = "Append a JSON message"
	}
	return g.El("append-box", h.Data("url", dataRoot+d.path), h.Data("type", d.contentType), h.Form(
		h.Label(h.For("message"), plain(label)),
		h.Textarea(h.ID("message"), h.Rows("2"), h.SpellCheck("false"), h.Required(), h.Aria("describedby", "appended"), h.Aria("keyshortcuts", "Control+Enter")),
		h.Div(h.Class("bar"), h.Span(h.ID("appended"), h.Class("status"), h.Role("status"), plain("Ctrl+Enter sends")), h.Button(h.Class("primary"), plain("Append"))),
	))
}

// legacyPrefix begins the offsets of a stream that was migrated from release 0.1, and the first
// offset of any other.
const legacyPrefix = "0000000000000000_"

// hasLegacyOffsets tells a migrated stream from an empty one, whose tail looks the same: only the
// former has or had bytes.
func (c *Console) hasLegacyOffsets(r *http.Request, d *streamInfo) bool {
	if !strings.HasPrefix(d.tail, legacyPrefix) {
		return false
	}
	first := c.ask(r, http.MethodGet, d.path, url.Values{"offset": {"-1"}, "max_bytes": {"1"}})
	empty := first.body.Len() == 0 || d.json() && first.body.String() == "[]"
	return strings.HasPrefix(first.header.Get("Stream-Next-Offset"), legacyPrefix) &&
		(first.status == http.StatusGone || first.status == http.StatusOK && !empty)
}
