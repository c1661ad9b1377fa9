package control

import (
	"errors"
	"net/http"
	"strings"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/problem"
	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/keys"
	"ursula/core/subscription/wake"
	"ursula/core/subscription/webhook"
)

// Refusals of the handler itself.
var (
	errBody    = errors.New("request body must be one JSON object of the documented form")
	errTooMany = errors.New("too many streams in one request")
	errBearer  = errors.New("missing or malformed Authorization header")
	errMethod  = errors.New("method is not allowed here")
	errPath    = errors.New("no such control path")
)

// answer is a line of the table.
type answer struct {
	err    error
	status int
	code   string
}

// answers is the one table from refusals to responses. The first line whose error is in the
// chain counts.
func answers() []answer {
	return []answer{
		{errTooMany, http.StatusRequestEntityTooLarge, "TOO_MANY_STREAMS"},
		{errBody, http.StatusBadRequest, "INVALID_REQUEST"},
		{errBearer, http.StatusUnauthorized, "TOKEN_INVALID"},
		{errMethod, http.StatusMethodNotAllowed, "METHOD_NOT_ALLOWED"},
		{errPath, http.StatusNotFound, "NOT_FOUND"},
		{access.ErrDenied, http.StatusForbidden, "NOT_ALLOWED"},
		{access.ErrUnauthenticated, http.StatusUnauthorized, "UNAUTHENTICATED"},
		{access.ErrUnverifiable, http.StatusServiceUnavailable, "ISSUER_UNAVAILABLE"},
		{access.ErrThrottled, http.StatusTooManyRequests, "TOO_MANY_REQUESTS"},
		{stream.ErrNotFound, http.StatusNotFound, "STREAM_NOT_FOUND"},
		{webhook.ErrRejected, http.StatusBadRequest, "WEBHOOK_URL_REJECTED"},
		{wake.ErrInvalidOffset, http.StatusConflict, "INVALID_OFFSET"},
		{wake.ErrInvalid, http.StatusBadRequest, "INVALID_REQUEST"},
		{wake.ErrNoPending, http.StatusConflict, "NO_PENDING_WORK"},
		{wake.ErrFenced, http.StatusConflict, "FENCED"},
		{keys.ErrTokenExpired, http.StatusUnauthorized, "TOKEN_EXPIRED"},
		{keys.ErrTokenInvalid, http.StatusUnauthorized, "TOKEN_INVALID"},
		{subscription.ErrNotFound, http.StatusNotFound, "SUBSCRIPTION_NOT_FOUND"},
		{subscription.ErrExists, http.StatusConflict, "SUBSCRIPTION_ALREADY_EXISTS"},
		{subscription.ErrLimit, http.StatusTooManyRequests, "LIMIT_EXCEEDED"},
	}
}

// refuse responds with the problem for an error. An error that is not in the table is the
// server's: the response allows a retry, and the log has the reason.
func (h *handler) refuse(w http.ResponseWriter, r *http.Request, err error) {
	status, code, members := classify(err)
	detail := err.Error()
	if status >= http.StatusInternalServerError && !errors.Is(err, access.ErrUnverifiable) {
		h.options.Log.Warn("control request failed", "method", r.Method, "path", r.URL.Path, "error", err)
		w.Header().Set("Retry-After", "1")
		detail = "the subscription cannot be reached now"
	}
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	access.Explain(w.Header(), err)
	members["code"], members["message"] = code, detail
	problem.Write(w, problem.Problem{
		Status: status, Code: strings.ToLower(strings.ReplaceAll(code, "_", "-")), Detail: detail,
		Extra: map[string]any{"error": members},
	})
}

// classify returns the status, the code, and further members of the error object.
func classify(err error) (status int, code string, members map[string]any) {
	members = make(map[string]any)
	if held := new(wake.HeldError); errors.As(err, &held) {
		members["current_holder"], members["generation"] = held.Holder, held.Generation
		return http.StatusConflict, "ALREADY_CLAIMED", members
	}
	for _, a := range answers() {
		if errors.Is(err, a.err) {
			return a.status, a.code, members
		}
	}
	return http.StatusServiceUnavailable, "UNAVAILABLE", members
}
