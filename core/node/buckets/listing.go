package buckets

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/stream"
)

// Listing merges the lists of groups into one page. It works in rounds. The first asks each group
// for a little more than its share of the page; later ones ask for twice as much, and only those
// groups that may still contribute. So a page costs in proportion to its length, however many
// groups and streams there are.
type Listing struct {
	groups *replica.Set
	prefix string
	first  stream.Name
	limit  int

	charged stream.Selection // set for a call of Service.Charges

	asked    map[uint32]bool // groups that have a cursor
	found    []*stream.Info  // the smallest names so far, at most limit+1
	Received int             // streams in all answers so far
}

// listCursor is the progress of a listing in one group.
type listCursor struct {
	group  uint32
	first  stream.Name
	batch  int
	answer forward.Listed
}

// NewListing prepares a call of Service.Streams.
func NewListing(groups *replica.Set, prefix string, after stream.Name, limit int) *Listing {
	l := &Listing{groups: groups, prefix: prefix, first: stream.Name(prefix), limit: limit, asked: make(map[uint32]bool)}
	if after >= l.first {
		l.first = after + "\x00"
	}
	return l
}

// Run returns the page, and whether more streams follow it.
func (l *Listing) Run(ctx context.Context) (found []stream.Info, more bool, err error) {
	var round []*listCursor
	for id := range uint32(l.groups.Map().Initial()) {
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

// begin returns the cursor of a group. Names are spread over groups by a hash, so the margin spares
// most groups a second round.
func (l *Listing) begin(group uint32) *listCursor {
	l.asked[group] = true
	share := l.limit / l.groups.Map().Groups()
	return &listCursor{group: group, first: l.first, batch: min(share+share/4+4, replica.MaxListed)}
}

func (l *Listing) ask(ctx context.Context, round []*listCursor) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(replica.GroupsAtOnce)
	for _, c := range round {
		all.Go(func() (err error) {
			c.answer, err = l.groups.List(ctx, c.group, forward.List{Prefix: l.prefix, First: c.first, Limit: c.batch, Charged: l.charged})
			return err
		})
	}
	return all.Wait()
}

// merge adds the answers of a round. Of two streams with the same name, it keeps the later
// incarnation.
func (l *Listing) merge(round []*listCursor) {
	for _, c := range round {
		l.Received += len(c.answer.Streams)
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

// next returns the cursors of the next round. The children of a split join it: they have the
// streams that the answer of their parent lacks.
func (l *Listing) next(ctx context.Context, round []*listCursor) (next []*listCursor, err error) {
	for _, c := range round {
		for _, to := range c.answer.Children {
			if l.asked[to] {
				continue
			}
			if err := l.groups.Follow(ctx, c.group, to); err != nil {
				return nil, err
			}
			next = append(next, l.begin(to))
		}
		if got := c.answer.Streams; len(got) >= c.batch && l.wantsAfter(got[len(got)-1].Name) {
			c.first, c.batch = got[len(got)-1].Name+"\x00", min(2*c.batch, replica.MaxListed)
			next = append(next, c)
		}
	}
	return next, nil
}

// wantsAfter reports whether streams after a name may still belong on the page.
func (l *Listing) wantsAfter(name stream.Name) bool {
	return len(l.found) <= l.limit || name < l.found[l.limit].Name
}
