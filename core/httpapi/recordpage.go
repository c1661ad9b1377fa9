package httpapi

import (
	"context"
	"io"
	"net/http"
	"strconv"

	"ursula/core/store"
	"ursula/core/stream"
)

// maxRecordPage bounds the bytes of a response with records. A larger record is sent whole.
const maxRecordPage = maxPoll

// Content types of records.
const (
	typeLines     = "application/x-ndjson"
	typeEnvelopes = "application/vnd.durable-stream-records+ndjson"
	typeEnvelope  = "application/vnd.durable-stream-record+json"
)

// writeRecords responds with the whole records of a page, up to the client's limit. It reads the page first, because the
// headers say how many there are.
func (h *Handler) writeRecords(w http.ResponseWriter, r *http.Request, page *store.Page, q *query) error {
	size := int64(page.Next - page.From)
	room := share{memory: h.answers, long: size > smallBody}
	defer room.release()
	if err := room.raise(r.Context(), size); err != nil {
		return err
	}
	stored, err := recordsOf(r.Context(), page, q.records.most)
	if err != nil {
		return err
	}
	all := page.Next - page.From
	if q.records.most > 0 {
		length, _ := stream.SkipJSON(stored, q.records.most)
		stored = stored[:length]
	}
	if page.Next = page.From + uint64(len(stored)); uint64(len(stored)) < all {
		page.AtTail = false
	}
	head := w.Header()
	describeRecords(head, page, q, stream.CountRecords(stored))
	if len(stored) == 0 && q.mode == longPoll {
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	if err := room.raise(r.Context(), size+q.records.size(stored)); err != nil {
		return err
	}
	body, client := q.records.render(nil, stored), newTaker(w, &room)
	defer client.finish(&room)
	setUint(head, "Content-Length", uint64(len(body)))
	w.WriteHeader(http.StatusOK)
	room.advance(client)
	_, _ = w.Write(body) // a client that has left needs no answer
	return nil
}

// envelopeBytes is about what an envelope has beside its record.
const envelopeBytes = 32

// size returns about how many bytes render appends.
func (r *recordQuery) size(stored []byte) int64 {
	if !r.envelope {
		return int64(len(stored))
	}
	return int64(len(stored)) + envelopeBytes*int64(stream.CountRecords(stored))
}

// describeRecords sets the headers of a response with so many records.
func describeRecords(head http.Header, page *store.Page, q *query, count uint64) {
	setPosition(head, page)
	setUint(head, hRecordFirst, page.Info.FirstRecord)
	setUint(head, hRecordStart, q.records.first)
	setUint(head, hRecordNext, q.records.first+count)
	head["Cache-Control"] = noStore
	head["Content-Type"] = []string{typeLines}
	if q.records.envelope {
		head["Content-Type"] = []string{typeEnvelopes}
	}
}

// recordsOf returns a copy of the bytes of a page. Unless most is 0, it stops after the piece that completes so many records.
func recordsOf(ctx context.Context, page *store.Page, most uint64) (all []byte, _ error) {
	if most == 0 {
		all = make([]byte, 0, page.Next-page.From)
	}
	var count uint64
	err := page.Advance(ctx)
	for ; err == nil; err = page.Advance(ctx) {
		for _, part := range page.Parts {
			all = append(all, part...)
			count += stream.CountRecords(part)
		}
		if most > 0 && count >= most {
			return all, nil
		}
	}
	if err == io.EOF {
		err = nil
	}
	return all, err
}

// render appends records in the view that a client wants.
func (r *recordQuery) render(dst, stored []byte) []byte {
	if !r.envelope {
		return stream.AppendLines(dst, stored)
	}
	next := r.first
	for len(stored) > 0 {
		length, _ := stream.SkipJSON(stored, 1)
		dst = append(appendEnvelope(dst, next, stored[:length]), '\n')
		stored = stored[length:]
		next++
	}
	return dst
}

// appendEnvelope appends a record with its number.
func appendEnvelope(dst []byte, number uint64, stored []byte) []byte {
	dst = strconv.AppendUint(append(dst, `{"record":`...), number, 10)
	dst = append(dst, `,"value":`...)
	return append(append(dst, stored[:len(stored)-len(messageEnd)]...), '}')
}
