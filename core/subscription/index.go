package subscription

import (
	"slices"
	"strings"
)

// index maps a stream's name to the entries whose patterns may match it. It is a tree of path
// segments, so a lookup takes time by the length of the path and not by the number of
// subscriptions. It may find too many entries, never too few.
//
// A pattern takes few nodes, however many segments it has: those before its first wildcard share
// one.
type index struct {
	root  node
	steps uint64 // step count of all lookups; marks the nodes reached by the current step
}

type node struct {
	next    map[string]*node // by segment, wildcards included
	open    bool             // reached by "**", which matches any number of segments
	entries map[*entry]struct{}
	reached uint64
}

// maxWildDepth is the number of segments, from its first wildcard on, by which the index tells a
// pattern from others.
const maxWildDepth = 5

// cutLiteral cuts a pattern before its first wildcard.
func cutLiteral(pattern string) (literal, rest string) {
	at := 0
	for segment := range strings.SplitSeq(pattern, "/") {
		if segment == "*" || segment == "**" {
			return pattern[:max(at-1, 0)], pattern[at:]
		}
		at += len(segment) + 1
	}
	return pattern, ""
}

// covering returns a pattern that selects a stream, and has at most one wildcard even if the name
// seems to have many.
func covering(name string) string {
	if literal, rest := cutLiteral(name); rest != "" {
		return literal + "/**"
	}
	return name
}

// edgesOf returns the way from the root to a pattern's node.
func edgesOf(pattern string) (edges []string) {
	literal, rest := cutLiteral(pattern)
	if rest != "" {
		edges = strings.SplitN(rest, "/", maxWildDepth+1)
	}
	if len(edges) > maxWildDepth {
		edges[maxWildDepth] = "**"
	}
	if literal != "" {
		edges = slices.Insert(edges, 0, literal)
	}
	return edges
}

// add adds an entry under a pattern.
func (x *index) add(pattern string, e *entry) {
	n := &x.root
	for _, segment := range edgesOf(pattern) {
		if n.next == nil {
			n.next = make(map[string]*node)
		}
		if n.next[segment] == nil {
			n.next[segment] = &node{open: segment == "**"}
		}
		n = n.next[segment]
	}
	if n.entries == nil {
		n.entries = make(map[*entry]struct{})
	}
	n.entries[e] = struct{}{}
}

// remove undoes add.
func (x *index) remove(pattern string, e *entry) { x.root.remove(edgesOf(pattern), e) }

func (n *node) remove(edges []string, e *entry) {
	if len(edges) == 0 {
		delete(n.entries, e)
		return
	}
	segment, rest := edges[0], edges[1:]
	if below := n.next[segment]; below != nil {
		below.remove(rest, e)
		if len(below.entries)+len(below.next) == 0 {
			delete(n.next, segment)
		}
	}
}

// find calls found with each entry whose patterns match the path, once for each pattern.
func (x *index) find(path string, found func(*entry)) {
	x.steps++
	at := x.root.reach(nil, x.steps)
	end := -1
	for segment := range strings.SplitSeq(path, "/") {
		x.steps++
		at, end = step(at, segment, x.steps), end+1+len(segment)
		if literal := x.root.next[path[:end]]; literal != nil {
			at = literal.reach(at, x.steps)
		}
	}
	for _, n := range at {
		for e := range n.entries {
			found(e)
		}
	}
}

// step returns the nodes that are reached by a segment.
func step(at []*node, segment string, now uint64) (then []*node) {
	for _, n := range at {
		if n.open {
			then = n.reach(then, now)
		}
		for _, key := range [...]string{segment, "*"} {
			if below := n.next[key]; below != nil {
				then = below.reach(then, now)
			}
		}
	}
	return then
}

// reach adds n, and the node behind its "**", which may match no segment, unless they were reached
// already.
func (n *node) reach(nodes []*node, now uint64) []*node {
	if n.reached == now {
		return nodes
	}
	n.reached = now
	nodes = append(nodes, n)
	if open := n.next["**"]; open != nil {
		nodes = open.reach(nodes, now)
	}
	return nodes
}
