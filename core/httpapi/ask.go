package httpapi

import (
	"context"
	"errors"
	"net/http"

	"ursula/core/httpapi/access"
	"ursula/core/stream"
)

// Ask asks policy whether the client that sent r may do op with name. A name that the
// policy hides is stream.ErrNotFound, as one that does not exist. The caller ends the grant.
func Ask(policy access.Policy, r *http.Request, op access.Operation, name string) (access.Grant, error) {
	grant, err := policy.Allow(r, op, name)
	hidden := errors.Is(err, access.ErrHidden)
	if invalid, ok := r.Context().Value(refusalKey{}).(error); ok && (err == nil || hidden) {
		grant.End()
		return access.Grant{}, invalid
	}
	if hidden {
		err = stream.ErrNotFound
	}
	return grant, err
}

type refusalKey struct{}

// refuseAfterAsk returns a request for which Ask returns err in place of a grant. Every route calls Ask before
// it acts, so the request changes nothing, but refusals of the policy come first, and its limits apply.
func refuseAfterAsk(r *http.Request, err error) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), refusalKey{}, err))
}

// granted calls serve if the access policy lets the client do op with a name.
func (h *Handler) granted(r *http.Request, op access.Operation, name stream.Name, serve func() error) error {
	grant, err := Ask(h.opts.Access, r, op, string(name))
	if err != nil {
		return err
	}
	defer grant.End()
	return serve()
}

// allowed asks whether the client may do op with one of several streams that a request names.
func (h *Handler) allowed(r *http.Request, op access.Operation, name stream.Name) error {
	return h.granted(r, op, name, func() error { return nil })
}
