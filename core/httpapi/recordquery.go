package httpapi

import (
	"context"
	"fmt"
	"net/http"

	"ursula/core/store"
	"ursula/core/stream"
)

// recordQuery is the part of a query that reads by record. The zero value reads by offset.
type recordQuery struct {
	by       recordStart
	number   uint64 // of the first record, or how many from the tail
	most     uint64 // records of a response, or of one SSE event; 0 without a limit
	envelope bool   // each record with its number
	first    uint64 // the record that the read begins with, once it is known
}

// recordStart says how a read names its first record.
type recordStart uint8

const (
	byOffset recordStart = iota
	byNumber
	fromTail
)

func (q *query) setRecord(value string) error {
	if value == "now" {
		return q.startAt(fromTail, "0", "record")
	}
	return q.startAt(byNumber, value, "record")
}

func (q *query) startAt(by recordStart, value, name string) (err error) {
	if q.records.by != byOffset {
		return fmt.Errorf("%w: record and tail_records are given once, and not together", errParameter)
	}
	q.records.by = by
	q.records.number, err = number(value, name)
	return err
}

func (q *query) setMaxRecords(value string) (err error) {
	if q.records.most, err = number(value, "max_records"); err == nil && q.records.most == 0 {
		err = fmt.Errorf("%w: max_records is at least 1", errParameter)
	}
	return err
}

func (q *query) setView(value string) error {
	if value != "envelope" {
		return fmt.Errorf("%w: record_view=%.20q", errParameter, value)
	}
	q.records.envelope = true
	return nil
}

func number(value, name string) (uint64, error) {
	n, ok := parseInteger(value, maxInteger)
	if !ok {
		return 0, fmt.Errorf("%w: %s=%.20q is not a number from 0 to %d", errParameter, name, value, uint64(maxInteger))
	}
	return n, nil
}

// checkRecords refuses parameters that do not go together.
func (q *query) checkRecords() error {
	r := &q.records
	switch {
	case r.by == byOffset && (r.most > 0 || r.envelope):
		return fmt.Errorf("%w: max_records and record_view need record or tail_records", errParameter)
	case r.by == byOffset:
		return nil
	case q.hasOffset:
		return fmt.Errorf("%w: record and tail_records exclude offset", errParameter)
	case q.limit > 0:
		return fmt.Errorf("%w: a read by record has max_records, and no max_bytes", errParameter)
	}
	return nil
}

// findRecord sets the offset of the first record that q asks for. The Last-Event-ID of an EventSource, which is an
// offset, comes before the record in the URL. current is the stream's state if an earlier attempt was overtaken by retention.
func (h *Handler) findRecord(ctx context.Context, name stream.Name, q *query, head http.Header, current *stream.Info) (err error) {
	if h.opts.Records == nil {
		return store.ErrElsewhere
	}
	var info stream.Info
	if current != nil {
		info = *current
	} else {
		info, err = h.opts.Reader.Head(ctx, name)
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
			q.records.first, err = h.opts.Records.Seek(ctx, &info, stream.Seek{Number: q.from.Position, ByPosition: true})
		}
		return err
	}
	first, err := q.records.in(&info)
	if err != nil {
		return &recordError{err, info}
	}
	if current != nil && q.mode != catchUp { // a live reader skips nothing that was appended since, and is retained
		first = max(info.FirstRecord, min(first, q.records.first))
	}
	q.records.first = first
	position, err := h.opts.Records.Seek(ctx, &info, stream.Seek{Number: q.records.first})
	q.from = info.At(position)
	return err
}

// in returns the first record that a query asks for in a stream.
func (r *recordQuery) in(info *stream.Info) (uint64, error) {
	first := info.FirstRecord
	switch {
	case r.by == fromTail:
		return max(first, info.Records-min(r.number, info.Records)), nil
	case r.number < first:
		return 0, errTrimmed
	case r.number > info.Records:
		return 0, errBeyondRecord
	}
	return r.number, nil
}
