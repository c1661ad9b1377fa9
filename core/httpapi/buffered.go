package httpapi

import (
	"context"
	"net/http"

	"ursula/core/base/quota"
	"ursula/core/httpapi/follow"
	"ursula/core/store"
)

// bufferedResponse is an http.ResponseWriter that buffers the body until send, and charges it to
// the memory budget for responses. The handler can thus free its own memory without waiting for a
// slow client.
type bufferedResponse struct {
	w      http.ResponseWriter
	r      *http.Request
	mem    reservation
	status int
	body   []byte
	err    error // set if reserving memory failed
}

// newBufferedResponse returns an empty response. The caller calls release.
func newBufferedResponse(w http.ResponseWriter, r *http.Request, responses *memory, client string) *bufferedResponse {
	return &bufferedResponse{w: w, r: r, mem: reservation{memory: responses, client: client}, status: http.StatusOK}
}

// Header implements http.ResponseWriter.
func (h *bufferedResponse) Header() http.Header { return h.w.Header() }

// WriteHeader implements http.ResponseWriter.
func (h *bufferedResponse) WriteHeader(status int) { h.status = status }

// Write implements http.ResponseWriter. It never fails, because a reverse proxy would abort the
// connection. send reports a failed reservation.
func (h *bufferedResponse) Write(p []byte) (int, error) {
	if h.err != nil {
		return len(p), nil
	}
	h.err = h.grow(len(h.body) + len(p))
	if h.err == nil {
		h.body = append(h.body, p...)
	} else {
		h.body = nil
		h.mem.release()
	}
	return len(p), nil
}

// grow makes room for a body of the given size. Only the first write queues for memory. Later
// writes relay the response of another node, which holds all of it in memory until it has been
// read. A POST may always queue: its only large response is a subscription claim, and dropping that
// would leave a lease that no worker can use.
func (h *bufferedResponse) grow(size int) error {
	if size <= cap(h.body) {
		return nil
	}
	capacity := size + len(h.body)/4 // more writes are likely to follow a second one
	h.mem.isLarge, h.mem.noQueue = size > smallBody, len(h.body) > 0 && h.r.Method != http.MethodPost
	if err := h.mem.growTo(h.r.Context(), int64(capacity)); err != nil {
		return err
	}
	h.body = append(make([]byte, 0, capacity), h.body...)
	return nil
}

// send writes the buffered response to the client. If it returns an error, it has written nothing.
func (h *bufferedResponse) send() error {
	if h.err != nil {
		for _, name := range [...]string{"Content-Length", "Location"} {
			h.Header().Del(name)
		}
		return h.err
	}
	h.w.WriteHeader(h.status)
	if h.mem.all == 0 {
		_, _ = h.w.Write(h.body) // fails only if the client has left, or the status has no body
	} else {
		sendBody(h.w, h.r, &h.mem, h.body)
	}
	return nil
}

func (h *bufferedResponse) release() { h.mem.release() }

// listings serves list responses. Their size is unknown until they are built, so building them has
// a separate memory budget.
type listings struct {
	building  *quota.Queue
	responses *memory
}

// listedBytes estimates the memory that one item needs while a list response is built.
const listedBytes = 2 << 10

// serve responds with the JSON document that build returns. bytes estimates the memory that build
// needs.
func (l listings) serve(w http.ResponseWriter, r *http.Request, client string, bytes int64, build func() (document any, err error)) error {
	buffered := newBufferedResponse(w, r, l.responses, client)
	defer buffered.release()
	if err := l.write(r.Context(), buffered, bytes, build); err != nil {
		return err
	}
	return buffered.send()
}

func (l listings) write(ctx context.Context, buffered *bufferedResponse, bytes int64, build func() (any, error)) error {
	ctx, cancel := context.WithTimeout(ctx, l.responses.wait)
	defer cancel()
	if l.building.Acquire(ctx, bytes) != nil {
		return store.Unavailable("too many listings in flight (--max-answer-bytes)")
	}
	defer l.building.Release(bytes)
	document, err := build()
	if err != nil {
		return err
	}
	text, err := follow.Marshal(document)
	if err == nil {
		writeJSONText(buffered, text)
	}
	return err
}
