package objecthttp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"time"

	"ursula/core/httpapi/problem"
	"ursula/core/objstore"
	"ursula/core/objstore/peerstore"
)

// unreportedHeader carries objstore.Unreported.
const unreportedHeader = "Ursula-Unreported"

// DefaultReceivers is how many objects a server receives at a time by default.
const DefaultReceivers = 4

// ServerOptions configure a Server. Bucket is required and must be a local store: a server never
// forwards requests.
type ServerOptions struct {
	Bucket    objstore.Store
	Logger    *slog.Logger  // nil discards
	Idle      time.Duration // 0 means DefaultIdle
	MaxObject int64         // bytes; 0 means peerstore.DefaultMaxObject
	Receivers int           // 0 means DefaultReceivers
	// Stalled reports whether the disk hangs. Reads and deletions are then refused, so that no peer
	// waits for them. It must not block. Optional.
	Stalled func() bool
}

// Server serves an object store to peers. It holds up to Receivers objects in memory.
type Server struct {
	store     objstore.Store
	log       *slog.Logger
	idle      time.Duration
	max       int64
	stalled   func() bool
	receivers chan struct{} // one value for each object that is being received
	http      *http.Server
}

// NewServer returns a server that Serve starts.
func NewServer(o ServerOptions) *Server {
	s := &Server{
		store: o.Bucket, log: cmp.Or(o.Logger, slog.New(slog.DiscardHandler)),
		idle: cmp.Or(o.Idle, DefaultIdle), max: cmp.Or(o.MaxObject, peerstore.DefaultMaxObject),
		receivers: make(chan struct{}, cmp.Or(o.Receivers, DefaultReceivers)), stalled: o.Stalled,
	}
	mux := http.NewServeMux()
	mux.HandleFunc("PUT "+Root+"{key...}", s.put)
	mux.HandleFunc("GET "+Root+"{key...}", s.unlessStalled(s.get)) // and HEAD
	mux.HandleFunc("DELETE "+Root+"{key...}", s.unlessStalled(s.delete))
	s.http = &http.Server{
		Handler: mux, ReadHeaderTimeout: s.idle, IdleTimeout: 2 * s.idle, MaxHeaderBytes: 8 << 10,
		ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	}
	return s
}

// Serve serves the connections of a listener until Close.
func (s *Server) Serve(l net.Listener) error {
	err := s.http.Serve(l)
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// Close closes the listener and all connections.
func (s *Server) Close() error { return s.http.Close() }

func (s *Server) unlessStalled(handle http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if s.stalled != nil && s.stalled() {
			s.fail(w, r, errStalled)
			return
		}
		handle(w, r)
	}
}

