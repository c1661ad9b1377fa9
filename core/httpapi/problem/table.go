package problem

import (
	"errors"
	"net/http"

	"ursula/core/httpapi/access"
)

// Rule gives the status and the code for the errors that wrap Err.
type Rule struct {
	Err    error
	Status int
	Code   string
}

// On creates a rule that maps err to the given status and code.
func On(err error, status int, code string) Rule { return Rule{err, status, code} }

// Otherwise returns a rule that matches every error. Its Err is nil. It belongs at the end of a
// Table.
func Otherwise(status int, code string) Rule { return Rule{nil, status, code} }

// Table maps the errors of one API to responses. The first matching rule applies.
type Table []Rule

// Match returns the rule for err, or one with status 500 if the table has none.
func (t Table) Match(err error) Rule {
	for _, r := range t {
		if r.Err == nil || errors.Is(err, r.Err) {
			return r
		}
	}
	return Otherwise(http.StatusInternalServerError, "internal")
}

// Access returns the rules for the errors of an access policy, which all APIs share, followed by
// the given rules. access.ErrHidden has no rule, because each API reports it as its own "not
// found".
func Access(more ...Rule) Table {
	return append(Table{
		On(access.ErrDenied, http.StatusForbidden, "not-allowed"),
		On(access.ErrUnauthenticated, http.StatusUnauthorized, "unauthenticated"),
		On(access.ErrUnverifiable, http.StatusServiceUnavailable, "issuer-unavailable"),
		On(access.ErrThrottled, http.StatusTooManyRequests, "too-many-requests"),
	}, more...)
}

// Problem returns an error response with the rule's status and code, and the given detail text.
func (r Rule) Problem(detail string) Problem {
	return Problem{Status: r.Status, Code: r.Code, Detail: detail}
}

// WriteError responds with p, which describes err. It adds WWW-Authenticate to a 401 and
// Retry-After to a 503. An error from an access policy may carry other values for these headers,
// which take precedence (see access.Explain).
func WriteError(w http.ResponseWriter, err error, p Problem) {
	switch p.Status {
	case http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", "Bearer")
	case http.StatusServiceUnavailable:
		w.Header().Set("Retry-After", "1")
	}
	access.Explain(w.Header(), err)
	write(w, err, p)
}
