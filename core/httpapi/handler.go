package httpapi

import (
	"context"
	"errors"
	"net/http"
	"runtime"

	"ursula/core/base/buffer"
	"ursula/core/base/fair"
	"ursula/core/base/quota"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/renewal"
	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/stream"
)

// Handler is the http.Handler that serves the Durable Streams Protocol. Do not mount it in an
// http.ServeMux. A ServeMux redirects a path with "//", "." or ".." to the cleaned path, which
// would turn an invalid stream name into the name of another stream. The HTTP server must
// disconnect clients that do not read their responses (see package pace).
//
// Handler itself only routes requests. Each kind of request has its own handler type, and New
// creates those handlers.
type Handler struct {
	tracker     *requestTracker
	readOrigins readOrigins
	originGuard *originGuard
	auth        authorizer
	delegation  delegation
	errs        errorWriter
	elsewhere   func(http.ResponseWriter, *http.Request) error // Options.Elsewhere

	reads   *readHandler
	appends *appender
	creates *creator
	deletes *deleter
	buckets *bucketHandler
	lists   *streamLister
	follows *followHandler
	control *controlHandler

	snapshots *snapshotHandler
	awareness *awarenessHandler

	// parts maps the name of each subresource (target.part) to its handler. A handler must ask the
	// access policy before it reads the body or acts. A handler that returns an error has written
	// no response.
	parts map[string]func(http.ResponseWriter, *http.Request, target) error
}

