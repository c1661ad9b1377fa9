package httpapi

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"time"

	"ursula/core/store"
	"ursula/core/stream"
)

func (h *readHandler) head(w http.ResponseWriter, r *http.Request, t target) error {
	info, err := h.reader.Head(r.Context(), t.name)
	if err != nil {
		return err
	}
	showSource, undecided := h.showsSource(r, &info)
	if errors.Is(undecided, store.ErrElsewhere) && h.headElsewhere(w, r) {
		return nil
	}
	head := w.Header()
	setContentType(head, info.ContentType)
	head["Cache-Control"] = noStore
	setOffset(head, info.At(info.Tail))
	setAge(head, &info)
	if info.Closed {
		head[hStreamClosed] = yes
	}
	setExpiry(head, info.Expiry)
	describeCreation(head, &info)
	describeHistory(head, &info)
	setSnapshot(head, &info)
	describeFold(head, &info)
	if showSource {
		describeFork(head, t, &info)
	}
	status, err := headStatus(w, r, &info)
	if err == nil {
		w.WriteHeader(status)
	}
	return err
}

// showsSource reports whether the stream is a fork whose source the client may read. An error means
// that this server cannot tell. It must not fail the request, because the client may read the fork.
func (h *readHandler) showsSource(r *http.Request, info *stream.Info) (bool, error) {
	if info.Fork == nil {
		return false, nil
	}
	return h.auth.mayRead(r, info.Fork.Origin())
}

// sourceTimeout is how long HEAD waits for another server that may know more about a fork's source.
const sourceTimeout = time.Second

// headElsewhere passes on the response of another server if it is a 200 and comes in time.
// Otherwise it writes nothing and returns false, because this server has an answer of its own.
func (h *readHandler) headElsewhere(w http.ResponseWriter, r *http.Request) bool {
	ctx, cancel := context.WithTimeout(r.Context(), sourceTimeout)
	defer cancel()
	answer := &heldHead{header: w.Header().Clone()}
	if h.elsewhere(answer, r.WithContext(ctx)) != nil || answer.status != http.StatusOK {
		return false
	}
	clear(w.Header())
	maps.Copy(w.Header(), answer.header)
	w.WriteHeader(http.StatusOK)
	return true
}

// heldHead is a ResponseWriter that keeps the status and the headers, and sends nothing.
type heldHead struct {
	header http.Header
	status int
}

// Header implements http.ResponseWriter.
func (h *heldHead) Header() http.Header { return h.header }

// WriteHeader implements http.ResponseWriter.
func (h *heldHead) WriteHeader(status int) {
	if h.status < http.StatusOK {
		h.status = status
	}
}

// Write implements http.ResponseWriter.
func (h *heldHead) Write(p []byte) (int, error) {
	h.WriteHeader(http.StatusOK)
	return len(p), nil
}

// describeFork names the source of a fork and the fork point. Not every client may see them, so
// no cache may store the response.
func describeFork(head http.Header, t target, info *stream.Info) {
	if path, ok := t.pathOf(info.Fork.Origin()); ok {
		head[hForkSource] = []string{path}
		// Inherited bytes keep their offsets.
		head[hForkPoint] = []string{info.Written(info.Fork.At).String()}
	}
}

// setAge sets the Age header to the seconds since the stream's state (info) was last known to be
// current. A node's answer is always current, and gets no header. The state can be old when an edge
// (a server without replicas) answers from a cache or the object store without asking a node.
func setAge(head http.Header, info *stream.Info) {
	if info.Age > 0 {
		setUint(head, "Age", uint64(info.Age))
	}
}

func setExpiry(head http.Header, expiry stream.Expiry) {
	switch {
	case expiry.ExpiresAt != 0:
		at := time.UnixMilli(expiry.ExpiresAt).UTC()
		head[hStreamExpiresAt] = []string{at.Format("2006-01-02T15:04:05.999Z07:00")}
	case expiry.TTL >= 0:
		setUint(head, hStreamTTL, uint64(expiry.TTL))
	}
}
