package streamcopy

import (
	"context"
	"errors"
	"fmt"
	"io"

	"ursula/core/client"
)

// cursor is the place up to which the source has been copied to an aligned destination.
type cursor struct {
	*task
	dest        *destination
	mirror      *mirror // has the source's data from sourceStream.start to point
	point               // of the source
	ruler       *ruler  // of the source
	fingerprint string  // of the source
	closed      bool    // the source ends at point
	late        bool    // the copy began after the source was trimmed
	past        past    // of the destination, as attach has accepted it or this run has changed it
	passedTrim  bool    // attach has accepted that only because both streams were compacted
}

// continues reports whether the streams are still aligned: both have the offsets at which the copy stands, and nobody else has
// changed the destination behind its tail. Aligning reads both, and retention trims often, so before the last pass only a trim
// counts that seems to have lost data.
func (c *cursor) continues(source, target head, d depth) bool {
	switch {
	case source.fingerprint() != c.fingerprint, source.first > c.stored, source.Next != "" && source.Next < c.at,
		target.Next < c.mirror.at, c.dest.hasEarlierIdentity(source, target):
		return false
	case d == final:
		return target.past() == c.past && !c.passedTrim
	}
	return target.first <= c.past.first || target.first+c.dest.origin.shift <= source.first || c.dest.mayPassTrim(source, target)
}

// catchUp copies the source at least up to the tail that it had.
func (c *cursor) catchUp(ctx context.Context, source head) error {
	m := c.mirror
	m.document = source.snapshotAt != ""
	defer func() { m.cuts, m.owned = nil, nil }()
	if err := c.hideGap(ctx, source); err != nil {
		return err
	}
	if c.at == source.Next {
		c.closed = source.Closed
		return nil
	}
	joins := m.json || !source.ursula || !m.target.ursula
	var rest []byte // the beginning of an append that continues in the next page
	for from := c.point; ; {
		page, err := source.readAppends(ctx, from.at)
		if first := refusalOf(err).Next; errors.Is(err, client.ErrGone) && first != "" && c.at == client.Start {
			if source.snapshotAt != "" {
				return unsupported.errorf("the source is trimmed and needs its snapshot, which takes Ursula 0.3 or later at the source")
			}
			c.from.start, c.at = first, first
			c.report.noteTrimmed(first)
			return c.catchUp(ctx, source)
		}
		if err == nil && source.ursula && from.stored == 0 { // every incarnation accepts this offset
			_, err = source.again(ctx)
		}
		if err != nil {
			return err
		}
		to := from.after(source, page.Next, len(page.Data))
		if !source.ursula {
			to.stored = from.stored + int64(page.served)
		}
		m.begin(span{from, to, !source.ursula}, page)
		rest = append(rest, page.Data...)
		rest = rest[len(rest)-int(max(to.position-m.position, 0)):] // some may have been written before an error
		if end := m.position + int64(len(rest)); !joins && end > max(m.position, m.target.tail, m.cuts.last()) {
			if m.cuts, err = c.learnCuts(ctx, source); err != nil {
				return err
			}
			joins = len(m.cuts) == 1 && source.tail-c.dest.origin.shift > m.cuts[0]
		}
		n := m.whole(len(rest))
		if err := m.write(ctx, rest[:n]); err != nil {
			return err
		}
		if rest, from = rest[n:], to; to.position == m.position {
			c.point, c.closed = to, page.Closed
			c.ruler.pass(to)
		}
		if err := c.hideGap(ctx, source); err != nil {
			return err
		}
		if page.isLast() || source.ursula && c.at == page.Next && c.at >= source.Next {
			break
		}
	}
	if c.position != m.position {
		return client.ErrRewound
	}
	if source.ursula && c.at < source.Next {
		return fmt.Errorf("the source's data ends before its tail: %w", io.ErrUnexpectedEOF)
	}
	return nil
}

// reread compares the source with what was copied from it. The offsets of a server other than Ursula do not show whether a
// stream was recreated.
func (c *cursor) reread(ctx context.Context, source head) error {
	sum, err := source.sum(ctx, c.from.start, c.position)
	if first := refusalOf(err).Next; errors.Is(err, client.ErrGone) && first != "" {
		c.report.note(trimmed, "the data before offset %s was not compared again", first)
		return nil
	} else if err == nil && !sum.sameData(c.mirror.written) {
		return differs.errorf("the destination has other data than the source")
	}
	return err
}
