package wake

import (
	"cmp"
	"slices"
)

// MaxWebhookBody limits the body of a webhook request. Common web frameworks accept 100 kB by
// default.
const MaxWebhookBody = 64 << 10

// Page is the range of paths whose pending streams a webhook's wake shows. The next wake begins
// where it ends, so busy streams cannot keep others out. The zero Page has all paths.
type Page struct {
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"` // exclusive; "" for no end
}

// Has reports whether a path is in the range.
func (p Page) Has(path string) bool { return path >= p.From && (p.To == "" || path < p.To) }

// newestShare is the part of a request, one in so many bytes, that a range leaves to the newest
// work.
const newestShare = 8

// Fill returns the views of a webhook's request, whose sizes fit into room, and its range. If all
// pending views fit, the idle explicit ones follow them. Otherwise it has the next range, and then
// the newest work outside it. It returns at least one view if any is pending, and otherwise none.
// The views must be sorted by path.
func (s Subscription) Fill(views []View, now int64, room int, size func(View) int) (Page, []View) {
	var pending, named []*View
	for i := range views {
		if view := &views[i]; view.Pending() {
			pending = append(pending, view)
		} else if view.Explicit {
			named = append(named, view)
		}
	}
	if len(pending) == 0 {
		return Page{}, nil
	}
	if all := fit(slices.Concat(pending, named), room, size); len(all) >= len(pending) {
		return Page{}, all
	}
	page := Page{From: s.Page.From}
	first := slices.IndexFunc(pending, func(v *View) bool { return page.Has(v.Path) })
	if first < 0 {
		page, first = Page{}, 0
	}
	shown := fit(pending[first:], room-room/newestShare, size)
	if end := first + len(shown); end < len(pending) {
		page.To = pending[end].Path
	}
	if s.Failing() { // a new stream that the receiver refuses must not fail every range
		return page, shown
	}
	return page, append(shown, fit(page.newestOutside(pending, now), room/newestShare, size)...)
}

// newestOutside returns the views outside the range that have unread bytes, and have waited less
// than the oldest of all. The newest is first. It reuses the slice.
func (p Page) newestOutside(pending []*View, now int64) []*View {
	slices.SortStableFunc(pending, func(a, b *View) int { return cmp.Compare(b.PendingSince(now), a.PendingSince(now)) })
	oldest := pending[len(pending)-1].PendingSince(now)
	return slices.DeleteFunc(pending, func(v *View) bool { return p.Has(v.Path) || v.Unread() == 0 || v.PendingSince(now) == oldest })
}

// fit returns the first view, and the following ones while their sizes fit into room.
func fit(views []*View, room int, size func(View) int) (shown []View) {
	for _, view := range views {
		room -= size(*view)
		if room < 0 && len(shown) > 0 {
			break
		}
		shown = append(shown, *view)
	}
	return shown
}
