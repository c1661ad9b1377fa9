// Package lambda adapts HTTP handlers to the AWS Lambda events of an Application Load Balancer or a
// function URL.
//
// A load balancer takes at most 1 MB of JSON as a response, so the whole response is in memory. A
// function URL streams, in its invoke mode RESPONSE_STREAM.
//
// Invariant: a response that its handler aborts never looks complete.
//
// Only Reader knows about streams: it decides which reads the object store can answer.
package lambda

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"runtime/debug"
	"time"

	"github.com/aws/aws-lambda-go/events"

	"ursula/core/feed"
	"ursula/core/httpapi/problem"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/archive"
)

// Handler answers events. Fields are required.
type Handler struct {
	Balancer http.Handler // serves requests through a load balancer
	URL      http.Handler // serves requests through the function URL
	Log      *slog.Logger
	Refusals *problem.Tally // nobody scrapes a function, so only its log shows them
}

// errEvent refuses an event of any other service.
var errEvent = errors.New("the event is neither of a load balancer nor of a function URL")

// Handle answers one event, for lambda.Start. It returns an error only for an invalid event. A
// failed request gets an HTTP response.
func (h *Handler) Handle(ctx context.Context, event json.RawMessage) (any, error) {
	var source struct {
		RequestContext struct{ ELB, HTTP json.RawMessage }
	}
	if err := json.Unmarshal(event, &source); err != nil {
		return nil, fmt.Errorf("%w: %w", errEvent, err)
	}
	switch {
	case source.RequestContext.ELB != nil:
		var e events.ALBTargetGroupRequest
		if err := json.Unmarshal(event, &e); err != nil {
			return nil, err
		}
		return h.serveBalancer(ctx, &e), nil
	case source.RequestContext.HTTP != nil:
		var e events.LambdaFunctionURLRequest
		if err := json.Unmarshal(event, &e); err != nil {
			return nil, err
		}
		return h.stream(ctx, &e), nil
	}
	return nil, errEvent
}

// serve reports whether the handler has completed its response.
func (h *Handler) serve(handler http.Handler, w http.ResponseWriter, r *http.Request) (whole bool) {
	defer func() {
		if failure := recover(); failure != nil && failure != http.ErrAbortHandler {
			h.Log.ErrorContext(r.Context(), "request failed", "path", r.URL.Path, "panic", failure, "stack", string(debug.Stack()))
		}
	}()
	handler.ServeHTTP(h.observe(w, r), r)
	return true
}

// observe returns a writer whose refusal is logged. r is nil if the event is no valid request.
func (h *Handler) observe(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
	if r == nil {
		r = &http.Request{URL: new(url.URL)}
	}
	return h.Refusals.Observe("function", w, r)
}

// errBroken ends a response that its handler has aborted. Lambda then drops the connection.
var errBroken = errors.New("the response cannot be completed")

// stream returns a response as soon as the handler has begun it. Its body follows.
//
// Package lambdaurl of aws-lambda-go does the same, but crashes the process when a handler aborts
// its response.
func (h *Handler) stream(ctx context.Context, e *events.LambdaFunctionURLRequest) *events.LambdaFunctionURLStreamingResponse {
	from, to := io.Pipe()
	w := &streamed{header: make(http.Header), body: to, begun: make(chan responseHead, 1)}
	go func() {
		r, err := fromURL(e).http(ctx)
		if err != nil {
			problem.Write(h.observe(w, r), refused(err))
		}
		w.end(err != nil || h.serve(h.URL, w, r), h.observe(w, r))
	}()
	head := <-w.begun
	return &events.LambdaFunctionURLStreamingResponse{StatusCode: head.status, Headers: head.headers, Body: from}
}

type responseHead struct {
	status  int
	headers map[string]string
}

// streamed is a response that is read while it is written.
type streamed struct {
	header      http.Header
	body        *io.PipeWriter
	begun       chan responseHead // receives exactly one value
	wroteHeader bool
}

// Header implements http.ResponseWriter.
func (s *streamed) Header() http.Header { return s.header }

// WriteHeader implements http.ResponseWriter.
func (s *streamed) WriteHeader(status int) {
	if s.wroteHeader {
		return
	}
	s.wroteHeader = true
	headers := joinHeaders(s.header)
	delete(headers, "Content-Length") // Lambda would give it another name
	s.begun <- responseHead{status, headers}
}

// Write implements http.ResponseWriter.
func (s *streamed) Write(p []byte) (int, error) {
	s.WriteHeader(http.StatusOK)
	return s.body.Write(p)
}

// end finishes the response, or aborts it if the handler has not completed it. observed writes to
// s.
func (s *streamed) end(whole bool, observed http.ResponseWriter) {
	switch {
	case whole:
		s.WriteHeader(http.StatusOK)
	case s.wroteHeader:
		_ = s.body.CloseWithError(errBroken)
	default:
		s.header = corsHeaders(s.header)
		writeUnavailable(observed)
	}
	_ = s.body.Close()
}

