package httpapi

import (
	"bytes"
	"io"
	"net/http"
	"strings"

	"ursula/core/httpapi/access"
	"ursula/core/stream"
)

// controlHandler passes requests below __ds to the control APIs.
type controlHandler struct {
	auth   authorizer
	bodies *bodyPool
	next   http.Handler
}

// maxControl bounds the bytes of a control request's body.
const maxControl = 1 << 20

// maxReport replaces maxControl for an ack or a callback. It has room for the 10,000 streams of a wake, even if each
// has the longest path and JSON escapes each byte as six.
const maxReport = 64 << 20

// controlLimit returns the limit of the body of a request for a path below Root.
func controlLimit(method, path string) int64 {
	rest, ok := strings.CutPrefix(path, reserved+"/subscriptions/")
	if _, action, _ := strings.Cut(rest, "/"); ok && method == http.MethodPost && (action == "ack" || action == "callback") {
		return maxReport
	}
	return maxControl
}

// serve serves a request below __ds. It reads the body first, within the limits of all
// request bodies.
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

// withoutQuery returns a copy of a control request whose query has only the list parameters. It moves the token from
// the query into the Authorization header, because a router may redirect to the URL with its query.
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
