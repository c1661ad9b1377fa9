package httpapi

import (
	"context"
	"net/http"

	"ursula/core/store"
	"ursula/core/stream"
)

// locator translates the offsets and record numbers in requests into positions of a stream.
type locator struct {
	present store.Reader
	// records is nil if this server cannot look up record numbers, and must forward such reads.
	records store.Seeker
}

// position returns the stream's state, and the byte position that a request's URL names. The URL is
// that of a subresource, such as a stream snapshot, and gives the position as an offset or as a
// record number.
func (l *locator) position(r *http.Request, t target) (info stream.Info, at uint64, err error) {
	if record := r.URL.Query().Get("record"); t.at == "" && record != "" {
		return l.positionOfRecord(r, t, record)
	}
	offset, err := stream.ParseOffset(t.at)
	if err != nil {
		return info, 0, err
	}
	if info, err = l.present.Head(r.Context(), t.name); err != nil {
		return info, 0, err
	}
	return info, info.Resolve(offset).Position, info.Check(offset)
}

func (l *locator) positionOfRecord(r *http.Request, t target, record string) (info stream.Info, at uint64, err error) {
	n, err := number(record, "record")
	if err != nil {
		return info, 0, err
	}
	info, err = l.present.Head(r.Context(), t.name)
	switch {
	case err != nil:
		return info, 0, err
	case !info.Counted:
		return info, 0, stream.ErrUncounted
	case n < info.FirstRecord:
		return info, 0, stream.ErrTrimmed
	}
	at, err = l.records.Seek(r.Context(), &info, stream.Seek{Number: n})
	return info, at, err
}

// findRecord translates the record number that q asks for into an offset, and stores that in
// q.from. An SSE client that reconnects repeats its original URL, and sends its current offset in
// Last-Event-ID. In that case, findRecord uses the header's offset and ignores the record number in
// the URL.
//
// current is nil on the first attempt of a read. If a trim made that attempt fail, current is the
// stream's latest state.
func (l *locator) findRecord(ctx context.Context, name stream.Name, q *query, head http.Header, current *stream.Info) (err error) {
	if l.records == nil {
		return store.ErrElsewhere
	}
	var info stream.Info
	if current != nil {
		info = *current
	} else {
		// Ask for the latest state. The state saved in the object store, which edge servers read,
		// may lack records that the client has already seen.
		info, err = l.present.Head(ctx, name)
	}
	if err == nil && !info.Counted {
		err = stream.ErrUncounted
	}
	if err != nil {
		return err
	}
	if id, _ := header(head, hLastEventID); id != "" && q.mode == events {
		if err = q.resume(head); err == nil {
			q.from = info.Resolve(q.from)
			err = info.Check(q.from)
		}
		if err == nil && q.from.Position <= info.Tail {
			q.records.first, err = l.records.Seek(ctx, &info, stream.Seek{Number: q.from.Position, ByPosition: true})
		}
		return err
	}
	first, err := q.records.resolve(&info)
	if err != nil {
		return &recordError{err, info}
	}
	if current != nil && q.mode != catchUp {
		// On a retry, a live reader must not skip records appended since the first attempt.
		first = max(info.FirstRecord, min(first, q.records.first))
	}
	q.records.first = first
	position, err := l.records.Seek(ctx, &info, stream.Seek{Number: q.records.first})
	q.from = info.At(position)
	return err
}

// endOfRecords returns the offset at which an append ended, by looking up where its last record
// ends. It returns false if the lookup fails, or if the stream no longer has that position.
//
// The lookup is needed when a producer retries an old append. result.Records then describes the old
// append, but result.Next is the end of the producer's newest one (see alignDuplicate).
func (l *locator) endOfRecords(ctx context.Context, name stream.Name, result *stream.Result) (end stream.Offset, ok bool) {
	if l.records == nil || ctx.Err() != nil {
		return end, false
	}
	info, err := l.present.Head(ctx, name)
	if err != nil || info.Check(result.Next) != nil || result.Records.To < info.FirstRecord || result.Records.To > info.Records {
		return end, false
	}
	position, err := l.records.Seek(ctx, &info, stream.Seek{Number: result.Records.To})
	return info.At(position), err == nil
}
