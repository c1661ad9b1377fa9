package httpapi

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"ursula/core/store"
	"ursula/core/stream"
)

// tokenRecords is a value of the Stream-Extensions header. It tells a client that it can read the
// stream by record number.
const tokenRecords = "json-record-coordinates-v1"

// Errors of reads by record number.
var (
	errTrimmed      = errors.New("record is not kept any more")
	errBeyondRecord = errors.New("stream does not have so many records")
)

// recordError is the error for a requested record number that the stream does not have. It carries
// the stream's state, so that the response can tell the client the valid range.
type recordError struct {
	error
	info stream.Info
}

func (e *recordError) Unwrap() error { return e.error }

// explain sets the headers that tell the client which record numbers the stream currently has.
func (e *recordError) explain(head http.Header) {
	advertise(head, tokenRecords)
	setUint(head, hRecordFirst, e.info.FirstRecord)
	setUint(head, hRecordNext, e.info.Records)
}

// advertiseRecords tells the client, in the Stream-Extensions header, that it can read the stream
// by record number. It does nothing if the stream's records have no numbers.
func advertiseRecords(head http.Header, info *stream.Info) {
	if info.Counted {
		advertise(head, tokenRecords)
	}
}

// setRecords sets the response headers with the numbers of the records that a create or an append
// added. It does nothing if the stream's records have no numbers.
func setRecords(head http.Header, r stream.Records) {
	if !r.Counted {
		return
	}
	advertise(head, tokenRecords)
	if r.Known() {
		setUint(head, hRecordStart, r.From)
		setUint(head, hRecordNext, r.To)
	}
}

// createdRecords returns the range of record numbers that a create request added to the stream.
// initial is the number of records in the request body. The range is empty if the stream already
// existed.
func createdRecords(result *stream.Result, initial uint64) stream.Records {
	r := stream.Records{From: result.Info.Records, To: result.Info.Records, Counted: result.Info.Counted}
	if result.Created && r.Counted {
		r.From -= initial
	}
	return r
}

// describeRetained sets the headers that say what the stream retains, and whether it can be read by
// record number.
func describeRetained(head http.Header, info *stream.Info) {
	advertiseRecords(head, info)
	setRetained(head, info)
}

// setRetained sets the header with the stream's earliest retained offset. If the stream numbers its
// records, it also sets the headers with the range of retained record numbers.
func setRetained(head http.Header, info *stream.Info) {
	setRetainedOffset(head, info)
	if info.Counted {
		setUint(head, hRecordFirst, info.FirstRecord)
		setUint(head, hRecordNext, info.Records)
	}
}

// describeHistory sets two kinds of headers on a HEAD response: the range that the stream retains,
// and the running SHA-256 of its bytes if it has one.
func describeHistory(head http.Header, info *stream.Info) {
	describeRetained(head, info)
	if info.Digest != nil {
		sum := info.Digest.Sum()
		head[hStreamDigest] = []string{fmt.Sprintf("sha-256=:%s:", base64.StdEncoding.EncodeToString(sum[:]))}
		head[hDigestStart] = []string{info.At(info.Digest.From).String()}
	}
}

// recordMatch parses Stream-Record-Match, the number of records that the stream must have for the
// append to succeed. It returns nil if the header is absent.
func recordMatch(head http.Header) (*uint64, error) {
	text, found := header(head, hRecordMatch)
	if !found {
		return nil, nil
	}
	number, ok := parseInteger(text, maxInteger)
	if !ok {
		return nil, fmt.Errorf("%w: Stream-Record-Match %.40q", errHeader, text)
	}
	return &number, nil
}

// recordQuery holds the query parameters of a read by record number. For a read by offset, it is
// the zero value.
type recordQuery struct {
	by         recordStart
	number     uint64 // number of the first record; with fromTail, how many records before the tail
	maxRecords uint64 // maximum records in a response, or in one SSE event; 0 without a limit
	envelope   bool   // each record is wrapped in an object with its number
	// first is the absolute number of the first record, once the number field has been resolved.
	first uint64
}

