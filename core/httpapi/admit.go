package httpapi

import (
	"cmp"
	"net/http"

	"ursula/core/httpapi/access"
	"ursula/core/store"
)

// An append takes the same steps in ServeHTTP and on an event loop: enter, admit, the access
// policy, and appender.prepare. A new check belongs in admit, or in prepare if it needs the
// permission, the command or the body.

// enter sets the common response headers, and counts the request as active until tracker.leave.
// During a drain it returns false and counts nothing.
//
// Every response has the security headers. A request with an Origin header needs the CORS headers.
// So does every GET, even without Origin, because a cache may later serve the same response to a
// browser.
func (h *Handler) enter(response http.Header, r *http.Request) bool {
	response["X-Content-Type-Options"] = noSniff
	h.originGuard.setResourcePolicy(response, r)
	if r.Method == http.MethodGet || r.Header["Origin"] != nil {
		h.readOrigins.set(response, r)
	}
	h.tracker.dismisser.closeIfDismissed(response, r)
	return h.tracker.enter()
}

// admitted is a request that has passed Handler.admit.
type admitted struct {
	target target
	static func(http.ResponseWriter, *http.Request) error // serves a request that has no target
	// isChannel is set if the request is for an awareness channel of the target.
	isChannel bool
	// invalid is a validation error, reported only after the access policy has allowed the request.
	invalid error
}

// admit runs the checks that precede the access policy. It does not block, and changes only the
// response's header.
func (h *Handler) admit(response http.Header, r *http.Request) (admitted, error) {
	if r.Method == http.MethodOptions {
		return admitted{static: preflight}, nil
	}
	if err := cmp.Or(h.originGuard.check(r), h.delegation.check(r)); err != nil {
		return admitted{}, err
	}
	switch r.URL.Path {
	case "/":
		return admitted{static: greet}, nil
	case descriptionPath:
		return admitted{static: describeAPI}, nil
	}
	t, err := parseTarget(r.URL)
	if err != nil {
		return admitted{}, err
	}
	advertisePath(response, t)
	// On other routes, checkInputs refuses the parameter.
	isChannel := t.part == "" && t.name != "" && hasAwareness(r.URL.RawQuery)
	if h.elsewhere != nil && (t.part != "" || t.name == "" || operation(r.Method) != access.Read || isChannel || asksForSnapshot(r.URL)) {
		// ServeHTTP forwards the request, whose body is still unread.
		return admitted{}, store.ErrElsewhere
	}
	if isChannel {
		return admitted{target: t, isChannel: true}, nil
	}
	return admitted{target: t, invalid: checkInputs(response, r, t)}, nil
}
