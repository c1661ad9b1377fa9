package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strconv"
)

// PagesFrom is Pages for a JSON stream, from the message with this number. Every page has a
// FirstRecord. The error matches ErrGone if that message was trimmed.
func (s *Stream) PagesFrom(ctx context.Context, record uint64) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		err := s.readRecords(ctx, "record", record, func(page Batch, _ []json.RawMessage) bool { return yield(page, nil) })
		if err != nil {
			yield(Batch{}, err)
		}
	}
}

// Last returns the last count messages of a JSON stream, or all if it has fewer, with their
// FirstRecord. Tail can follow the stream from the batch's Next.
func (s *Stream) Last(ctx context.Context, count int) (Batch, error) {
	if count < 0 {
		return Batch{}, fmt.Errorf("read: the count %d is negative", count)
	}
	for restarts := 0; ; restarts++ {
		var last Batch
		var kept []json.RawMessage
		err := s.readRecords(ctx, "tail_records", uint64(count), func(page Batch, messages []json.RawMessage) bool {
			kept = append(kept, messages...)
			kept = kept[max(len(kept)-count, 0):] // the stream may have grown
			last = page
			last.FirstRecord = page.FirstRecord + uint64(len(messages)) - uint64(len(kept))
			return true
		})
		if err == nil {
			last.Data = array(kept)
			return last, nil
		}
		// The stream may have been trimmed or replaced between two pages.
		if !errors.Is(err, ErrGone) || last.Next == "" || restarts == maxRestarts {
			return Batch{}, err
		}
	}
}

// readRecords passes numbered pages to use, until the tail or until that returns false. Only the
// first request is by number. The others are by offset, which no other stream of this name accepts.
func (s *Stream) readRecords(ctx context.Context, parameter string, number uint64, use func(Batch, []json.RawMessage) bool) error {
	page, err := s.recordPage(ctx, url.Values{parameter: {strconv.FormatUint(number, 10)}})
	for next := page.FirstRecord; err == nil; page, err = s.Page(ctx, page.Next, s.pageBytes) {
		messages, err := Messages(page.Data)
		if err != nil {
			return err
		}
		page.FirstRecord, next = next, next+uint64(len(messages))
		if !use(page, messages) || page.UpToDate || page.Closed {
			return nil
		}
	}
	return err
}

// recordPage reads one page by number. Such a read has no max_bytes, so where the size matters it
// asks for one message.
func (s *Stream) recordPage(ctx context.Context, query url.Values) (page Batch, err error) {
	small := s.pageBytes > 0
	err = s.withRetries(ctx, func() error {
		if small {
			query.Set("max_records", "1")
		}
		resp, err := s.send(ctx, request{op: "read", method: http.MethodGet, query: query})
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		page, err = s.recordBatch(resp)
		small = small || err != nil
		return err
	})
	return page, err
}

// recordBatch converts a response of lines to a batch with an array.
func (s *Stream) recordBatch(resp *http.Response) (Batch, error) {
	first, noFirst := strconv.ParseUint(resp.Header.Get(headerRecordStart), 10, 64)
	next, noNext := strconv.ParseUint(resp.Header.Get(headerRecordNext), 10, 64)
	if noFirst != nil || noNext != nil {
		return Batch{}, fmt.Errorf("%w: a read by number needs an Ursula server, and its headers %s and %s",
			ErrProtocol, headerRecordStart, headerRecordNext)
	}
	page, err := s.batch(resp)
	if err != nil {
		return Batch{}, err
	}
	if uint64(bytes.Count(page.Data, []byte("\n"))) != next-first {
		return Batch{}, cutOff(resp, page.Data, io.ErrUnexpectedEOF)
	}
	page.Data = array(bytes.Split(bytes.TrimSuffix(page.Data, []byte("\n")), []byte("\n")))
	page.FirstRecord = first
	return page, nil
}

// array joins JSON messages.
func array[T ~[]byte](messages []T) []byte {
	data := []byte("[")
	for i, message := range messages {
		if i > 0 {
			data = append(data, ',')
		}
		data = append(data, message...)
	}
	return append(data, ']')
}
