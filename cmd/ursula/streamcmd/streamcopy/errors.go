package streamcopy

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"ursula/core/client"
)

// errChanged asks for another attempt, which begins by inspecting both streams.
var errChanged = errors.New("the source or the destination keeps changing while it is copied")

// errOvertaken says that the destination has to be compared again.
var errOvertaken = errors.New("somebody else appends to the destination")

var (
	errStays      = errors.New("the source was deleted, and the copy stays")
	errIncomplete = errors.New("the data was copied")
	errNoBucket   = failuref("the destination's bucket does not exist: create it with `ursula ctl bucket create NAME`, or copy to /v1/stream/")
)

// retainLater is the advice for a destination that has trimmed too much.
const retainLater = "set keep_bytes and keep_days of the destination's bucket, and trim the copy, only after the cut-over"

// unconfirmed names a change that the destination has accepted, but does not show. It is an
// errChanged, so the change is repeated.
type unconfirmed string

func (u unconfirmed) Error() string {
	return "verify: the destination has accepted " + string(u) + ", but does not show that"
}

func (unconfirmed) Unwrap() error { return errChanged }

// conflict is a difference between the streams that no append resolves. It is not examined again
// until one of them changes.
type conflict struct {
	kind   conflictKind
	reason string
}

func (c *conflict) Error() string { return c.reason }

// conflictKind says who has caused a conflict, as far as that is known.
type conflictKind int

const (
	unexplained conflictKind = iota
	outdated                 // caused by the source, so a new copy would resolve it
	unsupported              // a server's limit, so a new copy would fail as well
	// differs means that the data differs. If all of the destination's data came from the source,
	// the source was replaced.
	differs
	// ahead means that the destination is further than the source was. Another run may have seen a
	// newer source.
	ahead
	longer // the destination has more data, so it differs and is ahead
)

func (k conflictKind) errorf(format string, args ...any) *conflict {
	return &conflict{k, fmt.Sprintf(format, args...)}
}

const differsAt = "after %d bytes, the destination has other data than the source"

// failure is an error that an immediate retry does not fix.
type failure struct{ error }

func (f failure) Unwrap() error { return f.error }

func failuref(format string, args ...any) error { return failure{fmt.Errorf(format, args...)} }

// is reports whether an error wraps one of type E.
func is[E error](err error) bool { return errors.As(err, new(E)) }

// refusalOf returns the server's refusal in an error, or the zero value.
func refusalOf(err error) client.Error {
	if refused, ok := errors.AsType[*client.Error](err); ok {
		return *refused
	}
	return client.Error{}
}

func hasStatus(err error, statuses ...int) bool {
	return slices.Contains(statuses, refusalOf(err).Status)
}

func hasCode(err error, code string) bool { return refusalOf(err).Code == code }

// isMissing reports whether a server denies that a stream or an offset exists.
func isMissing(err error) bool {
	return errors.Is(err, client.ErrNotFound) || errors.Is(err, client.ErrGone)
}

// isInvalidated reports whether an offset that was valid no longer is.
func isInvalidated(err error) bool {
	return errors.Is(err, client.ErrGone) || errors.Is(err, client.ErrRewound) || errors.Is(err, errOvertaken) ||
		refusalOf(err).Op == "read" && hasStatus(err, http.StatusBadRequest)
}

// isTemporary reports whether an error may clear by itself. Unlike one request, a job outlasts a
// full bucket: it reports the failure, and the next pass tries again.
func isTemporary(err error) bool {
	if status := refusalOf(err).Status; status != 0 {
		return status == http.StatusRequestTimeout || status == http.StatusTooManyRequests || status >= 500 && status != http.StatusNotImplemented
	}
	broken := errors.Is(err, client.ErrProtocol) && !errors.Is(err, client.ErrUnconfirmed)
	return err != nil && !is[*conflict](err) && !is[failure](err) && !broken && !errors.Is(err, client.ErrTooLarge)
}
