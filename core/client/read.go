package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Batch is a contiguous range of a stream. To resume later, save Next after processing Data.
type Batch struct {
	Data     []byte // may be empty; of a JSON stream: one array, see Messages
	Next     Offset // position after Data
	UpToDate bool   // Data reaches the tail
	Closed   bool   // Data reaches the end of a closed stream: nothing will follow
	// First is the offset at which a read from Start has begun: after the data that was trimmed, if
	// any. It is empty in other batches, and on servers other than Ursula.
	First Offset
	// Offsets says that Ursula has set headers.offset in the State messages. Only Page and Pages
	// report it.
	Offsets bool
	// Snapshot is the offset of the snapshot with which Data begins in place of trimmed updates, in
	// a bucket with the setting yjs. Only Page and Pages report it.
	Snapshot Offset
	// FirstRecord is the number of the first message in Data, or of the next message if Data has
	// none. Only PagesFrom and Last report it.
	FirstRecord uint64
}

// Pages reads the stream page by page, from an offset to the tail. An error is the last element.
// The caller may stop early.
func (s *Stream) Pages(ctx context.Context, from Offset) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		for {
			page, err := s.Page(ctx, from, s.pageBytes)
			if err != nil {
				yield(Batch{}, err)
				return
			}
			if !yield(page, nil) || page.UpToDate || page.Closed {
				return
			}
			from = page.Next
		}
	}
}

// Page reads one page at from. If maxBytes is positive, it asks for at most that many bytes, or one
// JSON message. Only Ursula knows this limit.
func (s *Stream) Page(ctx context.Context, from Offset, maxBytes int64) (page Batch, err error) {
	if page, err = s.page(ctx, from, maxBytes); err == nil {
		return page, nil
	}
	attempts := s.retries()
	return s.retryPage(ctx, &attempts, from, maxBytes, err)
}

// reasonTimeout limits the wait of AddReason.
const reasonTimeout = 5 * time.Second

// AddReason completes a refusal of the stream's Head, whose response has no body, with the reason
// that the server gives for one GET. It leaves other errors as they are.
func (s *Stream) AddReason(ctx context.Context, err error) {
	head, ok := errors.AsType[*Error](err)
	if !ok || head.Op != "head" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reasonTimeout)
	defer cancel()
	_, err = s.page(ctx, Now, 0)
	if get, ok := errors.AsType[*Error](err); ok && get.Status == head.Status {
		head.Detail, head.Code = get.Detail, get.Code
	}
}

// page makes one attempt at the page at from.
func (s *Stream) page(ctx context.Context, from Offset, maxBytes int64) (Batch, error) {
	page, _, err := s.typedPage(ctx, from, maxBytes)
	return page, err
}

// typedPage is page, and also reports whether the page holds JSON messages.
func (s *Stream) typedPage(ctx context.Context, from Offset, maxBytes int64) (page Batch, isJSON bool, err error) {
	resp, err := s.send(ctx, request{op: "read", method: http.MethodGet, query: readQuery(from, maxBytes)})
	if err != nil {
		return Batch{}, false, err
	}
	defer resp.Body.Close()
	page, err = s.dataBatch(resp)
	if err == nil {
		page.First, err = firstOffset(from, resp.Header), checkNotRewound(from, page.Next)
		page.Offsets, page.Snapshot = hasExtension(resp.Header, "message-offsets-v1"), Offset(resp.Header.Get("Stream-Snapshot-Offset"))
	}
	if err == nil && page.Next == from && !page.UpToDate && !page.Closed {
		err = fmt.Errorf("%w: a page at %s neither moves on nor is the last", ErrProtocol, from)
	}
	return page, IsJSON(resp.Header.Get(headerContentType)), err
}

// hasExtension reports whether a response names a token in Stream-Extensions.
func hasExtension(h http.Header, token string) bool {
	for listed := range strings.SplitSeq(strings.Join(h.Values("Stream-Extensions"), ","), ",") {
		if strings.TrimSpace(listed) == token {
			return true
		}
	}
	return false
}