// New returns a handler. Call Drain before the program exits, so that open requests finish and live
// reads end cleanly.
func New(opts Options) *Handler {
	o := opts.withDefaults()
	o.Reader = configured.Reader{Reader: o.Reader, Settings: o.Settings, Snapshots: o.Present}
	o.Present = configured.Reader{Reader: o.Present, Settings: o.Settings}
	var (
		tracker   = newRequestTracker()
		auth      = authorizer{o.Access}
		errs      = errorWriter{o.Logger, o.Settings}
		cursors   = cursors{o.Now}
		public    = publicURL(o.PublicURL)
		cachings  = newCachings(&o)
		buffers   = new(buffer.Pool)
		responses = newMemory(answerBodies, o.Answers, o.BodyWait, responseStall)
		requests  = newMemory(requestBodies, o.InFlight, o.BodyWait, o.BodyWait/evictionRounds)
		bodies    = newBodyPool(&o, requests, buffers)
		settings  = configured.Writes{Settings: o.Settings, Writer: o.Writer, Present: o.Present}
		pages     = &pageWriter{responses: responses, searches: newSearches(o.Answers), pieceBytes: o.PieceBytes, uncompressed: o.Uncompressed, errs: errs}
		locator   = &locator{present: o.Present, records: o.Records}
		advisor   = &resumeAdvisor{present: o.Present, public: public}
		conns     = newSSEConns(&o)
		renewals  = renewal.New(o.Reader, max(o.LongPoll, o.Rotate))
		lists     = listings{building: quota.NewQueue(o.Answers), responses: responses}
	)
	requests.lowMemory, responses.lowMemory, responses.waiting = o.Short, o.Short, quota.NewCounter(o.Waiting)
	requests.windows = quota.NewCounter(o.InFlight / 2)
	h := &Handler{
		tracker:     tracker,
		auth:        auth,
		delegation:  o.AccessSettings,
		errs:        errs,
		elsewhere:   o.Elsewhere,
		readOrigins: newReadOrigins(o.Origins, o.Credentials),
		originGuard: newOriginGuard(&o),
	}
	h.reads = &readHandler{
		auth:      auth,
		elsewhere: h.forward,
		reader:    o.Reader,
		present:   o.Present,
		locator:   locator,
		pages:     pages,
		pageBytes: o.PageBytes,
		cachings:  cachings,
		advisor:   advisor,
		liveSlots: fair.New(int64(o.LiveReaders)),
		lowMemory: o.Short,
		polls: &longPoller{
			reader:   o.Reader,
			tails:    o.Tails,
			isTail:   o.IsTail,
			renewals: renewals,
			timeout:  o.LongPoll,
			tracker:  tracker,
			pages:    pages,
			cachings: cachings,
			cursors:  cursors,
		},
		sse: &sseHandler{
			tracker:   tracker,
			reader:    o.Reader,
			tails:     o.Tails,
			renewals:  renewals,
			conns:     conns,
			heartbeat: o.Heartbeat,
			pages:     pages,
			responses: responses,
			buffers:   buffers,
			frames:    newFrameEncoders(cursors),
			cachings:  cachings,
			cursors:   cursors,
		},
	}
	h.appends = &appender{
		auth:       auth,
		writer:     o.Writer,
		present:    o.Present,
		bodies:     bodies,
		waits:      newEarlyWaits(&o),
		locator:    locator,
		errs:       errs,
		leadsOpen:  o.LeadsOpen,
		lookupWait: o.BodyWait,
		settings:   settings,
	}
	h.creates = &creator{
		auth:      auth,
		writer:    o.Writer,
		present:   o.Present,
		settings:  settings,
		bodies:    bodies,
		public:    public,
		errs:      errs,
		misplaced: newMisplacedWarner(o.Logger),
	}
	h.deletes = &deleter{writer: o.Writer, errs: errs}
	h.buckets = &bucketHandler{auth: auth, buckets: o.Buckets, writer: o.Writer, bodies: bodies, lists: lists, public: public}
	h.lists = &streamLister{auth: auth, buckets: o.Buckets, present: o.Present, lists: lists}
	h.follows = &followHandler{
		auth:       auth,
		server:     newFollowServer(&o, renewals),
		buckets:    o.Buckets,
		events:     eventResponder{tracker, conns},
		bodies:     bodies,
		pages:      pages,
		responses:  responses,
		slots:      fair.New(int64(o.Followers)),
		listChecks: fair.New(int64(max(1, runtime.GOMAXPROCS(0)/2))),
	}
	h.awareness = &awarenessHandler{auth: auth, hub: o.Awareness, bodies: bodies, public: public, errs: errs, reads: &awarenessReader{
		hub: o.Awareness, admitLive: h.reads.admitLive, events: h.follows.events, responses: responses, cursors: cursors,
		longPoll: o.LongPoll, heartbeat: o.Heartbeat,
	}}
	h.control = &controlHandler{auth: auth, bodies: bodies, responses: responses, next: o.Control}

	attributes := &attributeHandler{auth: auth, writer: o.Writer, present: o.Present, bodies: bodies}
	retention := &retentionHandler{auth: auth, writer: o.Writer, present: o.Present, locator: locator}
	h.snapshots = &snapshotHandler{
		auth:     auth,
		writer:   o.Writer,
		present:  o.Present,
		locator:  locator,
		bodies:   bodies,
		pages:    pages,
		public:   public,
		cachings: cachings,
	}
	bootstraps := &bootstrapHandler{
		auth:         auth,
		present:      o.Present,
		responses:    responses,
		pieceBytes:   o.PieceBytes,
		uncompressed: o.Uncompressed,
		buffers:      buffers,
		advisor:      advisor,
		errs:         errs,
	}
	h.parts = map[string]func(http.ResponseWriter, *http.Request, target) error{
		partBatch:       h.appends.appendBatch,
		partTransaction: h.appends.transaction,
		partAttributes:  attributes.serve,
		partSnapshot:    h.snapshots.serve,
		partRetention:   retention.serve,
		partBootstrap:   bootstraps.serve,
		partStreams:     h.serveStreams,
		partBuckets:     h.buckets.listBuckets,
	}
	return h
}

// LiveReaders is the number of long-polls and SSE connections that are open.
func (h *Handler) LiveReaders() int { return int(h.tracker.live.Load()) }

// DismissWhileUnready gracefully disconnects clients whenever the server is unready, until ctx is
// canceled: it ends live reads, and closes connections after their next response. It rejects no
// request. Call it at most once.
func (h *Handler) DismissWhileUnready(ctx context.Context, server Readiness) {
	h.tracker.dismisser.run(ctx, server)
}

// DismissAll ends all current and future live reads immediately, and closes every connection after
// its next response. Close the listener first, or the readers reconnect to this server.
func (h *Handler) DismissAll() { h.tracker.dismisser.stop() }

