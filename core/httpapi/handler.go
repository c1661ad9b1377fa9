package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"ursula/core/base/buffer"
	"ursula/core/base/fair"
	"ursula/core/base/socket"
	"ursula/core/feed"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/follow"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/docs"
)

// Tails lets live readers wait. Watch returns feed.ErrTooManyWaiters at its limit.
type Tails interface {
	Watch(stream.Name) (*feed.Watch, error)
	WakeAll() // wakes all watches
}

// Options configure a Handler. Access, Reader, Tails and, without Elsewhere, Writer, Buckets and Changes are required;
// a zero field elsewhere takes its default.
type Options struct {
	Access  access.Policy
	Writer  store.Writer
	Reader  store.Reader
	Tails   Tails
	Records store.Seeker // finds records by their number; without it, reads by record need another server
	Present store.Reader // for writes, attributes and the like, which Reader may know in a past state; default: Reader
	Buckets Buckets
	Changes follow.Feed  // for requests that follow many streams
	Control http.Handler // serves requests below __ds; default: 404

	// IsTail reports whether the tail of an open stream is probably at an offset, and an event will tell
	// Tails of the next change. A long-poll from there reads the stream after its wait instead of before:
	// readers whom one event has woken can share a read. Default: nothing is known.
	IsTail func(name stream.Name, at stream.Offset) bool

	// Level returns the cluster's feature version. It must not block. Default: that of this build.
	Level func() uint64

	// Elsewhere passes requests on to another server: all but reads of streams, and those for which
	// Reader or Tails return store.ErrElsewhere. After an error it has written nothing. Default: there
	// is no other server.
	Elsewhere func(w http.ResponseWriter, r *http.Request) error

	LongPoll  time.Duration // longest wait of a long-poll
	Heartbeat time.Duration // longest silence on an SSE connection
	Rotate    time.Duration // longest duration of an SSE connection; up to a tenth is taken off
	BodyWait  time.Duration // longest wait for memory; default 2 s

	LiveReaders int // most long-polls and SSE connections of single streams; default feed.DefaultWatches
	Followers   int // most requests that follow many streams, a list counting as in follow.Size; default feed.DefaultWatches

	MaxBody  int64 // bytes of one request body
	InFlight int64 // bytes of all request bodies in memory

	Answers   int64 // bytes of all responses in memory
	PageBytes int64 // most bytes of a catch-up read

	PieceBytes int64 // of a page that Reader has in memory at a time; default store.PieceBytes

	Uncompressed bool // never compress responses
	Uncached     bool // forbid all caching
	Private      bool // forbid shared caches to keep pages

	Origins     []string // of the web pages that may read and write; default: all, "*"
	Credentials bool     // browsers may send cookies and client certificates; not with "*"
	PublicURL   string   // of the server, for Location headers; its pages may write, too

	Now    func() time.Time // default time.Now
	Random func(n int) int  // uniform in [0, n); default math/rand
	Logger *slog.Logger     // of errors that are not in the table
}

// Defaults of Options.
const (
	DefaultLongPoll  = 30 * time.Second
	DefaultHeartbeat = 15 * time.Second
	DefaultRotate    = time.Minute
	DefaultMaxBody   = 32 << 20
	DefaultInFlight  = 256 << 20
	DefaultAnswers   = 256 << 20
	DefaultPageBytes = 256 << 20
	AllOrigins       = "*"
)

