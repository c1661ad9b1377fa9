package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"ursula/core/awareness"
	"ursula/core/base/formats"
	"ursula/core/feed"
	"ursula/core/httpapi/access"
	"ursula/core/replication/forward"
	"ursula/core/replication/forward/forwardtest"
	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// own are the errors that a request meets on the node that it came to, before or beside
// the stream's storage. They never travel.
func own() []error {
	return []error{
		errNoRoute, errMethod, errLongName, errBucketName, namespace.ErrExists, namespace.ErrTooMany, namespace.ErrInUse, namespace.ErrSettings, errParameter, errHeader, errEmptyBody, errBodyTooLong, errBodyBroken,
		errBodySlow, errCoding, errGzip, errOrigin, errDraining, errConnections, feed.ErrTooManyWaiters,
		errAttributes, errFollowList, errTransaction, errTrimmed, errBeyondRecord, errFrames, configured.ErrUnframed, errTooManyFrames, store.ErrSnapshotNotFound, errNeededSnapshot, errSnapshotDigest,
		errEmptyMessage, awareness.ErrName, awareness.ErrUnknown, awareness.ErrLimit,
		access.ErrDenied, access.ErrUnauthenticated, access.ErrThrottled, access.ErrUnverifiable, stream.ErrForkSize,
		store.ErrTooLarge, errOffsetMismatch, errNeedsYjs,
	}
}

// Every error that storage gives is answered alike, whichever node gave it.
func TestErrorsKeepTheirStatusBetweenNodes(t *testing.T) {
	for _, a := range errorTable {
		if slices.Contains(own(), a.Err) {
			continue
		}
		for _, err := range []error{a.Err, fmt.Errorf("because: %w", a.Err)} {
			here, there := httptest.NewRecorder(), httptest.NewRecorder()
			writeProblem(here, err)
			writeProblem(there, forwarded(t, err))
			if there.Code != a.Status || here.Code != a.Status {
				t.Errorf("%v: %d from here and %d from another node, want %d", err, here.Code, there.Code, a.Status)
			}
			if got, want := there.Header().Get("Retry-After"), here.Header().Get("Retry-After"); got != want || (want != "") != isTemporary(a.Status) {
				t.Errorf("%v: Retry-After is %q from here and %q from another node", err, want, got)
			}
		}
	}
}

// forwarded returns what becomes of an error that the leader's node answers with.
func forwarded(t *testing.T, refusal error) error {
	t.Helper()
	calls := forwardtest.New(link{})
	calls.Serve("leader", forward.NewServer(leader{err: refusal}))
	e := forward.New(0, "follower", elsewhere{}, calls.From("follower"), nil, nil)
	r, err := e.Drive(t.Context(), "v1/fork", &stream.Fork{})
	if err != nil {
		return err
	}
	return r.Err
}

// link loses nothing.
type link struct{}

func (link) Carry(context.Context, string, string) error { return nil }

// leader refuses.
type leader struct {
	forward.Node
	err error
}

func (l leader) DriveHere(context.Context, stream.Name, *stream.Fork) (stream.Result, error) {
	return stream.Result{}, l.err
}

// elsewhere is a group whose replica knows its leader.
type elsewhere struct{ forward.Local }

func (elsewhere) Leads() bool                           { return false }
func (elsewhere) Leader() (string, <-chan struct{})     { return "leader", nil }
func (elsewhere) LeaderReplaced(string) <-chan struct{} { return nil }

func TestFailuresShowClientsOnlyWhatWasWrittenForThem(t *testing.T) {
	cause := errors.New("GET http://10.0.0.1/secret/a.x")
	for _, row := range []struct {
		err  error
		want string
	}{
		{store.ErrUnavailable, "temporarily unavailable"},
		{store.Unavailable("no room"), "temporarily unavailable: no room"},
		{context.DeadlineExceeded, "temporarily unavailable"},
		{formats.ErrNewer, ""},
	} {
		for _, err := range []error{fmt.Errorf("%w: %w", row.err, cause), fmt.Errorf("%v: %w", cause, row.err)} {
			for _, err := range []error{err, forwarded(t, err)} {
				if got := problemOf(err).Detail; !strings.Contains(got, row.want) || strings.Contains(got, "secret") {
					t.Errorf("%v: clients are told %q", err, got)
				}
			}
		}
	}
}
