package state

import (
	"cmp"
	"slices"
	"strings"

	"ursula/core/subscription/wake"
)

// MaxListed is the number of streams in one list of work.
const MaxListed = 1000

// Rank decides the position of a pending stream in a list.
type Rank struct {
	since, retryAt int64
	retry          bool // the work has an attempt
}

func rankOf(view *wake.View, now int64) Rank {
	return Rank{view.PendingSince(now), view.Attempt.RetryAt, view.Attempt != wake.Attempt{}}
}

// Due reports whether the stream's work may begin.
func (t Rank) Due(now int64) bool { return wake.Attempt{RetryAt: t.retryAt}.RetryIn(now) == 0 }

// dueSince returns since when a stream that is due has waited. So each failure moves a stream to
// the end of the retries.
func (t Rank) dueSince(now int64) int64 {
	if t.retryAt > now { // a wrong clock has set it
		return min(t.since, now)
	}
	return min(max(t.since, t.retryAt), now)
}

// Ranked is a stream that is due.
type Ranked struct {
	Path string
	Rank
}

// Order returns the streams of a list. New work and retries alternate, each the longest waiting
// first, so that neither kind hides the other. A worker may take only one stream of each list, so
// the kinds also take turns at the front: lead is the first of the last list, if any, and the other
// kind begins once that has been taken.
func Order(due []Ranked, lead Ranked, now int64) []Ranked {
	slices.SortFunc(due, func(a, b Ranked) int {
		if order := cmp.Compare(a.dueSince(now), b.dueSince(now)); order != 0 {
			return order
		}
		return strings.Compare(a.Path, b.Path)
	})
	retryFirst := lead.retry
	if lead.Path != "" && !slices.Contains(due, lead) {
		retryFirst = !retryFirst
	}
	var next, other []Ranked
	for _, p := range due {
		if p.retry == retryFirst {
			next = append(next, p)
		} else {
			other = append(other, p)
		}
	}
	line := make([]Ranked, 0, min(len(due), MaxListed))
	for ; len(line) < cap(line); next, other = other, next {
		if len(next) > 0 {
			line, next = append(line, next[0]), next[1:]
		}
	}
	return line
}

// WorkList returns the streams that the holder of a lease can begin, and the next lead (see Order).
// It adds the pending and finished streams to keep.
func (m *Machine) WorkList(views []wake.View, keep map[string]Rank, lead Ranked, now int64) ([]wake.View, Ranked) {
	m.stamp(views, now)
	var due []Ranked
	viewOf := make(map[string]*wake.View)
	for i := range views {
		switch view := &views[i]; {
		case view.Pending():
			t := rankOf(view, now)
			keep[view.Path] = t
			if t.Due(now) {
				due, viewOf[view.Path] = append(due, Ranked{view.Path, t}), view
			}
		case view.Finished(): // Retirable counts them
			keep[view.Path] = Rank{}
		}
	}
	line := Order(due, lead, now)
	first := make([]wake.View, len(line))
	for i, p := range line {
		first[i] = *viewOf[p.Path]
	}
	if len(line) > 0 {
		lead = line[0]
	}
	return first, lead
}

// ViewsExcept is Views during a lease, without the running streams.
func (m *Machine) ViewsExcept(links []wake.Link, running map[string]Rank) []wake.View {
	views := make([]wake.View, 0, len(links))
	for _, link := range links {
		if _, is := running[link.Path]; is {
			continue
		}
		if view, ok := m.view(link); ok {
			views = append(views, m.skip(view))
		}
	}
	return views
}
