package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"ursula/core/base/controls"
)

// plain returns a text node that shows control characters as escapes. Pages have no other text
// nodes. Links and form fields keep the exact characters, because the browser sends those back.
func plain(text string) g.Node { return g.Text(controls.Escape(text)) }

// render responds with a page.
func (c *Console) render(w http.ResponseWriter, r *http.Request, status int, title string, body ...g.Node) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_ = h.Doctype(h.HTML(h.Lang("en"),
		h.Head(
			h.Meta(h.Charset("utf-8")),
			h.Meta(h.Name("viewport"), h.Content("width=device-width, initial-scale=1")),
			h.Meta(h.Name("color-scheme"), h.Content("light dark")),
			h.TitleEl(plain(title+" · Ursula")),
			h.Link(h.Rel("icon"), h.Href(assetsRoot+"icon.svg")),
			h.Link(h.Rel("stylesheet"), h.Href(assetsRoot+"console.css")),
			h.Script(h.Type("module"), h.Src(assetsRoot+"console.js")),
		),
		h.Body(
			h.A(h.Class("skip"), h.Href("#main"), plain("Skip to content")),
			c.header(r),
			h.Main(h.ID("main"), h.TabIndex("-1"), g.Group(body)),
		),
	)).Render(w) // the client may have left
}

func (c *Console) header(r *http.Request) g.Node {
	link := func(path, text string) g.Node {
		here := r.URL.Path == path || path == Root && (r.URL.Path == Root+"stream" || r.URL.Path == Root+"subscription")
		if of := searchOf(r).bucket; of != builtIn && r.URL.Path != Root+"servers" {
			here = path == Root+"buckets"
		}
		return h.A(h.Href(path), g.If(here, h.Aria("current", "page")), plain(text))
	}
	return h.Header(h.Class("top"),
		h.A(h.Class("brand"), h.Href(Root), h.Img(h.Src(assetsRoot+"icon.svg"), h.Alt(""), h.Width("20"), h.Height("20")), plain("Ursula")),
		h.Nav(h.Aria("label", "Console"), link(Root, "Streams"), link(Root+"buckets", "Buckets"), link(Root+"servers", "Servers")),
		g.If(signedIn(r), h.Form(h.Method("post"), h.Action(Root+"sign-out"), h.Button(h.Class("quiet"), plain("Sign out")))),
	)
}

func (c *Console) notFound(w http.ResponseWriter, r *http.Request) {
	c.renderNotice(w, r, http.StatusNotFound, "There is no such page", h.P(h.A(h.Href(Root), plain("All streams"))))
}

// breadcrumb links to the parent page.
func breadcrumb(name, link string) g.Node {
	return h.Nav(h.Class("path"), h.Aria("label", "Breadcrumb"), h.A(h.Href(link), plain(name)), h.Span(h.Aria("hidden", "true"), plain("/")))
}

func bucketBreadcrumb(bucket string) g.Node {
	if bucket == builtIn {
		return breadcrumb("Streams", Root)
	}
	return breadcrumb(bucket, search{bucket: bucket}.link())
}

// choice is one of the links of a nav of class choice.
func choice(text, link string, chosen bool) g.Node {
	return h.A(h.Href(link), g.If(chosen, h.Aria("current", "true")), plain(text))
}

// fact is a name and its value in a list of class facts.
func fact(name string, value ...g.Node) g.Node { return h.Div(h.Dt(plain(name)), h.Dd(value...)) }

// notice is a message that a section shows in place of data.
func notice(title string, more ...g.Node) g.Node {
	return h.Div(h.Class("notice"), h.H2(plain(title)), g.Group(more))
}

// renderNotice responds with a page that has nothing but a notice.
func (c *Console) renderNotice(w http.ResponseWriter, r *http.Request, status int, title string, more ...g.Node) {
	c.render(w, r, status, title, h.Div(h.Class("notice"), h.H1(plain(title)), g.Group(more)))
}

// command is a line for a shell, with a button that copies it.
func command(line string) g.Node {
	return g.El("copy-line", h.Pre(h.TabIndex("0"), h.Code(plain(line))))
}

// size formats a number of bytes with three digits or so.
func size(n int64) string {
	const units = "kMGTPE"
	if n < 1000 {
		return strconv.FormatInt(n, 10) + " B"
	}
	value, unit := float64(n)/1000, 0
	for ; value >= 999.5 && unit < len(units)-1; unit++ {
		value /= 1000
	}
	digits := 1
	if value >= 99.95 {
		digits = 0
	}
	return fmt.Sprintf("%.*f %cB", digits, value, units[unit])
}

// number formats an integer with commas.
func number(n int64) string {
	text := strconv.FormatInt(n, 10)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// counted formats a number of things.
func counted(n int64, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return number(n) + " " + many
}

// ago shows a relative time, with the timestamp as a tooltip.
func ago(at, now time.Time) g.Node {
	moment := at.UTC().Format(time.RFC3339)
	return h.Time(h.DateTime(moment), h.Title(moment), plain(since(now.Sub(at))))
}

func since(d time.Duration) string {
	switch {
	case d < time.Minute:
		return "now"
	case d < time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	}
	return fmt.Sprintf("%d d", d/(24*time.Hour))
}

// duration formats seconds in their two largest units, such as "7 d" or "1 h 30 min".
func duration(seconds int64) string {
	units := []struct {
		seconds int64
		name    string
	}{{86400, "d"}, {3600, "h"}, {60, "min"}, {1, "s"}}
	for i, unit := range units[:3] {
		if seconds < unit.seconds {
			continue
		}
		text := number(seconds/unit.seconds) + " " + unit.name
		if rest := seconds % unit.seconds / units[i+1].seconds; rest > 0 {
			text += fmt.Sprintf(" %d %s", rest, units[i+1].name)
		}
		return text
	}
	return fmt.Sprintf("%d s", seconds)
}

// rate formats appends a second.
func rate(perSecond float64) string {
	if perSecond < 10 {
		return fmt.Sprintf("%.1f/s", perSecond)
	}
	return number(int64(perSecond)) + "/s"
}

// latency formats a short duration with two or three digits.
func latency(d time.Duration) string {
	switch ms := d.Seconds() * 1000; {
	case ms < 10:
		return fmt.Sprintf("%.2g ms", ms)
	case ms < 999.5:
		return fmt.Sprintf("%.0f ms", ms)
	}
	return fmt.Sprintf("%.3g s", d.Seconds())
}

// dollarsOf formats a cost, with four decimals below one dollar.
func dollarsOf(amount float64) string {
	switch {
	case amount == 0:
		return "$0"
	case amount < 1:
		return fmt.Sprintf("$%.4f", amount)
	}
	return fmt.Sprintf("$%.2f", amount)
}

// renderError shows an error response of the public protocol. For 401 it shows the sign-in form.
func (c *Console) renderError(w http.ResponseWriter, r *http.Request, refused *answer) {
	var problem struct{ Title, Detail string }
	_ = json.Unmarshal(refused.body.Bytes(), &problem) // a proxy's answer may be something else
	if refused.status == http.StatusUnauthorized {
		why := ""
		if signedIn(r) {
			why = cmp.Or(problem.Detail, "The server does not accept the token.")
		}
		c.refuseToken(w, r, http.StatusUnauthorized, why)
		return
	}
	c.renderNotice(w, r, refused.status, cmp.Or(problem.Title, http.StatusText(refused.status), "The server refuses"), h.P(plain(problem.Detail)))
}
