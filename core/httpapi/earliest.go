package httpapi

import (
	"net/http"

	"ursula/core/stream"
)

// hRetainedOffset is the earliest offset that a stream retains.
const hRetainedOffset = "Stream-Retained-Offset"

func setRetainedOffset(head http.Header, info *stream.Info) {
	head[hRetainedOffset] = []string{info.At(info.First).String()}
}

// describeStart tells a client that reads from offset -1 where its response begins. Other reads do not get the header,
// because their responses stay in caches while retention moves.
func describeStart(head http.Header, info *stream.Info, q *query) {
	if q.earliest() {
		setRetainedOffset(head, info)
	}
}

// earliest reports whether q reads from offset -1, which is also the default.
func (q *query) earliest() bool { return !q.explicit && !q.now && q.records.by == byOffset }

// relative reports whether the start of q depends on what the stream retains.
func (q *query) relative() bool { return q.earliest() || q.records.by == fromTail && !q.explicit }

// followRetention calls serve, which returns an error only before it responds. If retention passed the start of a
// relative read between planning and reading, it calls serve again with the stream's current state; the first call gets nil.
// Every further attempt requires another trim.
func (h *Handler) followRetention(r *http.Request, q *query, serve func(current *stream.Info) error) error {
	var first stream.Offset
	for err := serve(nil); ; {
		if !isTrimmed(err) || !q.relative() {
			return err
		}
		info, failed := h.opts.Present.Head(r.Context(), q.target.name)
		switch {
		case failed != nil && q.earliest(): // without nodes, the object store's 410 stands
			return err
		case failed != nil:
			return failed
		case q.earliest() && info.Snapshot != nil, info.At(info.First) == first:
			return err
		}
		first = info.At(info.First)
		err = serve(&info)
	}
}