func (o Options) withDefaults() Options {
	o.LongPoll = cmp.Or(o.LongPoll, DefaultLongPoll)
	o.Heartbeat = cmp.Or(o.Heartbeat, DefaultHeartbeat)
	o.Rotate = cmp.Or(o.Rotate, DefaultRotate)
	o.BodyWait = cmp.Or(o.BodyWait, 2*time.Second)
	o.LiveReaders = cmp.Or(o.LiveReaders, feed.DefaultWatches)
	o.Followers = cmp.Or(o.Followers, feed.DefaultWatches)
	o.MaxBody = cmp.Or(o.MaxBody, DefaultMaxBody)
	o.InFlight = cmp.Or(o.InFlight, DefaultInFlight)
	o.Answers = cmp.Or(o.Answers, DefaultAnswers)
	o.PageBytes = cmp.Or(o.PageBytes, DefaultPageBytes)
	o.PieceBytes = cmp.Or(o.PieceBytes, store.PieceBytes)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if len(o.Origins) == 0 {
		o.Origins = []string{AllOrigins}
	}
	if o.Present == nil {
		o.Present = o.Reader
	}
	if o.Control == nil {
		o.Control = http.HandlerFunc(noControl)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Random == nil {
		o.Random = rand.IntN
	}
	if o.Level == nil {
		o.Level = func() uint64 { return stream.Level }
	}
	if o.IsTail == nil {
		o.IsTail = func(stream.Name, stream.Offset) bool { return false }
	}
	return o
}

// Handler is the protocol as an http.Handler. Do not mount it in an http.ServeMux, which
// redirects paths with "//" and dot segments. The server must disconnect clients that do
// not read their responses (package pace).
type Handler struct {
	opts        Options
	cachings    cachings
	readers     readers
	writers     writers
	bodies      *memory
	answers     *memory
	liveSlots   *fair.Budget
	followSlots *fair.Budget
	listChecks  *fair.Budget // turns to parse a long list
	buffers     buffer.Pool
	follow      *follow.Server
	encoders    [3]encoder   // by sse.Encoding
	legacy      [3]encoder   // the same for streams with legacy offsets
	live        atomic.Int64 // open long-polls and SSE connections
	gate        gate
	hangups     socket.Hangups  // of SSE clients over HTTP/1.1
	stop        context.Context // of live readers; done at a drain
	stopLive    func()
}

// New returns a handler. Call Drain before the program ends.
func New(opts Options) *Handler {
	h := &Handler{opts: opts.withDefaults(), gate: newGate()}
	h.cachings = newCachings(&h.opts)
	h.readers = newReaders(h.opts.Origins, h.opts.Credentials)
	h.writers = newWriters(h.opts.Origins, h.opts.PublicURL)
	h.bodies = newMemory("request bodies", h.opts.InFlight, h.opts.BodyWait, h.opts.BodyWait/rounds)
	h.answers = newMemory("answers", h.opts.Answers, h.opts.BodyWait, answerStall)
	h.liveSlots, h.followSlots = fair.New(int64(h.opts.LiveReaders)), fair.New(int64(h.opts.Followers))
	h.listChecks = fair.New(int64(max(1, runtime.GOMAXPROCS(0)/2)))
	h.follow = newFollowServer(&h.opts)
	stop, cancel := context.WithCancel(context.Background())
	h.stop, h.stopLive = stop, func() { cancel(); h.opts.Tails.WakeAll() }
	h.encoders, h.legacy = newEncoders(h.interval, false), newEncoders(h.interval, true)
	return h
}

// Root is the path below which streams of the built-in bucket live.
const Root = "/v1/stream/"

// reserved is the first path segment of control APIs.
const reserved = "__ds"

// ServeHTTP serves one request.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.setCommon(w.Header(), r)
	if !h.gate.enter() {
		h.fail(w, r, errDraining, stream.Result{})
		return
	}
	defer h.gate.leave()
	err := h.route(w, r)
	if h.opts.Elsewhere != nil && errors.Is(err, store.ErrElsewhere) {
		err = h.opts.Elsewhere(w, r)
	}
	if err != nil {
		h.fail(w, r, err, stream.Result{})
	}
}

// route serves a request by its path. If it returns an error, it has written nothing.
func (h *Handler) route(w http.ResponseWriter, r *http.Request) error {
	if r.Method == http.MethodOptions {
		h.preflight(w, r)
		return nil
	}
	if err := h.writers.check(r); err != nil {
		return err
	}
	switch r.URL.Path {
	case "/":
		return greet(w, r)
	case descriptionPath:
		return document(w, r, "application/yaml", docs.OpenAPI)
	}
	t, err := parseTarget(r.URL)
	if err != nil {
		return err
	}
	advertisePath(w.Header(), t)
	if h.opts.Elsewhere != nil && (t.part != "" || t.name == "" || operation(r.Method) != access.Read) {
		return store.ErrElsewhere // before it reads the body
	}
	if err := checkInputs(w, r, t); err != nil {
		r = refuseAfterAsk(r, err)
	}
	switch {
	case t.part == reserved:
		return h.control(w, r, strings.TrimPrefix(r.URL.Path, Root))
	case t.part != "":
		return h.servePart(w, r, t)
	case t.name == "":
		return h.serveBucket(w, r, t)
	}
	return h.serveStream(w, r, t)
}

