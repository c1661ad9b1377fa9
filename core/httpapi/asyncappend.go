package httpapi

import (
	"net/http"
	"slices"
	"sync"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/async"
	"ursula/core/store"
	"ursula/core/stream"
)

// Async returns the handler for one event loop. It passes appends to the given Appender, which must
// write to the same streams as Options.Writer.
//
// It takes the same steps as ServeHTTP. If one of them fails or would block, it declines the
// request, and ServeHTTP then reports the error or waits.
func (h *Handler) Async(to store.Appender) async.Handler {
	a := &asyncAppender{handler: h, appends: *h.appends, to: to}
	a.appends.settings.NoWait = true
	return a
}

// asyncAppender serves the appends of one event loop.
type asyncAppender struct {
	handler  *Handler
	appends  appender // a copy of handler.appends that does not wait for bucket settings
	to       store.Appender
	prepared []*store.Append    // appends since the last Submit
	posted   []async.Completion // awareness messages since the last Submit
	wasPost  bool               // the last prepared request was an awareness message
	free     sync.Pool          // pool of *asyncAppend
}

// asyncAppend is an append between Prepare and Respond.
type asyncAppend struct {
	store.Append
	appender   *asyncAppender
	request    *http.Request
	completion async.Completion
	grant      access.Grant
	body       body
	mayWait    bool         // no later request of its connection can take effect before it
	next       *asyncAppend // nil at the end of a pipeline
	// earlier gets the outcome of the pipeline's previous append. It is nil unless that append, or
	// one before it, was early.
	earlier <-chan appendOutcome
	appendOutcome
}

// Prepare implements async.Handler.
func (a *asyncAppender) Prepare(response http.Header, request async.Request) (responder async.Responder) {
	h, r := a.handler, request.HTTP
	if request.Pipelined && a.wasPost || !h.enter(response, r) {
		return nil
	}
	defer func() {
		if responder == nil { // declined, or a panic
			h.tracker.leave()
		}
	}()
	in, err := h.admit(response, r)
	switch {
	case err != nil || in.invalid != nil || routeOf(r, in.target) != appendStream:
		return nil
	case r.Header[hExpectedOffset] != nil: // may take several proposals
		return nil
	case in.isChannel:
		return a.preparePost(response, request, in.target)
	}
	p, ok := a.free.Get().(*asyncAppend)
	if !ok {
		p = new(asyncAppend)
	}
	p.appender, p.request, p.completion = a, r, request.Completion
	p.Context, p.Follows, p.Reply = r.Context(), request.Pipelined, p
	if !p.prepare(in.target.name, request.Body) {
		return nil
	}
	a.prepared, a.wasPost = append(a.prepared, &p.Append), false
	return p
}

// prepare authorizes the append and builds its command. If that fails or panics, it releases p.
func (p *asyncAppend) prepare(name stream.Name, data []byte) (prepared bool) {
	defer func() {
		if !prepared {
			p.body.mem.release()
			p.grant.Cancel()
			p.release()
		}
	}()
	appends := &p.appender.appends
	grant, allowed := appends.auth.try(p.request, access.Append, string(name), p.Follows)
	if !allowed {
		return false
	}
	p.Command.Op, p.Command.Name = stream.OpAppend, name
	p.grant, p.body = grant, appends.bodies.arrivedBody(grant.Client, data)
	toDocument, err := appends.prepare(&p.Command, &p.body, p.request)
	return err == nil && !toDocument
}

// Submit implements async.Handler.
func (a *asyncAppender) Submit() {
	a.completePosts()
	if len(a.prepared) > 0 {
		allowWaits(a.prepared)
		a.to.BeginAppends(a.prepared)
		clear(a.prepared)
		a.prepared = a.prepared[:0]
	}
}

// allowWaits sets next and mayWait. A pipeline is proposed as a whole, so an append may wait
// only if the state machine refuses the rest of its pipeline too: if those are its producer's later
// appends.
func allowWaits(appends []*store.Append) {
	var next *asyncAppend // nil at the end of a pipeline
	for _, each := range slices.Backward(appends) {
		p, _ := each.Reply.(*asyncAppend)
		p.next = next
		p.mayWait = next == nil || next.mayWait && continues(&next.Command, p.Command.Producer)
		if next = p; !p.Follows {
			next = nil
		}
	}
}

// continues reports whether c can be accepted only after a producer's sequence number.
func continues(c *stream.Command, p stream.Producer) bool {
	return c.Producer.ID == p.ID && c.Producer.Epoch == p.Epoch && firstSeq(c) > p.Seq
}

// Appended implements store.AppendReply.
func (p *asyncAppend) Appended(result stream.Result, err error) {
	first := appendOutcome{result: result, err: err}
	_, isEarly := missingSeq(err)
	if isEarly && p.mayWait || p.earlier != nil {
		done := make(chan appendOutcome, 1)
		if p.next != nil {
			// This is safe because the next append gets its outcome after this one.
			p.next.earlier = done
		}
		go p.settle(first, done)
		return
	}
	if err == nil {
		p.appender.appends.waits.applied(p.Command.Name, &first.result)
	}
	p.complete(first)
}

// settle completes an append that is early, or is pipelined behind an early one.
func (p *asyncAppend) settle(first appendOutcome, done chan<- appendOutcome) {
	appends := &p.appender.appends
	attempted := proposed{
		request: p.request,
		command: &p.Command,
		first:   first,
		propose: func() (stream.Result, error) { return appends.writer.Append(p.Context, &p.Command) },
	}
	var earlier appendOutcome
	if p.earlier != nil {
		earlier = <-p.earlier
		attempted.earlier = &earlier
	}
	answer := appends.waits.settle(attempted, &p.body)
	// Only the last response of a pipeline can close the connection.
	answer.streamGone = answer.streamGone || earlier.streamGone
	if _, isEarly := missingSeq(first.err); isEarly {
		done <- answer
	} else {
		done <- earlier // this append has not changed what the next one waits for
	}
	p.complete(answer)
}

func (p *asyncAppend) complete(answer appendOutcome) {
	p.appendOutcome = answer
	if p.err != nil || !isLateDuplicate(&p.Command, &p.result) {
		p.completion.Complete()
		return
	}
	go func() {
		p.appender.appends.alignDuplicate(p.Context, &p.Command, &p.result)
		p.completion.Complete()
	}()
}

// Respond implements async.Responder.
func (p *asyncAppend) Respond(w http.ResponseWriter) {
	defer p.appender.handler.tracker.leave()
	defer p.release()
	defer p.grant.End()
	p.body.release(p.err == nil)
	p.appender.appends.respond(w, p.request, &p.Command, &p.appendOutcome)
}

// release recycles p, except after an error, because its command may still be in progress.
func (p *asyncAppend) release() {
	if a := p.appender; p.err == nil {
		*p = asyncAppend{}
		a.free.Put(p)
	}
}
