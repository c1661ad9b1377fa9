package streamcopy

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"

	"ursula/core/client"
	"ursula/core/store/namespace"
)

// bridge continues a destination that lacks data which the source has trimmed. It appends a filler in place of that data, so
// that no reader passes the gap with an old offset. hideGap then trims the filler and what precedes it.
func bridge(ctx context.Context, d *destination, source, target head) error {
	switch {
	case source.needsFold():
		return lacksFold(target)
	case source.snapshotAt == "":
		return outdated.errorf("the source has trimmed data before it was copied, and has no snapshot in its place")
	case !target.conditional:
		return unsupported.errorf("the source is trimmed and needs its snapshot, which takes Ursula 0.3 or later at the destination")
	case target.tail > 0 && !d.origin.covers(target):
		return unexplained.errorf("the source has trimmed data before it was copied, and the destination has data that may not be the source's")
	case target.Closed:
		return outdated.errorf("the destination lacks data that the source has trimmed, and cannot be trimmed because it is closed")
	}
	next := d.origin
	next.adopt(source.incarnation, birthOf(d.from.created))
	q := next.sequence(d.checkpoints.filler, source.first)
	d.enter(unaligned)
	filler, err := fillerFor(ctx, source)
	if err != nil {
		return err
	}
	condition := client.Condition{AppendOptions: client.AppendOptions{ContentType: target.ContentType}, ETag: target.ETag(), Sequence: &q}
	_, err = d.writer(seeds).AppendIf(ctx, filler, condition)
	if hasStatus(err, http.StatusRequestEntityTooLarge) && string(filler) != plainFiller {
		d.report.warnOnce("the snapshot is too large for an append, so editors that have the copy open must load it again")
		_, err = d.writer(seeds).AppendIf(ctx, []byte(plainFiller), condition)
	}
	if err != nil && !overtaken(err) {
		return err
	}
	return errChanged // the next attach finds the filler's checkpoint
}

// plainFiller is valid in a stream of any type. The SDK recognizes it.
const plainFiller = "0"

// fillerFor returns the filler of a gap. A live reader passes it before it is trimmed, and the official Yjs provider would never
// load the snapshot. So a document of a bucket with the setting yjs gets the frame with which the source replaces trimmed updates.
func fillerFor(ctx context.Context, source head) ([]byte, error) {
	if !namespace.IsDocument(source.ContentType) {
		return []byte(plainFiller), nil
	}
	page, err := source.of.Page(ctx, client.Start, 1)
	switch {
	case errors.Is(err, client.ErrGone), err == nil && page.Snapshot == "":
		return []byte(plainFiller), nil
	case err != nil:
		return nil, err
	case source.position(page.Snapshot) < source.snapshot: // an edge may still have the previous one
		return nil, errChanged
	}
	size, header := binary.Uvarint(page.Data)
	if header <= 0 || size > uint64(len(page.Data)-header) {
		return nil, fmt.Errorf("read %s: %w: the snapshot is no whole frame", source.of.URL(), client.ErrProtocol)
	}
	_, err = source.again(ctx)
	return page.Data[:header+int(size)], err
}
