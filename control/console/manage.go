package console

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"ursula/core/base/quantity"
	"ursula/core/httpapi"
)

// maxForm bounds the bytes of a form.
const maxForm = 16 << 10

// createBox is the form for a new stream.
func createBox(s search) g.Node {
	field := func(name, label string, more ...g.Node) g.Node {
		return h.Div(h.Label(h.For("new-"+name), plain(label)), h.Input(h.ID("new-"+name), h.Name(name), h.AutoComplete("off"), g.Group(more)))
	}
	return h.Details(h.Class("create"), h.Summary(h.Class("button"), plain("New stream")),
		h.Form(h.Method("post"), h.Action(Root+"create?"+url.Values{"bucket": {s.bucket}}.Encode()),
			field("name", "Name of the stream", h.Required(), h.SpellCheck("false")),
			field("type", "Content type", h.Value("application/json"), h.Required(), h.SpellCheck("false")),
			field("title", "Title (optional)"),
			field("ttl", "Expires when unused for (optional)", h.Placeholder("30m, 12h, 7d")),
			h.Button(h.Class("primary"), plain("Create")),
		))
}

// actions returns the forms that close and delete a stream. Each button is behind a disclosure that
// names the consequence.
func (d *streamInfo) actions() g.Node {
	action := func(verb, path, consequence string) g.Node {
		return h.Details(h.ID(path), h.Summary(h.Class("button"), plain(verb+"…")),
			h.Form(h.Class("bar"), h.Method("post"), h.Action(Root+path+"?"+url.Values{"bucket": {d.bucket}}.Encode()),
				h.Input(h.Type("hidden"), h.Name("name"), h.Value(d.name)),
				h.Span(plain(consequence)), h.Button(h.Class("danger"), plain(verb+" the stream"))))
	}
	return h.Div(h.Class("actions"),
		g.If(!d.closed, action("Close", "close", "Nothing can be appended afterwards. This cannot be undone.")),
		action("Delete", "delete", "All its messages are deleted. This cannot be undone."))
}

func (c *Console) create(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	if err := r.ParseForm(); err != nil {
		c.renderNotice(w, r, http.StatusBadRequest, "No stream was created", h.P(plain("The form is invalid, or larger than 16 KiB.")))
		return
	}
	// Trim the value as an HTTP parser does; the protocol's handler validates it.
	contentType := strings.Trim(r.PostFormValue("type"), " \t")
	header := http.Header{"Content-Type": {contentType}, "If-None-Match": {"*"}}
	if title := r.PostFormValue("title"); title != "" {
		header.Set("Stream-Attrs", titleAttributes(title))
	}
	if text := strings.TrimSpace(r.PostFormValue("ttl")); text != "" {
		ttl, err := quantity.ParseDuration(text)
		if err != nil || ttl < time.Second || ttl%time.Second != 0 {
			c.renderNotice(w, r, http.StatusBadRequest, "No stream was created", h.P(plain(fmt.Sprintf("“%s” is not a duration of whole seconds, such as 30m or 7d.", text))))
			return
		}
		header.Set("Stream-Ttl", strconv.FormatInt(int64(ttl/time.Second), 10))
	}
	c.change(w, r, http.MethodPut, header)
}

func (c *Console) close(w http.ResponseWriter, r *http.Request) {
	c.change(w, r, http.MethodPost, http.Header{"Stream-Closed": {"true"}})
}

func (c *Console) delete(w http.ResponseWriter, r *http.Request) {
	c.change(w, r, http.MethodDelete, nil)
}

// change sends a request for the stream that a form names, and redirects to the stream or, after
// its deletion, to the list.
func (c *Console) change(w http.ResponseWriter, r *http.Request, method string, header http.Header) {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	bucket, name := searchOf(r).bucket, r.PostFormValue("name")
	path, next := streamPath(bucket, name), streamLink(bucket, name)
	if !c.checkName(w, r, path) {
		return
	}
	switch a := c.send(r, method, path, nil, header); {
	case a.status == http.StatusPreconditionFailed:
		c.renderNotice(w, r, http.StatusConflict, "“"+name+"” exists already", h.P(h.A(h.Href(next), plain("Open it"))))
	case a.status >= http.StatusMultipleChoices:
		c.renderError(w, r, a)
	case method == http.MethodDelete:
		http.Redirect(w, r, search{bucket: bucket}.link(), http.StatusSeeOther)
	default:
		http.Redirect(w, r, next, http.StatusSeeOther)
	}
}

// checkName reports whether path is a valid stream path. If not, it responds with the reason.
func (c *Console) checkName(w http.ResponseWriter, r *http.Request, path string) bool {
	u, err := url.Parse(path)
	if err == nil && httpapi.IsStream(u) {
		return true
	}
	if err == nil {
		_, err = httpapi.StreamOf(u)
	}
	reason := "The name is that of an extension of another stream."
	if err != nil {
		reason = err.Error()
	}
	c.renderNotice(w, r, http.StatusBadRequest, "No stream can have this name", h.P(plain(reason)), h.P(plain(
		"A name has no empty segment, does not begin with __ds, and has at most 1024 bytes with the bucket's name.")))
	return false
}