// servePart serves a request for a subresource. Errors are as in route.
func (h *Handler) servePart(w http.ResponseWriter, r *http.Request, t target) error {
	serve, found := parts[t.part]
	if !found {
		return errNoRoute
	}
	return serve(h, w, r, t)
}

// serveStream serves a request for a stream. Errors are as in route.
func (h *Handler) serveStream(w http.ResponseWriter, r *http.Request, t target) error {
	op := operation(r.Method)
	if op == "" {
		return notAllowed(w, methods)
	}
	grant, err := Ask(h.opts.Access, r, op, string(t.name))
	if err != nil {
		return err
	}
	return h.serveGranted(w, r, t, grant)
}

// notAllowed refuses the method of a request, and names those that are.
func notAllowed(w http.ResponseWriter, methods string) error {
	w.Header()["Allow"] = []string{methods}
	return errMethod
}

// operation returns what a method does with a stream, "" for one that the protocol has not.
func operation(method string) access.Operation {
	switch method {
	case http.MethodGet, http.MethodHead:
		return access.Read
	case http.MethodPost:
		return access.Append
	case http.MethodPut:
		return access.Create
	case http.MethodDelete:
		return access.Delete
	}
	return ""
}

// serveGranted serves a request that the access policy allows, and ends the grant with the
// response. Errors are as in route.
func (h *Handler) serveGranted(w http.ResponseWriter, r *http.Request, t target, grant access.Grant) error {
	t.client = grant.Client
	if r.Method == http.MethodGet {
		return h.get(w, r, t, grant) // a live reader outlives this call
	}
	defer grant.End()
	switch r.Method {
	case http.MethodPost:
		return h.append(w, r, t)
	case http.MethodPut:
		t.signed = grant.Signed
		return h.create(w, r, t)
	case http.MethodHead:
		return h.head(w, r, t)
	}
	return h.delete(w, r, t)
}

// streamName returns the name of a percent-decoded path below Root.
func streamName(path string) (stream.Name, error) {
	if len(stream.DefaultBucket)+1+len(path) > stream.MaxNameBytes {
		return "", errLongName
	}
	return stream.MakeName(stream.DefaultBucket, path)
}

// maxControl bounds the bytes of a control request's body.
const maxControl = 1 << 20

// maxReport replaces maxControl for an ack or a callback. It has room for the 10,000 streams of a wake, with the longest
// paths and six bytes of JSON for each of their bytes.
const maxReport = 64 << 20

// controlLimit returns the limit of the body of a request for a path below Root.
func controlLimit(method, path string) int64 {
	rest, ok := strings.CutPrefix(path, reserved+"/subscriptions/")
	if _, action, _ := strings.Cut(rest, "/"); ok && method == http.MethodPost && (action == "ack" || action == "callback") {
		return maxReport
	}
	return maxControl
}

// control serves a request below __ds. It reads the body first, within the limits of all
// request bodies.
func (h *Handler) control(w http.ResponseWriter, r *http.Request, path string) error {
	grant, err := Ask(h.opts.Access, r, access.Subscribe, stream.DefaultBucket+"/"+path)
	if err != nil {
		return err
	}
	defer grant.End()
	b := h.newBody(grant.Client)
	defer b.release(false) // a proxy may still send it
	if err := b.read(r, controlLimit(r.Method, path)); err != nil {
		return err
	}
	r = withoutQuery(r)
	if len(b.data) > 0 {
		r.Body, r.ContentLength, r.TransferEncoding = io.NopCloser(bytes.NewReader(b.data)), int64(len(b.data)), nil
		r.Header.Del("Content-Encoding")
	}
	h.opts.Control.ServeHTTP(w, r)
	return nil
}

// withoutQuery returns a copy of a control request, which has no parameters but the token and those
// of a list. It moves the token into the header, because a router may redirect to the URL with its query.
func withoutQuery(r *http.Request) *http.Request {
	token := access.Credential(r)
	r = r.Clone(r.Context())
	r.URL.RawQuery = listParameters(r.URL)
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	return r
}

func noControl(w http.ResponseWriter, _ *http.Request) { writeProblem(w, errNoRoute) }
