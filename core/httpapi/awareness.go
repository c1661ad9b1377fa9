package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"ursula/core/awareness"
	"ursula/core/stream"
)

const (
	// awarenessParameter is the query parameter that turns the URL of a stream into that of one of
	// its awareness channels.
	awarenessParameter = "awareness"
	// tokenAwareness is the value of the Stream-Extensions header that advertises support for
	// awareness channels.
	tokenAwareness = "awareness-v1"
)

var errEmptyMessage = errors.New("an awareness message has at least one byte")

// hasAwareness reports whether a query has the awareness parameter in any form, even empty or after
// a semicolon. Such a request must never reach a handler that changes a stream.
func hasAwareness(query string) bool {
	if len(query) < len(awarenessParameter) {
		return false
	}
	for pair := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' || r == ';' }) {
		if key, _, _ := strings.Cut(pair, "="); unescaped(key) == awarenessParameter {
			return true
		}
	}
	return false
}

// channelOf returns the channel that a request names. checkInputs must have accepted the request.
func channelOf(r *http.Request, t target) (awareness.Key, error) {
	key := awareness.Key{Stream: t.name}
	for pair := range strings.SplitSeq(r.URL.RawQuery, "&") {
		if name, value, _ := strings.Cut(pair, "="); unescaped(name) == awarenessParameter {
			key.Channel = unescaped(value)
		}
	}
	return key, awareness.CheckName(key.Channel)
}

// checkAwarenessHeaders handles the headers that apply to streams but not to channels. It rejects
// preconditions, and reports the others as ignored, because client libraries send a stream handle's
// headers with every request.
func checkAwarenessHeaders(response http.Header, r *http.Request, on routes) error {
	var ignored []string
	for name := range r.Header {
		i := lookUp(knownHeaders[:], name)
		if i < 0 {
			continue
		}
		isCondition := name == hIfNoneMatch || name == hIdentityMatch || name == hRecordMatch || name == hExpectedOffset
		ofOtherServer := knownHeaders[i].honoured == 0
		if name == hIfMatch || on&streamWrites != 0 && (isCondition || ofOtherServer) {
			return fmt.Errorf("%w: %s is not supported on an awareness channel", errHeader, name)
		}
		ignored = append(ignored, name)
	}
	reportIgnored(response, hIgnored, ignored, on)
	return nil
}

// checkAwareness validates the headers and parameters of a request for a channel, and returns the
// channel.
func checkAwareness(response http.Header, r *http.Request, t target) (awareness.Key, error) {
	on := routeOf(r, t)
	if err := checkParameters(response, r.URL.RawQuery, on); err != nil {
		return awareness.Key{}, err
	}
	if err := checkAwarenessHeaders(response, r, on); err != nil {
		return awareness.Key{}, err
	}
	return channelOf(r, t)
}

// describeAwareness sets the headers that all responses about a channel have.
func describeAwareness(head http.Header) {
	head["Cache-Control"] = noStore
	advertise(head, tokenAwareness)
}

// channelOffset returns the offset that clients see for a position in a channel.
func channelOffset(position uint64) stream.Offset { return stream.Offset{Position: position} }

// awarenessHandler serves the requests for awareness channels. It has no means to change a stream.
type awarenessHandler struct {
	auth   authorizer
	hub    *awareness.Hub
	bodies *bodyPool
	reads  *awarenessReader
	public publicURL
	errs   errorWriter
}

// serve serves a request for a channel of the stream t.name. Each method needs the same permission
// as on the stream.
func (h *awarenessHandler) serve(w http.ResponseWriter, r *http.Request, t target) {
	describeAwareness(w.Header())
	if err := h.route(w, r, t); err != nil {
		h.errs.fail(w, r, yjsError{err}, stream.Result{})
	}
}

func (h *awarenessHandler) route(w http.ResponseWriter, r *http.Request, t target) error {
	op := operation(r.Method)
	if op == "" {
		return notAllowed(w, methods)
	}
	key, err := checkAwareness(w.Header(), r, t)
	if err != nil {
		r = refuseAfterAsk(r, err)
	}
	grant, err := h.auth.ask(r, op, string(t.name))
	if err != nil {
		return err
	}
	defer func() { grant.End() }() // a live read changes the grant
	switch r.Method {
	case http.MethodGet:
		return h.reads.get(w, r, key, &grant)
	case http.MethodHead:
		return h.head(w, r, key, grant.Client)
	case http.MethodPost:
		return h.post(w, r, key, grant.Client)
	case http.MethodPut:
		t.client, t.signed = grant.Client, grant.Signed
		return h.create(w, r, t, key)
	}
	if err = h.hub.Delete(r.Context(), grant.Client, key); err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

func (h *awarenessHandler) head(w http.ResponseWriter, r *http.Request, key awareness.Key, client string) error {
	position, err := h.hub.Position(r.Context(), client, key)
	if err == nil {
		setContentType(w.Header(), awarenessType)
		writePosition(w, http.StatusOK, position)
	}
	return err
}

func (h *awarenessHandler) post(w http.ResponseWriter, r *http.Request, key awareness.Key, client string) error {
	b := h.bodies.newBody(client)
	defer b.release(true)
	if err := b.read(r, h.maxMessage()); err != nil {
		return err
	}
	if len(b.data) == 0 {
		return errEmptyMessage
	}
	position, err := h.hub.Post(r.Context(), client, key, b.data)
	if err == nil {
		writePosition(w, http.StatusNoContent, position)
	}
	return err
}

func (h *awarenessHandler) maxMessage() int64 { return min(awareness.MaxMessage, h.bodies.maxBody) }

func (h *awarenessHandler) create(w http.ResponseWriter, r *http.Request, t target, key awareness.Key) error {
	b := h.bodies.newBody(t.client)
	defer b.release(true)
	if err := b.read(r, 0); err != nil { // reject a body, which would not be stored
		return err
	}
	position, known, err := h.hub.Create(r.Context(), t.client, key)
	switch {
	case err != nil:
	case known:
		writePosition(w, http.StatusOK, position)
	default:
		h.setLocation(w.Header(), r, t, key.Channel)
		writePosition(w, http.StatusCreated, position)
	}
	return err
}

func (h *awarenessHandler) setLocation(head http.Header, r *http.Request, t target, channel string) {
	setLocation(head, r, h.public.base(r), t)
	separator := "?"
	if strings.Contains(head["Location"][0], "?") {
		separator = "&"
	}
	head["Location"][0] += separator + awarenessParameter + "=" + url.QueryEscape(channel)
}

func writePosition(w http.ResponseWriter, status int, position uint64) {
	setOffset(w.Header(), channelOffset(position))
	w.WriteHeader(status)
}
