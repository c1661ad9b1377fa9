package httpapi

import (
	"net/http"
	"time"

	"ursula/core/stream"
)

func (h *readHandler) head(w http.ResponseWriter, r *http.Request, t target) error {
	info, err := h.reader.Head(r.Context(), t.name)
	if err != nil {
		return err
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
	h.ids.describeCreation(head, &info)
	describeHistory(head, &info)
	setSnapshot(head, &info)
	describeFold(head, &info)
	h.describeFork(head, r, t, &info)
	status, err := headStatus(w, r, &info)
	if err == nil {
		w.WriteHeader(status)
	}
	return err
}

// describeFork names the source of a fork and the fork point, if the client may read that source.
// The response then depends on the client, so no cache may store it. If the policy cannot decide
// now, the headers are left out, because the client may still read the fork itself.
func (h *readHandler) describeFork(head http.Header, r *http.Request, t target, info *stream.Info) {
	if info.Fork == nil {
		return
	}
	source := info.Fork.Origin()
	if readable, _ := h.auth.mayRead(r, source); !readable {
		return
	}
	if path, ok := t.pathOf(source); ok {
		head[hForkedFrom] = []string{path}
		head[hForkOffset] = []string{info.Written(info.Fork.At).String()} // inherited bytes keep their offsets
	}
}

// setAge sets the Age header to the seconds since the stream's state (info) was last known to be current. A node's
// answer is always current, and gets no header. The state can be old when an edge (a server without replicas) answers
// from a cache or the object store without asking a node.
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
