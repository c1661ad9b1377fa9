package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"ursula/core/base/redirect"
)

// Sentinels that an *Error matches with errors.Is.
var (
	ErrNotFound = errors.New("stream does not exist")    // 404
	ErrGone     = errors.New("stream or offset is gone") // 410
	// ErrConflict matches 409, also when ErrClosed or ErrGap matches.
	ErrConflict = errors.New("conflict")
	ErrClosed   = errors.New("stream is closed")                  // 409 with Stream-Closed
	ErrGap      = errors.New("producer sequence has a gap")       // 409 with Producer-Expected-Seq
	ErrFenced   = errors.New("a newer producer epoch is at work") // 403 with Producer-Epoch

	ErrPrecondition = errors.New("stream has changed") // 412
)

// Errors that the client detects.
var (
	// ErrProtocol is an answer that the protocol does not allow.
	ErrProtocol = errors.New("answer breaks the protocol")
	// ErrUnconfirmed is a status 2xx without what the protocol requires of that answer, such as a
	// proxy's maintenance page. It is treated like a lost connection: a write may or may not have
	// been done. It also matches ErrProtocol.
	ErrUnconfirmed = fmt.Errorf("%w, so the outcome is unknown; a proxy may have sent it", ErrProtocol)
	// ErrRewound means that the server returned an offset before bytes already read. It has lost
	// them, and may store others in their place.
	ErrRewound = errors.New("stream is shorter than what was read of it")
	// ErrTooLarge is a page or live batch above Options.MaxBatch.
	ErrTooLarge = errors.New("batch is too large")
)

// Error is a refusal by the server.
type Error struct {
	Op         string // the operation: create, append, ...
	URL        string
	Status     int
	Title      string        // title of the problem document, or the status text
	Detail     string        // problem document's detail, or a short plain body; may be empty
	RetryAfter time.Duration // 0: the server did not say
	Next       Offset        // tail of the stream, if reported
	Closed     bool          // Stream-Closed was set
	Epoch      string        // Producer-Epoch in force, if reported
	Expected   string        // Producer-Expected-Seq, if reported
	Code       string        // Ursula problem code, such as "stream-closed"; may be empty
}

// Error describes the request and the reason for its refusal in one line.
func (e *Error) Error() string {
	text := fmt.Sprintf("%s %s: %d %s", e.Op, e.URL, e.Status, e.Title)
	if e.Detail != "" && e.Detail != e.Title {
		text += ": " + e.Detail
	}
	if e.RetryAfter > 0 {
		text += fmt.Sprintf(" (retry after %v)", e.RetryAfter)
	}
	return text
}

// Is reports whether e matches one of the package's sentinel errors.
func (e *Error) Is(target error) bool {
	switch target {
	case ErrNotFound:
		return e.Status == http.StatusNotFound
	case ErrGone:
		return e.Status == http.StatusGone
	case ErrConflict:
		return e.Status == http.StatusConflict
	case ErrClosed:
		return e.Status == http.StatusConflict && e.Closed
	case ErrGap:
		return e.Status == http.StatusConflict && e.Expected != ""
	case ErrPrecondition:
		return e.Status == http.StatusPreconditionFailed
	case ErrFenced:
		return e.Status == http.StatusForbidden && e.Epoch != ""
	}
	return false
}

// codeBucketFull has the status 429. Calls retry it, but unlike a temporary failure it shows that
// nothing was stored.
const codeBucketFull = "bucket-full"

// temporary says whether the same request may succeed a moment later. All clients agree on this, by
// the cases in integration/contract/scenarios.json.
func (e *Error) temporary() bool {
	switch e.Status {
	case http.StatusRequestTimeout:
		return true
	case http.StatusTooManyRequests:
		return e.Code != codeBucketFull
	case http.StatusNotImplemented:
		return false
	}
	return e.Status >= 500
}

// mayFollowDelivery reports whether a lasting refusal may be that of a proxy which has forwarded
// the request. One that refuses the credential or the size has not.
func (e *Error) mayFollowDelivery() bool {
	return e.Code == "" && e.Status != http.StatusUnauthorized && e.Status != http.StatusRequestEntityTooLarge
}

// maxProblem bounds what is read of an error's body.
const maxProblem = 16 << 10

// refusal converts a response to an Error, and consumes its body.
func refusal(op, url string, r *http.Response) *Error {
	body, _ := io.ReadAll(io.LimitReader(r.Body, maxProblem))
	e := &Error{
		Op:         op,
		URL:        url,
		Status:     r.StatusCode,
		Title:      http.StatusText(r.StatusCode),
		RetryAfter: retryAfter(r.Header.Get(headerRetryAfter), time.Now()),
		Next:       nextOffset(r.Header),
		Closed:     isTrue(r.Header, headerClosed),
		Epoch:      r.Header.Get(headerEpoch),
		Expected:   r.Header.Get(headerExpectedSeq),
	}
	e.explain(r.Header.Get(headerContentType), body)
	if why := redirect.Explain(r); why != "" {
		e.Detail = strings.TrimPrefix(e.Detail+"; "+why, "; ")
	}
	return e
}

// explain takes title and detail from a problem document, or else the first line of a text.
func (e *Error) explain(contentType string, body []byte) {
	kind, _, _ := mime.ParseMediaType(contentType)
	if kind == "application/problem+json" || kind == "application/json" {
		var problem struct{ Type, Title, Detail string }
		if json.Unmarshal(body, &problem) == nil {
			if problem.Title != "" {
				e.Title = problem.Title
			}
			e.Detail = problem.Detail
			if code, ours := strings.CutPrefix(problem.Type, "urn:ursula:problem:"); ours {
				e.Code = code
			}
		}
		return
	}
	if strings.HasPrefix(kind, "text/plain") {
		e.Detail, _, _ = strings.Cut(strings.TrimSpace(string(body)), "\n")
	}
}

// retryAfter reads seconds or an HTTP date.
func retryAfter(value string, now time.Time) time.Duration {
	if seconds, err := strconv.Atoi(value); err == nil && seconds >= 0 {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(value); err == nil && at.After(now) {
		return at.Sub(now)
	}
	return 0
}
