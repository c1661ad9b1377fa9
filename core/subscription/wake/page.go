package wake

import "slices"

// MaxWebhookBody limits the body of a webhook request. Common web frameworks accept 100 kB by default.
const MaxWebhookBody = 64 << 10

// Page is the range of paths whose pending streams a webhook's wake shows. The next wake begins where it ends, so busy streams
// cannot keep others out. The zero Page has all paths.
type Page struct {
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"` // exclusive; "" for no end
}

// Has reports whether a path is in the range.
func (p Page) Has(path string) bool { return path >= p.From && (p.To == "" || path < p.To) }

// Fill returns the pending views from p.From on whose sizes fit into room, and their range. It starts over if there are none,
// and returns at least one unless nothing is pending. The views must be sorted by path.
func (p Page) Fill(views []View, room int, size func(View) int) (_ Page, shown []View) {
	if !slices.ContainsFunc(views, func(v View) bool { return v.Path >= p.From && v.Pending() }) {
		p.From = ""
	}
	for _, view := range views {
		if view.Path < p.From || !view.Pending() {
			continue
		}
		if room -= size(view); room < 0 && len(shown) > 0 {
			return Page{p.From, view.Path}, shown
		}
		shown = append(shown, view)
	}
	return Page{From: p.From}, shown
}
