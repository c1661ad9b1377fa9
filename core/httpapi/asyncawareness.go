package httpapi

import (
	"net/http"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/async"
)

// asyncPost is an awareness message that an event loop has posted, and not yet answered.
type asyncPost struct {
	tracker  *requestTracker
	position uint64
}

// preparePost is Prepare for an awareness message. It declines a pipelined one, which must wait for
// the append before it.
func (a *asyncAppender) preparePost(response http.Header, request async.Request, t target) async.Responder {
	if request.Pipelined {
		return nil
	}
	p := a.handler.postAsync(response, request, t)
	if p == nil {
		return nil
	}
	a.posted, a.wasPost = append(a.posted, request.Completion), true
	return p
}

func (a *asyncAppender) completePosts() {
	for _, posted := range a.posted {
		posted.Complete()
	}
	clear(a.posted)
	a.posted = a.posted[:0]
}

// postAsync posts an awareness message on an event loop. It returns nil, and has no effect, unless
// the request is a valid POST that can be served without blocking.
func (h *Handler) postAsync(response http.Header, request async.Request, t target) *asyncPost {
	r := request.HTTP
	if size := int64(len(request.Body)); size == 0 || size > h.awareness.maxMessage() || r.Header["Content-Encoding"] != nil {
		return nil
	}
	key, err := checkAwareness(response, r, t)
	if err != nil {
		return nil
	}
	if grant, ok := h.auth.try(r, access.Append, string(t.name), false); ok {
		if position, ok := h.awareness.hub.TryPost(grant.Client, key, request.Body); ok {
			grant.End()
			describeAwareness(response)
			return &asyncPost{h.tracker, position}
		}
		grant.Cancel()
	}
	return nil
}

// Respond implements async.Responder.
func (p *asyncPost) Respond(w http.ResponseWriter) {
	defer p.tracker.leave()
	writePosition(w, http.StatusNoContent, p.position)
}
