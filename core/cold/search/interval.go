package search

import "sort"

// interval is the positions [from, to) of a stream.
type interval struct{ from, to uint64 }

func (a interval) empty() bool { return a.from >= a.to }

func (a interval) has(position uint64) bool { return a.from <= position && position < a.to }

func (a interval) clip(b interval) interval { return interval{max(a.from, b.from), min(a.to, b.to)} }

// intervals are sorted, and do not overlap.
type intervals []interval

// after returns those that end after a position.
func (all intervals) after(position uint64) intervals {
	return all[sort.Search(len(all), func(i int) bool { return all[i].to > position }):]
}

func (all intervals) overlaps(a interval) bool {
	rest := all.after(a.from)
	return len(rest) > 0 && rest[0].from < a.to
}

// without returns the positions that are not in a.
func (all intervals) without(a interval) (rest intervals) {
	for _, b := range all {
		for _, part := range []interval{{b.from, min(b.to, a.from)}, {max(b.from, a.to), b.to}} {
			if !part.empty() {
				rest = append(rest, part)
			}
		}
	}
	return rest
}