// firstOffset returns Batch.First for the response to a read.
func firstOffset(from Offset, h http.Header) Offset {
	if from != Start {
		return ""
	}
	return Offset(h.Get(headerRetained))
}

func readQuery(from Offset, maxBytes int64) url.Values {
	query := url.Values{"offset": {string(from)}}
	if maxBytes > 0 {
		query.Set("max_bytes", strconv.FormatInt(maxBytes, 10))
	}
	return query
}

// body reads a response's body. If that breaks off, it returns what has arrived, and a *cutError.
func (s *Stream) body(resp *http.Response) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(resp.Body, s.maxBatch+1))
	if err != nil {
		return data, cutOff(resp, data, err)
	}
	if int64(len(data)) > s.maxBatch {
		return nil, fmt.Errorf("%w: a page holds more than %d bytes", ErrTooLarge, s.maxBatch)
	}
	return data, nil
}

func cutOff(resp *http.Response, data []byte, cause error) error {
	return &cutError{fmt.Errorf("read: %w", cause), resp.Header, int64(len(data))}
}

// dataBatch is batch for a read by offset. It also detects a truncated array of messages, in a
// response that ends with its connection.
func (s *Stream) dataBatch(resp *http.Response) (Batch, error) {
	b, err := s.batch(resp)
	unframed := resp.ProtoMajor == 1 && resp.ContentLength < 0 && len(resp.TransferEncoding) == 0 && !resp.Uncompressed
	if err == nil && unframed && IsJSON(resp.Header.Get(headerContentType)) && bytes.HasPrefix(b.Data, []byte("[")) && !json.Valid(b.Data) {
		return Batch{}, cutOff(resp, b.Data, io.ErrUnexpectedEOF)
	}
	return b, err
}

// batch reads a whole response. A body that breaks off is an error, and nothing of it is used.
func (s *Stream) batch(resp *http.Response) (Batch, error) {
	data, err := s.body(resp)
	if err != nil {
		return Batch{}, err
	}
	if resp.ContentLength < 0 && isShort(resp.Header, data) {
		return Batch{}, cutOff(resp, data, io.ErrUnexpectedEOF)
	}
	b := Batch{
		Data: data, Next: nextOffset(resp.Header),
		UpToDate: isTrue(resp.Header, headerUpToDate), Closed: isTrue(resp.Header, headerClosed),
	}
	return b, nil
}

// isShort reports whether a page from Ursula is truncated, which HTTP cannot detect if a proxy ends
// responses by closing the connection. The ETag holds the page's start and end positions, and the
// end is a prefix of the next offset. For JSON, see dataBatch.
func isShort(h http.Header, data []byte) bool {
	var incarnation, from, to uint64
	_, err := fmt.Sscanf(strings.TrimPrefix(h.Get("ETag"), "W/"), `"%d:%d:%d`, &incarnation, &from, &to)
	return err == nil && strings.HasPrefix(string(nextOffset(h)), fmt.Sprintf("%016d_", to)) &&
		!strings.Contains(strings.ToLower(h.Get("Content-Type")), "json") && from+uint64(len(data)) < to
}

// checkNotRewound returns ErrRewound if to precedes from. Offsets are opaque but ordered, except
// for the sentinels Start and Now.
func checkNotRewound(from, to Offset) error {
	if from != Start && from != Now && to < from {
		return fmt.Errorf("%w: read to %s, and the server goes on at %s", ErrRewound, from, to)
	}
	return nil
}

// JSON is the content type of a stream of JSON messages.
const JSON = "application/json"

// IsJSON says whether streams of this content type hold JSON messages.
func IsJSON(contentType string) bool {
	kind, _, _ := mime.ParseMediaType(contentType)
	return kind == JSON
}

// Messages splits a JSON stream's batch into its messages, byte for byte as they were stored. They
// do not alias data.
func Messages(data []byte) ([]json.RawMessage, error) {
	if len(data) == 0 {
		return nil, nil
	}
	var messages []json.RawMessage
	if err := json.Unmarshal(data, &messages); err != nil {
		return nil, fmt.Errorf("%w: a batch of a JSON stream is no array: %w", ErrProtocol, err)
	}
	return messages, nil
}
