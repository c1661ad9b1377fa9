package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"ursula/core/base/redirect"
)

// request is one HTTP request to the stream.
type request struct {
	op     string // operation name, for errors
	method string
	query  url.Values
	header http.Header
	body   io.Reader
	open   func() io.Reader // in place of body, if it can be read again

	// confirms recognises the server's response among those of status 2xx. Nil means hasOffset.
	confirms func(*http.Response) bool
	document func([]byte) bool // recognises its body instead, in doJSON
}

// send sends r once. It returns the server's answer of status 2xx, whose body the caller closes, or
// an error.
func (s *Stream) send(ctx context.Context, r request) (*http.Response, error) {
	u := *s.url
	if len(r.query) > 0 {
		u.RawQuery = s.queryWith(r.query).Encode() // sorted by name, for a stable cache key
	}
	req, err := r.build(ctx, u.String())
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", r.op, s.url.Redacted(), err)
	}
	maps.Copy(req.Header, r.header)
	if err := checkHeader(r.header, s.token.current()); err != nil {
		return nil, fmt.Errorf("%s %s: %w", r.op, s.url.Redacted(), err)
	}
	resp, err := s.do(req)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.op, err)
	}
	if resp.StatusCode/100 != 2 {
		defer resp.Body.Close()
		return nil, refusal(r.op, s.url.Redacted(), resp)
	}
	if r.confirms == nil {
		r.confirms = hasOffset
	}
	if !r.confirms(resp) {
		resp.Body.Close()
		return nil, s.unconfirmed(r, resp)
	}
	return resp, nil
}

// build returns the request without its header.
func (r request) build(ctx context.Context, url string) (*http.Request, error) {
	if r.open == nil {
		return http.NewRequestWithContext(ctx, r.method, url, r.body)
	}
	body := r.open()
	req, err := http.NewRequestWithContext(ctx, r.method, url, body)
	if err == nil && req.GetBody == nil { // net/http rewinds only readers of memory
		req.Body = io.NopCloser(callersBody{body})
		req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(callersBody{r.open()}), nil }
	}
	return req, err
}

func opener(body []byte) func() io.Reader {
	return func() io.Reader { return bytes.NewReader(body) }
}

var errUnreadBody = errors.New("read the body")

// callersBody marks the errors of a reader, which would otherwise look like transport failures.
type callersBody struct{ io.Reader }

func (b callersBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if err != nil && err != io.EOF {
		err = fmt.Errorf("%w: %w", errUnreadBody, err)
	}
	return n, err
}

// errInvalidHeader is the error of a request that was not sent, and never can be.
var errInvalidHeader = errors.New("invalid header field value")

// checkHeader refuses the values that net/http would refuse, whose error looks like a transport
// failure.
func checkHeader(h http.Header, token string) error {
	isControl := func(c rune) bool { return c < ' ' && c != '\t' || c == 0x7f }
	if strings.ContainsFunc(token, isControl) {
		return fmt.Errorf("%w for \"Authorization\": the token has a control character, such as a line feed", errInvalidHeader)
	}
	for name := range h {
		if strings.ContainsFunc(h.Get(name), isControl) {
			return fmt.Errorf("%w for %q: it has a control character", errInvalidHeader, name)
		}
	}
	return nil
}

// do sends a request with the token, and once more with a new one if that has expired. A 401 has
// changed nothing.
func (s *Stream) do(req *http.Request) (*http.Response, error) {
	if s.token.renew != nil && s.token.current() == "" {
		// A list of streams would get 200, and a refusal for each.
		if err := s.token.replace(req.Context(), ""); err != nil {
			return nil, fmt.Errorf("get a token: %w", err)
		}
	}
	for first := true; ; first = false {
		token := s.token.current()
		if token != "" {
			req.Header.Set("Authorization", "Bearer "+token)
		}
		resp, err := s.exchange(req)
		if err != nil || resp.StatusCode != http.StatusUnauthorized || s.token.renew == nil || !first || redirect.LeftOrigin(resp.Request) {
			return resp, err
		}
		if err := s.token.replace(req.Context(), token); err != nil {
			resp.Body.Close()
			return nil, fmt.Errorf("renew the token: %w", err)
		}
		if req.Body != nil && req.GetBody == nil {
			return resp, nil
		}
		resp.Body.Close()
		req = req.Clone(req.Context())
		if req.GetBody != nil {
			req.Body, _ = req.GetBody() // the readers that net/http rewinds never fail
		}
	}
}

