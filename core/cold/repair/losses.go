package repair

import (
	"context"

	"ursula/core/cold/search"
)

// losses reports lost bytes. It collects those of one stream, because the offset at which a client
// can continue after a gap depends on the gaps that follow.
type losses struct {
	*group
	gaps   []search.Gap
	events []Event // one for each gap
	last   Range
}

// add adds bytes of a range. The calls for one stream are consecutive, and in order.
func (l *losses) add(ctx context.Context, in *Range, from, to uint64) error {
	if l.last.Name != in.Name || l.last.ID != in.ID {
		if err := l.flush(ctx); err != nil {
			return err
		}
	}
	if n := len(l.gaps); n == 0 || l.gaps[n-1].To != from || l.last.Unreachable != in.Unreachable {
		l.gaps = append(l.gaps, search.Gap{From: from})
		l.events = append(l.events, Event{
			Kind: LostBytes, Key: in.Key, Unreachable: in.Unreachable, Span: Span{Name: string(in.Name), From: in.offsetAt(from)},
		})
	}
	l.gaps[len(l.gaps)-1].To, l.last = to, *in
	return nil
}

// flush reports the gaps of the last stream, even if it cannot find out where they end for clients.
func (l *losses) flush(ctx context.Context) error {
	err := l.last.Resume(ctx, l.gaps, l.cluster.ReadStream)
	for i, e := range l.events {
		gap := l.gaps[i]
		if e.Bytes = int64(gap.To - gap.From); gap.Resume != 0 {
			e.Span.To = l.last.offsetAt(gap.Resume)
		}
		l.report(e)
	}
	l.gaps, l.events = nil, nil
	return err
}
