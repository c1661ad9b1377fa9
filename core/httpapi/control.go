package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"strings"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/problem"
)

// controlHandler passes requests below a root's __ds to the subscription API (package control).
type controlHandler struct {
	auth      authorizer
	bodies    *bodyPool
	responses *memory
	next      http.Handler
}

// maxControl bounds the body size of a request to the subscription API, in bytes.
const maxControl = 1 << 20

// maxReport is the size limit for the body of a request in which a subscription's worker
// acknowledges streams (ack or callback). One notification to the worker can list 10,000 streams,
// and the worker must be able to acknowledge them all. The limit allows for the worst case: every
// path has the maximum length, and each of its bytes is a six-byte JSON escape (\u00XX).
const maxReport = 64 << 20

// controlLimit returns the maximum body size of a request to the subscription API. path is relative
// to a root.
func controlLimit(method, path string) int64 {
	rest, ok := strings.CutPrefix(path, reserved+"/subscriptions/")
	if _, action, _ := strings.Cut(rest, "/"); ok && method == http.MethodPost && (action == "ack" || action == "callback") {
		return maxReport
	}
	if operation(method) == access.Read {
		// A read needs no body, and jwks.json is served without a credential.
		return smallBody
	}
	return maxControl
}

// serve serves a request below __ds. It buffers both the request body and the response, so that
// they count against their memory budgets.
func (h *controlHandler) serve(w http.ResponseWriter, r *http.Request, t target) error {
	path := strings.TrimPrefix(r.URL.Path, t.root)
	name := t.bucket + "/" + path
	grant, err := h.auth.ask(r, access.Subscribe, name)
	if err != nil {
		return err
	}
	defer grant.End()
	w, stop := untilRevoked(w, grant, nil)
	defer stop()
	if r.Method == http.MethodPut && grant.Watch != nil {
		// Creating a subscription can take minutes.
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer grant.Watch(false, cancel)()
		r = r.WithContext(ctx)
	}
	r = withoutQuery(r)
	buffered, header := newBufferedResponse(w, r, h.responses, grant.Client), w.Header().Clone()
	defer buffered.release()
	isReport, admitted := access.IsReport(r, name), true
	if isReport && mayBeLarge(r) {
		admitted = h.verifyWakeToken(buffered, r)
	}
	if admitted {
		discard(buffered, header)
		b := h.bodies.newBody(grant.Client)
		// Do not reuse the buffer: control.Hop may still be forwarding b.data to another node.
		defer b.release(false)
		limit := min(controlLimit(r.Method, path), max(maxControl, h.bodies.memory.all.Size()))
		if err := b.read(r, limit); err != nil {
			return err
		}
		if err := h.serveText(buffered, r, b); err != nil {
			return err
		}
	}
	if isReport && buffered.status == http.StatusUnauthorized && access.Credential(r) != "" && !isExpiredToken(buffered.body) {
		if err := h.countAsAnonymous(r, name); err != nil {
			discard(buffered, header)
			return err
		}
	}
	return buffered.send()
}

var errControlText = errors.New("request body is not text")

// serveText passes a request on with its body as UTF-8. It refuses other bodies in the form of
// package control's errors.
func (h *controlHandler) serveText(w http.ResponseWriter, r *http.Request, b *body) error {
	switch err := b.decodeText(r.Context(), errControlText); {
	case errors.Is(err, errControlText):
		p := problem.Problem{Status: http.StatusBadRequest, Code: "invalid-request", Detail: err.Error()}
		p.Extra = map[string]any{"error": map[string]string{"code": "INVALID_REQUEST", "message": p.Detail}}
		problem.WriteError(w, err, p)
	case err != nil:
		return err
	default:
		h.next.ServeHTTP(w, withBody(r, b.data))
	}
	return nil
}

// mayBeLarge reports whether a request's body may exceed smallBody once it is decoded.
func mayBeLarge(r *http.Request) bool {
	return r.ContentLength < 0 || r.ContentLength > smallBody || len(r.Header["Content-Encoding"]) > 0
}

// verifyWakeToken reports whether a worker's request has a valid wake token, without reading the
// body. If not, the error response is in the buffer.
//
// It forwards the token with an empty report. Nodes of every release verify the token first, and
// then reject the report as fenced (409), which has no side effect. So an edge does not need the
// signing key.
func (h *controlHandler) verifyWakeToken(buffered *bufferedResponse, r *http.Request) bool {
	h.next.ServeHTTP(buffered, withBody(r, []byte("{}")))
	return buffered.status == http.StatusConflict
}

// isExpiredToken reports whether an error response is for an authentic but expired wake token. Such
// a request is not rate limited as anonymous: the worker needs the 401 to claim again, and would
// keep retrying after a 429 for as long as other clients exhaust that limit.
func isExpiredToken(refusal []byte) bool {
	var document struct{ Code string }
	err := json.Unmarshal(refusal, &document)
	return err == nil && document.Code == "token-expired"
}

// countAsAnonymous counts a report whose token was refused against the limits of clients without a
// credential.
func (h *controlHandler) countAsAnonymous(r *http.Request, name string) error {
	r = r.Clone(r.Context())
	r.Header.Del("Authorization")
	grant, err := h.auth.ask(r, access.Subscribe, name)
	grant.End()
	return err
}

// discard resets a buffered response to status 200, the given header and no body.
func discard(buffered *bufferedResponse, header http.Header) {
	buffered.status, buffered.body = http.StatusOK, nil
	clear(buffered.Header())
	maps.Copy(buffered.Header(), header)
}

// withBody returns a copy of r with a body that is complete and decoded.
func withBody(r *http.Request, data []byte) *http.Request {
	r = r.Clone(r.Context())
	r.Body, r.ContentLength, r.TransferEncoding = io.NopCloser(bytes.NewReader(data)), int64(len(data)), nil
	r.Header.Del("Content-Encoding")
	r.Header.Del("Expect")
	return r
}

// withoutQuery returns a copy of r whose query has only the list parameters: prefix, after and
// limit. If the access token came in the query, the copy has it in the Authorization header
// instead.
//
// The token must not stay in the query, because the router of the subscription API may answer with
// a redirect. Its Location header would repeat the query, and so expose the token.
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