// queryWith adds a request's parameters to those of the stream's URL. Those of the URL that choose
// where or how to read are left out: the arguments of the method decide that.
func (s *Stream) queryWith(own url.Values) url.Values {
	query := s.url.Query()
	for _, name := range []string{"offset", "live", "cursor", "record", "tail_records", "max_records", "record_view"} {
		query.Del(name)
	}
	maps.Copy(query, own)
	return query
}

// roundTrip sends r once and drops the response's body.
func (s *Stream) roundTrip(ctx context.Context, r request) (http.Header, int, error) {
	resp, err := s.send(ctx, r)
	if err != nil {
		return nil, 0, err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		return nil, 0, fmt.Errorf("%s: %w", r.op, err)
	}
	return resp.Header, resp.StatusCode, nil
}

// doJSON sends r with a body, retries after temporary failures, and decodes the JSON response.
func (s *Stream) doJSON(ctx context.Context, r request, body []byte, answer any) error {
	_, err := s.doJSONWithHeader(ctx, r, body, answer)
	return err
}

// doJSONWithHeader is doJSON, and also returns the response's header.
func (s *Stream) doJSONWithHeader(ctx context.Context, r request, body []byte, answer any) (header http.Header, err error) {
	r.confirms = func(*http.Response) bool { return true } // r.document decides
	err = s.withRetries(ctx, func() error {
		r.body = bytes.NewReader(body)
		resp, err := s.send(ctx, r)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(io.LimitReader(resp.Body, s.maxBatch+1))
		if err != nil {
			return fmt.Errorf("%s: %w", r.op, err)
		}
		if int64(len(text)) > s.maxBatch {
			return fmt.Errorf("%w: %s: the answer holds more than %d bytes", ErrTooLarge, r.op, s.maxBatch)
		}
		if !r.document(text) {
			return s.unconfirmed(r, resp)
		}
		if err := json.Unmarshal(text, answer); err != nil {
			return fmt.Errorf("%w: %s: %w", ErrProtocol, r.op, err)
		}
		header = resp.Header
		return nil
	})
	return header, err
}

// Headers of the protocol, in canonical form.
const (
	headerNext           = "Stream-Next-Offset"
	headerUpToDate       = "Stream-Up-To-Date"
	headerClosed         = "Stream-Closed"
	headerCursor         = "Stream-Cursor"
	headerTTL            = "Stream-Ttl"
	headerExpiresAt      = "Stream-Expires-At"
	headerIdentity       = "Stream-Identity"
	headerSeq            = "Stream-Seq"
	headerEncoding       = "Stream-Sse-Data-Encoding"
	headerProducerID     = "Producer-Id"
	headerEpoch          = "Producer-Epoch"
	headerProducerSeq    = "Producer-Seq"
	headerSeqRange       = "Producer-Seq-Range"
	headerExpectedSeq    = "Producer-Expected-Seq"
	headerContentType    = "Content-Type"
	headerRetryAfter     = "Retry-After"
	headerETag           = "Etag"
	headerSnapshotOffset = "Stream-Snapshot-Offset"
	headerSnapshotDigest = "Stream-Snapshot-Digest"
	headerRetained       = "Stream-Retained-Offset"
	headerAcceptCoding   = "Accept-Encoding"
)

// isTrue reports whether a boolean header is "true". Any other value counts as absent.
func isTrue(h http.Header, name string) bool {
	return strings.EqualFold(h.Get(name), "true")
}

func nextOffset(h http.Header) Offset { return Offset(h.Get(headerNext)) }
