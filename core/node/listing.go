package node

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"ursula/core/replication/forward"
	"ursula/core/stream"
)

// Streams returns at most limit streams whose names begin with prefix and come after a name, in order, and whether
// there are more. A stream that is there all the time is listed once. One that is made or deleted meanwhile may be
// missing: the groups are not asked at one instant.
func (b buckets) Streams(ctx context.Context, prefix string, after stream.Name, limit int) (found []stream.Info, more bool, err error) {
	return newListing(b.node, prefix, after, limit).run(ctx)
}

// listing merges the lists of groups into one page. It works in rounds. The first asks each group for a little more than
// its share of the page; later ones ask for twice as much, and only those groups that may still contribute. So a page
// costs in proportion to its length, however many groups and streams there are.
type listing struct {
	node   *Node
	prefix string
	first  stream.Name
	limit  int

	asked    map[uint32]bool // groups that have a cursor
	found    []*stream.Info  // the first ones so far, one more than the limit
	received int             // streams in all answers
}

// listCursor is the progress of a listing in one group.
type listCursor struct {
	group  uint32
	first  stream.Name
	batch  int
	answer forward.Listed
}

func newListing(n *Node, prefix string, after stream.Name, limit int) *listing {
	l := &listing{node: n, prefix: prefix, first: stream.Name(prefix), limit: limit, asked: make(map[uint32]bool)}
	if after >= l.first {
		l.first = after + "\x00"
	}
	return l
}

func (l *listing) run(ctx context.Context) (found []stream.Info, more bool, err error) {
	var round []*listCursor
	for id := range uint32(l.node.id.Groups) {
		round = append(round, l.begin(id))
	}
	for len(round) > 0 {
		if err := l.ask(ctx, round); err != nil {
			return nil, false, err
		}
		l.merge(round)
		if round, err = l.next(ctx, round); err != nil {
			return nil, false, err
		}
	}
	found = make([]stream.Info, min(l.limit, len(l.found)))
	for i := range found {
		found[i] = *l.found[i]
	}
	return found, len(l.found) > l.limit, nil
}

// begin returns the cursor of a group. Names are spread over groups by a hash, so the margin spares most groups a second round.
func (l *listing) begin(group uint32) *listCursor {
	l.asked[group] = true
	share := l.limit / l.node.slots.Load().Groups()
	return &listCursor{group: group, first: l.first, batch: min(share+share/4+4, eachAtOnce)}
}

func (l *listing) ask(ctx context.Context, round []*listCursor) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(groupsAtOnce)
	for _, c := range round {
		all.Go(func() (err error) {
			c.answer, err = through(l.node, c.group, func(g *nodeGroup) (forward.Listed, error) {
				return g.listStreams(ctx, forward.List{Prefix: l.prefix, First: c.first, Limit: c.batch})
			})
			return err
		})
	}
	return all.Wait()
}

// merge adds the answers of a round. Of two streams with one name the later one counts.
func (l *listing) merge(round []*listCursor) {
	for _, c := range round {
		l.received += len(c.answer.Streams)
		for i := range c.answer.Streams {
			l.found = append(l.found, &c.answer.Streams[i])
		}
	}
	slices.SortFunc(l.found, func(a, b *stream.Info) int {
		return cmp.Or(strings.Compare(string(a.Name), string(b.Name)), cmp.Compare(b.ID, a.ID))
	})
	l.found = slices.CompactFunc(l.found, func(a, b *stream.Info) bool { return a.Name == b.Name })
	l.found = l.found[:min(len(l.found), l.limit+1)]
}

// next returns the cursors of the next round. Groups that came of a split join it: they have the streams that the
// answer of their parent lacks.
func (l *listing) next(ctx context.Context, round []*listCursor) (next []*listCursor, err error) {
	for _, c := range round {
		for _, to := range c.answer.Given {
			if l.asked[to] {
				continue
			}
			if _, err := l.node.follow(ctx, c.group, to); err != nil {
				return nil, err
			}
			next = append(next, l.begin(to))
		}
		if got := c.answer.Streams; len(got) >= c.batch && l.wantsAfter(got[len(got)-1].Name) {
			c.first, c.batch = got[len(got)-1].Name+"\x00", min(2*c.batch, eachAtOnce)
			next = append(next, c)
		}
	}
	return next, nil
}

// wantsAfter reports whether streams after a name may be among the first ones.
func (l *listing) wantsAfter(name stream.Name) bool {
	return len(l.found) <= l.limit || name < l.found[l.limit].Name
}
