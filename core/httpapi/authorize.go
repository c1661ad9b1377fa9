package httpapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"ursula/core/base/fair"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/conns"
	"ursula/core/stream"
)

// Ask asks the policy whether the client that sent r may perform op on the named resource. If the
// policy hides the resource from the client, Ask returns stream.ErrNotFound, as if the stream did
// not exist. The returned grant always has Client set. The caller must call its End method.
func Ask(policy access.Policy, r *http.Request, op access.Operation, name string) (access.Grant, error) {
	grant, err := ask(policy, r, op, name)
	if err != nil {
		conns.From(r.Context()).MarkRefused()
		return grant, err
	}
	if !charge(r, &grant) {
		grant.End()
		return access.Grant{}, errConnections
	}
	return grant, nil
}

// charge fills in an empty Grant.Client, and counts the request's connection as that client's. It
// returns false if the client may not have another connection.
func charge(r *http.Request, grant *access.Grant) bool {
	if grant.Client == "" {
		grant.Client = fair.Anonymous(r.RemoteAddr)
	}
	return conns.From(r.Context()).Charge(grant.Client)
}

// ask is the part of Ask that consults the access policy. It is enough for further checks in a
// request that has already passed Ask. Unlike Ask, it does not record which client uses the
// connection, and it does not fill in an empty Grant.Client. If refuseAfterAsk has marked r as
// invalid, ask returns that error in place of a grant or "not found".
func ask(policy access.Policy, r *http.Request, op access.Operation, name string) (access.Grant, error) {
	grant, err := policy.Allow(r, op, name)
	hidden := errors.Is(err, access.ErrHidden)
	invalid, _ := r.Context().Value(refusalKey{}).(error)
	switch {
	case hidden:
		return access.Grant{}, hiddenError{cmp.Or(invalid, asNotFound(err))}
	case err == nil && invalid != nil:
		grant.End()
		return access.Grant{}, invalid
	}
	return grant, err
}

// asNotFound converts access.ErrHidden to stream.ErrNotFound. It preserves the explanation of why a
// signed URL does not cover the request.
func asNotFound(hidden error) error {
	if uncovered, ok := errors.AsType[*access.Uncovered](hidden); ok {
		return &access.Uncovered{Err: stream.ErrNotFound, Reason: uncovered.Reason}
	}
	return stream.ErrNotFound
}

// hiddenError wraps the error for a client that must not learn whether the stream exists.
type hiddenError struct{ error }

// Unwrap returns the marked error.
func (e hiddenError) Unwrap() error { return e.error }

type refusalKey struct{}

// refuseAfterAsk returns a copy of r that is marked as invalid. When a handler later authorizes the
// copy with Ask, it gets err instead of a grant. Every handler calls Ask before it acts, so the
// invalid request changes nothing.
//
// The error is delayed until Ask for two reasons. An error of the access policy must take
// precedence over err, and even an invalid request must count against the client's rate limits.
func refuseAfterAsk(r *http.Request, err error) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), refusalKey{}, err))
}

type authorizer struct{ policy access.Policy }

func (a authorizer) ask(r *http.Request, op access.Operation, name string) (access.Grant, error) {
	return Ask(a.policy, r, op, name)
}

// try is ask for an event loop. It returns false, and has no effect, if ask would block or fail.
func (a authorizer) try(r *http.Request, op access.Operation, name string, pipelined bool) (access.Grant, bool) {
	if conns.From(r.Context()).IsSpare() {
		return access.Grant{}, false
	}
	grant, ok := access.TryAllow(a.policy, r, op, name, pipelined)
	if ok && !charge(r, &grant) {
		grant.Cancel()
		return access.Grant{}, false
	}
	return grant, ok
}

// granted asks the access policy whether the client may perform op on the stream t.name. If so,
// granted stores the client's name in t.client, runs the serve callback, and then calls Grant.End.
func (a authorizer) granted(r *http.Request, op access.Operation, t *target, serve func() error) error {
	grant, err := a.ask(r, op, string(t.name))
	if err != nil {
		return err
	}
	defer grant.End()
	t.client = grant.Client
	return serve()
}

// allowed returns nil if the client may perform op on an additional stream that the request names.
func (a authorizer) allowed(r *http.Request, op access.Operation, name stream.Name) error {
	grant, err := ask(a.policy, r, op, string(name))
	if err == nil {
		grant.End()
	}
	return err
}

// mayRead reports whether the client may read a stream that the response could mention. It fails if
// the policy cannot decide, for example because the client's access token cannot be verified now.
func (a authorizer) mayRead(r *http.Request, name stream.Name) (bool, error) {
	err := a.allowed(access.Probe(r), access.Read, name)
	if errors.Is(err, access.ErrDenied) || errors.Is(err, stream.ErrNotFound) || errors.Is(err, access.ErrUnauthenticated) {
		return false, nil
	}
	return err == nil, err
}

var errRevoked = errors.New("the permission to read was revoked")

// revocable is a ResponseWriter whose response is cut short if the client's permission is revoked.
// After a revocation, the access policy calls revocable.revoke repeatedly. The first call gives the
// handler a chance to finish the response cleanly. The second call makes all writes fail, including
// a write that is blocked on the client.
type revocable struct {
	http.ResponseWriter
	endWait func() // ends the wait of a live read; nil for other responses
	warned  bool   // revoke was called before; only revoke uses it
	aborted atomic.Bool
}

// untilRevoked wraps w in a ResponseWriter whose writes fail after the grant is revoked. The caller
// must call stop before its handler returns.
//
// A live read also passes endWait, and other reads pass nil. endWait is called on a revocation, and
// must make the read stop waiting for new data. It must not block.
func untilRevoked(w http.ResponseWriter, grant access.Grant, endWait func()) (_ http.ResponseWriter, stop func()) {
	if grant.Watch == nil {
		return w, func() {}
	}
	r := &revocable{ResponseWriter: w, endWait: endWait}
	return r, grant.Watch(endWait != nil, r.revoke)
}

func (r *revocable) revoke() {
	switch {
	case r.warned:
		r.aborted.Store(true)
		_ = http.NewResponseController(r.ResponseWriter).SetWriteDeadline(time.Unix(1, 0))
	case r.endWait != nil:
		r.endWait()
	}
	r.warned = true
}

// Write implements http.ResponseWriter.
func (r *revocable) Write(p []byte) (int, error) {
	if r.aborted.Load() {
		return 0, errRevoked
	}
	return r.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (r *revocable) Unwrap() http.ResponseWriter { return r.ResponseWriter }

// grantedRead authorizes a read of the stream t.name, sets t.client, and runs the serve callback.
// It is for responses that may take long to send. The callback gets a ResponseWriter whose writes
// fail once the client's permission is revoked.
func (a authorizer) grantedRead(w http.ResponseWriter, r *http.Request, t *target, serve func(http.ResponseWriter) error) error {
	grant, err := a.ask(r, access.Read, string(t.name))
	if err != nil {
		return err
	}
	defer grant.End()
	t.client = grant.Client
	w, stop := untilRevoked(w, grant, nil)
	defer stop()
	return serve(w)
}
