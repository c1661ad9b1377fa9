package httpapi

import (
	"bytes"
	"io"
	"net/http"
	"strings"

	"ursula/core/httpapi/access"
	"ursula/core/stream"
)

// controlHandler passes requests below /v1/stream/__ds to the subscription API (package control).
type controlHandler struct {
	auth   authorizer
	bodies *bodyPool
	next   http.Handler
}

// maxControl bounds the bytes of a control request's body.
const maxControl = 1 << 20

// maxReport is the body limit for a subscription's ack and callback requests. It is large enough to acknowledge all
// 10,000 streams that one wake can list, even if each has the longest possible path and JSON escaping turns each byte
// into six.
const maxReport = 64 << 20

// controlLimit returns the limit of the body of a request for a path below Root.
func controlLimit(method, path string) int64 {
	rest, ok := strings.CutPrefix(path, reserved+"/subscriptions/")
	if _, action, _ := strings.Cut(rest, "/"); ok && method == http.MethodPost && (action == "ack" || action == "callback") {
		return maxReport
	}
	return maxControl
}

// serve serves a request below __ds. It reads the whole body before it passes the request on, so that the body counts
// against the memory budget that all request bodies share.
func (h *controlHandler) serve(w http.ResponseWriter, r *http.Request, path string) error {
	grant, err := h.auth.ask(r, access.Subscribe, stream.DefaultBucket+"/"+path)
	if err != nil {
		return err
	}
	defer grant.End()
	b := h.bodies.newBody(grant.Client)
	defer b.release(false) // a proxy may still be sending the data
	if err := b.read(r, controlLimit(r.Method, path)); err != nil {
		return err
	}
	r = withoutQuery(r)
	if len(b.data) > 0 {
		r.Body, r.ContentLength, r.TransferEncoding = io.NopCloser(bytes.NewReader(b.data)), int64(len(b.data)), nil
		r.Header.Del("Content-Encoding")
	}
	h.next.ServeHTTP(w, r)
	return nil
}

// withoutQuery returns a copy of a control request whose query has only the list parameters. It moves the access token
// from the query into the Authorization header. A router may redirect to a URL with the same query, which would expose
// the token in the Location header.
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