func (s *Server) delete(w http.ResponseWriter, r *http.Request) {
	if err := s.store.Delete(r.Context(), r.PathValue("key")); err != nil {
		s.fail(w, r, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

var (
	errSize    = errors.New("the size of the object is missing, or is not that of the body")
	errLarge   = errors.New("the object is too large")
	errBusy    = errors.New("too many objects are being received")
	errStalled = errors.New("the disk has stalled")
	errRange   = errors.New("the range is not of the form bytes=first-last")
)

// fail responds with an error in plain text, for the peer's log.
func (s *Server) fail(w http.ResponseWriter, r *http.Request, err error) {
	s.log.Debug("object request failed", "method", r.Method, "path", r.URL.Path, "err", err)
	http.Error(w, err.Error(), errorTable.Match(err).Status)
}

// errorTable maps errors to statuses. Other errors get status 500. The responses are plain text and
// have no codes.
var errorTable = problem.Table{
	{Err: objstore.ErrNotFound, Status: http.StatusNotFound},
	{Err: objstore.ErrKey, Status: http.StatusBadRequest},
	{Err: errSize, Status: http.StatusBadRequest},
	{Err: errRange, Status: http.StatusBadRequest},
	{Err: ErrDigest, Status: http.StatusBadRequest},
	{Err: errLarge, Status: http.StatusRequestEntityTooLarge},
	{Err: errBusy, Status: http.StatusServiceUnavailable},
	{Err: errStalled, Status: http.StatusServiceUnavailable},
	{Err: context.Canceled, Status: http.StatusServiceUnavailable},
}

// get sends an object or a span of it, and only its size to a HEAD request.
func (s *Server) get(w http.ResponseWriter, r *http.Request) {
	part, ok := parseSpan(r.Header.Get("Range"))
	if !ok {
		s.fail(w, r, errRange)
		return
	}
	if r.Header.Get("Cache-Control") == "no-cache" {
		r = r.WithContext(objstore.Reread(r.Context()))
	}
	if r.Header.Get(unreportedHeader) != "" {
		r = r.WithContext(objstore.Unreported(r.Context()))
	}
	object, err := s.store.Stat(r.Context(), r.PathValue("key"))
	switch {
	case err != nil:
		s.fail(w, r, err)
	case r.Method == http.MethodHead:
		w.Header().Set(sizeHeader, strconv.FormatInt(object.Size, 10))
	case part.whole():
		s.send(w, r, http.StatusOK, span{0, object.Size})
	case part.from >= object.Size:
		w.Header().Set("Content-Range", fmt.Sprintf("bytes */%d", object.Size))
		w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
	default:
		part.to = min(part.to, object.Size)
		w.Header().Set("Content-Range", part.contentRange(object.Size))
		s.send(w, r, http.StatusPartialContent, part)
	}
}

// send sends a span within the object. After an error it omits the digest, so that the client
// detects the truncation.
func (s *Server) send(w http.ResponseWriter, r *http.Request, status int, part span) {
	header := w.Header()
	header.Set("Trailer", digestHeader)
	header.Set("Content-Type", "application/octet-stream")
	w.WriteHeader(status)
	sum, err := s.stream(r.Context(), w, r.PathValue("key"), part)
	if err != nil {
		s.log.Debug("sending an object failed", "path", r.URL.Path, "err", err)
		return
	}
	header.Set(digestHeader, formatDigest(sum))
}

// stream writes a span piece by piece, each as soon as the client took the one
// before, and returns its checksum.
func (s *Server) stream(ctx context.Context, w http.ResponseWriter, key string, part span) (uint32, error) {
	control, sum := http.NewResponseController(w), newDigest()
	out := io.MultiWriter(sum, w)
	piece := make([]byte, min(pieceSize, part.to-part.from))
	for at := part.from; at < part.to; at += int64(len(piece)) {
		piece = piece[:min(int64(len(piece)), part.to-at)]
		if _, err := s.store.Get(ctx, key, piece, at); err != nil {
			return 0, err
		}
		if err := control.SetWriteDeadline(time.Now().Add(s.idle)); err != nil {
			return 0, err
		}
		if _, err := out.Write(piece); err != nil {
			return 0, err
		}
	}
	return sum.Sum32(), nil
}

// put receives an object and stores it. The client waits for 100 Continue, which the first read of
// the body triggers, so it sends nothing before it is admitted.
func (s *Server) put(w http.ResponseWriter, r *http.Request) {
	size, err := s.size(r)
	if err == nil {
		err = s.admit(r.Context())
	}
	if err != nil {
		s.fail(w, r, err)
		return
	}
	defer func() { <-s.receivers }()
	content, err := s.receive(w, r, size)
	if err == nil {
		err = s.store.Put(r.Context(), r.PathValue("key"), content)
	}
	if err != nil {
		s.fail(w, r, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// size returns the size that the client announced, if it is acceptable.
func (s *Server) size(r *http.Request) (int64, error) {
	size, err := strconv.ParseUint(r.Header.Get(sizeHeader), 10, 62)
	if err != nil {
		return 0, errSize
	}
	if int64(size) > s.max {
		return 0, errLarge
	}
	return int64(size), nil
}

// admit acquires a receiver slot. It gives up before the client's idle timeout expires.
func (s *Server) admit(ctx context.Context) error {
	timer := time.NewTimer(s.idle / 2)
	defer timer.Stop()
	select {
	case s.receivers <- struct{}{}:
		return nil
	case <-timer.C:
		return errBusy
	case <-ctx.Done():
		return ctx.Err()
	}
}

// receive reads a body of size bytes and verifies it.
func (s *Server) receive(w http.ResponseWriter, r *http.Request, size int64) ([]byte, error) {
	body := &progressReader{body: r.Body, control: http.NewResponseController(w), idle: s.idle}
	content := make([]byte, size)
	_, err := io.ReadFull(body, content)
	if err == nil {
		_, err = io.ReadFull(body, make([]byte, 1))
		if err == io.EOF {
			return content, errors.Join(body.clearDeadline(), checkDigest(r.Trailer, crc32.Checksum(content, castagnoli)))
		}
	}
	if err == nil || err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errSize
	}
	return nil, err
}

// progressReader reads a body for as long as there is progress.
type progressReader struct {
	body    io.Reader
	control *http.ResponseController
	idle    time.Duration
}

// Read implements io.Reader.
func (p *progressReader) Read(b []byte) (int, error) {
	if err := p.control.SetReadDeadline(time.Now().Add(p.idle)); err != nil {
		return 0, err
	}
	return p.body.Read(b[:min(len(b), pieceSize)])
}

// clearDeadline is needed because net/http keeps reading while the object is stored, to detect a
// disconnect.
func (p *progressReader) clearDeadline() error { return p.control.SetReadDeadline(time.Time{}) }