// recordStart says how a read specifies where it starts: by an offset, by a record number, or as a
// number of records before the tail.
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
	if q.records.maxRecords, err = number(value, "max_records"); err == nil && q.records.maxRecords == 0 {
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

// checkRecords refuses a query that mixes the parameters of a read by record number with those of a
// read by offset.
func (q *query) checkRecords() error {
	r := &q.records
	switch {
	case r.by == byOffset && (r.maxRecords > 0 || r.envelope):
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

// resolve returns the number of the record at which the read starts, given the stream's state
// (info). If the client named that record by its number, and it has been trimmed or is beyond the
// tail, the result is an error.
func (r *recordQuery) resolve(info *stream.Info) (uint64, error) {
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

// checkPage rejects a read by record number if the page's stream has no record numbers. The stream
// may have been recreated since the first record was looked up, and an offset at position 0 is
// valid in any incarnation.
func (r *recordQuery) checkPage(page *store.Page) error {
	if r.by != byOffset && !page.Info.Counted {
		return stream.ErrUncounted
	}
	return nil
}

// maxRecordPage bounds the bytes of the response to a read by record number. A single record that
// exceeds the limit is still sent whole.
const maxRecordPage = maxPoll

// Content types of records.
const (
	typeLines     = "application/x-ndjson"
	typeEnvelopes = "application/vnd.durable-stream-records+ndjson"
	typeEnvelope  = "application/vnd.durable-stream-record+json"
)

// writeRecords responds with the complete records in a page, at most max_records of them. It reads
// the page before it responds, because the response headers include the number of records.
func (p *pageWriter) writeRecords(w http.ResponseWriter, r *http.Request, page *store.Page, q *query) error {
	if err := q.records.checkPage(page); err != nil {
		return err
	}
	size, enough := int64(page.Len()), q.records.maxRecords
	if page.Offsets { // the append of the last record may end much later
		size, enough = size*offsetsMemoryFactor, 0
	}
	mem := reservation{memory: p.responses, client: q.grant.Client, isLarge: size > smallBody}
	defer mem.release()
	buffer := q.records.bufferSize(page)
	if err := mem.growTo(r.Context(), size+int64(buffer)); err != nil {
		return err
	}
	stored, err := recordsOf(r.Context(), page, enough)
	if err != nil {
		return err
	}
	all, records := page.Len(), served(page, stored)
	if q.records.maxRecords > 0 {
		stored, records = firstRecords(stored, q.records.maxRecords), firstRecords(records, q.records.maxRecords)
	}
	page.Next = page.From + uint64(len(stored))
	if uint64(len(stored)) < all {
		page.AtTail = false
	}
	head := w.Header()
	describeRecords(head, page, q, stream.CountRecords(stored))
	if len(stored) == 0 && q.mode == longPoll {
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	if q.records.envelope {
		q.records.sendEnvelopes(w, r, &mem, records, buffer)
		return nil
	}
	// Lines are shorter than records, which is a copy, so they can replace it.
	body := stream.AppendLines(records[:0], records)
	setUint(head, "Content-Length", uint64(len(body)))
	w.WriteHeader(http.StatusOK)
	sendBody(w, r, &mem, body)
	return nil
}

func firstRecords(stored []byte, count uint64) []byte {
	length, _ := stream.SkipJSON(stored, count)
	return stored[:length]
}

// An envelope is the JSON object {"record":N,"value":...} that wraps a record to give its number.
const (
	maxEnvelopeStart = len(`{"record":18446744073709551615,"value":`)
	envelopeEnd      = "}"
)

// minRecord is the size of the smallest stored record.
const minRecord = len("0" + messageEnd)

// bufferSize returns the size of the buffer through which the records of a page are sent.
func (r *recordQuery) bufferSize(page *store.Page) int {
	if !r.envelope {
		return 0
	}
	size := int(page.Len())
	return min(size*int(growthFactor(page.Offsets))+size/minRecord*maxEnvelopeStart, progressStep)
}

// describeRecords sets the response headers for a read by record number. count is the number of
// records in the response.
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

// recordsOf reads a page piece by piece, and returns a copy of its bytes. If maxRecords is not 0,
// it stops as soon as it has at least that many complete records. It always copies whole pieces, so
// the caller must cut off any surplus.
func recordsOf(ctx context.Context, page *store.Page, maxRecords uint64) (all []byte, _ error) {
	if maxRecords == 0 {
		all = make([]byte, 0, page.Next-page.From)
	}
	var count uint64
	err := page.Advance(ctx)
	for ; err == nil; err = page.Advance(ctx) {
		if need := len(all) + int(page.Size()); need > cap(all) {
			all = append(make([]byte, 0, min(len(all)+need, int(page.Len()))), all...)
		}
		for _, part := range page.Parts {
			all = append(all, part...)
			count += stream.CountRecords(part)
		}
		page.Piece.Release()
		if maxRecords > 0 && count >= maxRecords {
			return all, nil
		}
	}
	if err == io.EOF {
		err = nil
	}
	return all, err
}

// sendEnvelopes responds with records as NDJSON, each in an envelope. The envelopes of tiny records
// are ten times their size, so they pass through a buffer of at most the given size.
func (r *recordQuery) sendEnvelopes(
	w http.ResponseWriter, req *http.Request, mem *reservation, records []byte, buffer int,
) {
	length := r.envelopesLength(records)
	setUint(w.Header(), "Content-Length", uint64(length))
	w.WriteHeader(http.StatusOK)
	client := newSender(w, req, mem)
	defer client.finish()
	out := bufio.NewWriterSize(&client, max(min(length, buffer), 1))
	start := make([]byte, 0, maxEnvelopeStart)
	for number := r.first; len(records) > 0; number++ {
		var record []byte
		record, records = stream.CutMessage(records)
		_, _ = out.Write(appendEnvelopeStart(start, number)) // Flush reports errors
		_, _ = out.Write(record)
		_, _ = out.WriteString(envelopeEnd + "\n")
	}
	if out.Flush() != nil {
		panic(http.ErrAbortHandler)
	}
}

// envelopesLength returns the length of the body that sendEnvelopes sends.
func (r *recordQuery) envelopesLength(records []byte) (length int) {
	var start [maxEnvelopeStart]byte
	for number := r.first; len(records) > 0; number++ {
		var record []byte
		record, records = stream.CutMessage(records)
		length += len(appendEnvelopeStart(start[:0], number)) + len(record) + len(envelopeEnd+"\n")
	}
	return length
}

// appendEnvelopeStart appends the part of an envelope that precedes its record.
func appendEnvelopeStart(dst []byte, number uint64) []byte {
	dst = strconv.AppendUint(append(dst, `{"record":`...), number, 10)
	return append(dst, `,"value":`...)
}