// Reader answers the reads for which the object store suffices: those of closed streams, and those
// with a limit. All others fail with store.ErrElsewhere, because only a node knows an open stream's
// tail and new streams, and can renew a TTL.
type Reader struct {
	Archive store.Reader
	// Limited refuses reads without a limit: the response may be too small for all of the stream.
	Limited bool
	// Alone means that there is no other server to ask, so offset -1 begins where the last
	// checkpoint does.
	Alone      bool
	ServeStale bool // no node answers, so serve what the object store has, even if it is stale
}

var _ store.Reader = Reader{}

// archiveTimeout is how long after its arrival a request stops waiting for the object store's first
// bytes, and goes to a node. A buffered response waits as long again for the rest.
const archiveTimeout = 3 * time.Second

type arrivalKey struct{}

// Arrived returns the context of a request that begins now. All its calls to the object store share
// one deadline.
func Arrived(ctx context.Context) context.Context {
	return context.WithValue(ctx, arrivalKey{}, time.Now())
}

// ArchiveContext returns the context for a call to the object store before a response has begun.
func ArchiveContext(ctx context.Context) (context.Context, context.CancelFunc) {
	arrival, ok := ctx.Value(arrivalKey{}).(time.Time)
	if !ok {
		arrival = time.Now()
	}
	return context.WithDeadline(ctx, arrival.Add(archiveTimeout))
}

// Head implements store.Reader.
func (r Reader) Head(ctx context.Context, name stream.Name) (stream.Info, error) {
	ctx, cancel := ArchiveContext(ctx)
	defer cancel()
	info, err := r.Archive.Head(ctx, name)
	if err == nil && !r.ServeStale && (!info.Closed || needsNode(&info)) {
		err = store.ErrElsewhere
	}
	return info, elsewhere(err)
}

// Read implements store.Reader.
func (r Reader) Read(ctx context.Context, name stream.Name, request store.ReadRequest) (*store.Page, error) {
	a := attemptOf(ctx)
	if a == nil || r.ServeStale || r.Alone {
		return r.read(ctx, name, request)
	}
	if a.skipArchive {
		return nil, store.ErrElsewhere
	}
	page, err := r.read(ctx, name, request)
	if !errors.Is(err, store.ErrElsewhere) {
		a.useArchive()
	}
	return page, err
}

func (r Reader) read(ctx context.Context, name stream.Name, request store.ReadRequest) (*store.Page, error) {
	if request.Live || request.Now || r.Limited && !request.Limited {
		return nil, store.ErrElsewhere
	}
	ctx, cancel := ArchiveContext(ctx)
	defer cancel()
	page, err := r.Archive.Read(ctx, name, request)
	if !r.ServeStale && !r.Alone && r.mayBeReplaced(ctx, name, &request, page, err) {
		page.Release()
		return nil, store.ErrElsewhere
	}
	if err == nil && !r.ServeStale && (needsNode(&page.Info) || !request.Limited && !page.Info.Closed || !r.Alone && request.StartMayMove(&page.Info)) {
		page.Release()
		return nil, store.ErrElsewhere
	}
	if err == nil && !r.ServeStale && !r.Alone {
		// The manifest may be cached, so only bytes show that the object store answers.
		if err = page.Preload(ctx); err != nil {
			page.Release()
			page = nil
		}
	}
	return page, elsewhere(err)
}

// mayBeReplaced reports whether the archive's page, or its refusal of the offset, may be about the
// predecessor of the stream that the client reads.
func (r Reader) mayBeReplaced(ctx context.Context, name stream.Name, request *store.ReadRequest, page *store.Page, err error) bool {
	switch {
	case err == nil:
		return request.MayBeForSuccessor(&page.Info)
	case errors.Is(err, stream.ErrTrimmed):
		info, err := r.Archive.Head(ctx, name)
		return err != nil || request.MayBeForSuccessor(&info)
	}
	return errors.Is(err, stream.ErrForeignOffset)
}

// needsNode reports whether a read must renew a TTL, or the archive's view of the stream is stale.
func needsNode(info *stream.Info) bool {
	return info.Expiry.TTL >= 0 || info.Age > int64(archive.StaleAfter/time.Second)
}

// elsewhere converts inconclusive errors of the archive to store.ErrElsewhere. Only nodes report
// that a stream does not exist.
func elsewhere(err error) error {
	for _, unsure := range []error{store.ErrUnavailable, context.DeadlineExceeded, stream.ErrNotFound, stream.ErrGone} {
		if errors.Is(err, unsure) {
			return fmt.Errorf("%w: %v", store.ErrElsewhere, err)
		}
	}
	return err
}

// Tails leaves all live readers to another server.
type Tails struct{}

// Watch implements httpapi.Tails.
func (Tails) Watch(stream.Name) (*feed.Watch, error) { return nil, store.ErrElsewhere }