// Drain is like DismissAll, but also rejects new requests with status 503. It then waits until all
// requests are done, including live reads on hijacked connections. If ctx ends first, it returns
// ctx's error.
func (h *Handler) Drain(ctx context.Context) error { return h.tracker.drain(ctx) }

// Root is the path below which streams of the built-in bucket live.
const Root = "/v1/stream/"

// reserved is the path segment after a root that never names a stream. Below this segment are the
// subscription API and the subresources of streams.
const reserved = "__ds"

// ServeHTTP serves one request.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	entered := h.enter(w.Header(), r)
	if !entered {
		h.errs.fail(w, r, errDraining, stream.Result{})
		return
	}
	defer h.tracker.leave()
	err := h.route(w, r)
	if h.elsewhere != nil && errors.Is(err, store.ErrElsewhere) {
		err = h.forward(w, r)
	}
	if err != nil {
		h.errs.fail(w, r, err, stream.Result{})
	}
}

// forward passes a request to another server. If it returns an error, it has written nothing.
func (h *Handler) forward(w http.ResponseWriter, r *http.Request) error {
	if h.elsewhere == nil {
		return store.ErrElsewhere
	}
	return h.elsewhere(w, h.delegation.mark(r))
}

// route serves a request by its path. If it returns an error, it has written nothing.
func (h *Handler) route(w http.ResponseWriter, r *http.Request) error {
	in, err := h.admit(w.Header(), r)
	if err != nil || r.Method == http.MethodOptions {
		h.originGuard.logForeign(r)
	}
	if err != nil {
		return err
	}
	if in.invalid != nil {
		r = refuseAfterAsk(r, in.invalid)
	}
	t := in.target
	switch {
	case in.static != nil:
		return in.static(w, r)
	case in.isChannel:
		h.awareness.serve(w, r, t)
		return nil
	case t.part == reserved:
		return h.control.serve(w, r, t)
	case t.part != "":
		return h.servePart(w, r, t)
	case t.name == "":
		return h.buckets.serve(w, r, t)
	case r.Method == http.MethodGet && asksForSnapshot(r.URL):
		return h.snapshots.serveByOffset(w, r, t)
	}
	return h.serveStream(w, r, t)
}

// servePart serves a request for a subresource. If it returns an error, it has written no response.
func (h *Handler) servePart(w http.ResponseWriter, r *http.Request, t target) error {
	serve, found := h.parts[t.part]
	if !found {
		return errNoRoute
	}
	return serve(w, r, t)
}

// serveStreams serves a request for the streams of a bucket: a listing, or SSE events about them.
func (h *Handler) serveStreams(w http.ResponseWriter, r *http.Request, t target) error {
	if isFollow(r) {
		return h.follows.serve(w, r, t)
	}
	return h.lists.serve(w, r, t)
}

// serveStream serves a request for a stream. If it returns an error, it has written no response.
func (h *Handler) serveStream(w http.ResponseWriter, r *http.Request, t target) error {
	op := operation(r.Method)
	if op == "" {
		return notAllowed(w, methods)
	}
	grant, err := h.auth.ask(r, op, string(t.name))
	if err != nil {
		return err
	}
	return h.serveGranted(w, r, t, grant)
}

// notAllowed sets the Allow header and returns the error for an unsupported method.
func notAllowed(w http.ResponseWriter, methods string) error {
	w.Header()["Allow"] = []string{methods}
	return errMethod
}

// operation returns the operation that an HTTP method performs on a stream, or "" for an
// unsupported method.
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

// serveGranted serves a request that the access policy allows, and calls grant.End when the
// response ends. If it returns an error, it has written no response.
func (h *Handler) serveGranted(w http.ResponseWriter, r *http.Request, t target, grant access.Grant) error {
	t.client = grant.Client
	if r.Method == http.MethodGet {
		// End is not deferred: an SSE reader may outlive this call, and keeps the grant.
		return h.reads.get(w, r, t, grant)
	}
	defer grant.End()
	switch r.Method {
	case http.MethodPost:
		h.appends.append(w, r, t)
		return nil
	case http.MethodPut:
		t.signed = grant.Signed
		return h.creates.create(w, r, t)
	case http.MethodHead:
		return h.reads.head(w, r, t)
	}
	defer h.awareness.hub.Invalidate(t.name)
	return h.deletes.delete(w, r, t)
}
