package streamcopy

import (
	"errors"
	"fmt"
	"net/http"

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

// unconfirmed names a change that the destination has accepted, but does not show. It is an errChanged, so the change is repeated.
type unconfirmed string

func (u unconfirmed) Error() string {
	return "verify: the destination has accepted " + string(u) + ", but does not show that"
}

func (unconfirmed) Unwrap() error { return errChanged }

// conflict is a difference between the streams that no append resolves. It is not examined again until one of them changes.
type conflict struct {
	reason string
	// outdated says that a new copy would resolve the conflict, which the source has caused.
	outdated bool
	// unsupported says that a server's limit is the cause, so a new copy would fail as well.
	unsupported bool
	// content says that the data differs. If all of the destination's came from the source, the source was replaced.
	content bool
	// ahead says that the destination is further than the source was. Another run may have seen a newer source.
	ahead bool
}

func (c *conflict) Error() string { return c.reason }

func conflictf(format string, args ...any) *conflict {
	return &conflict{reason: fmt.Sprintf(format, args...)}
}

func outdatedf(format string, args ...any) *conflict {
	return &conflict{reason: fmt.Sprintf(format, args...), outdated: true}
}

func unsupportedf(format string, args ...any) *conflict {
	return &conflict{reason: fmt.Sprintf(format, args...), unsupported: true}
}

func differsAt(position int64) *conflict {
	return &conflict{reason: fmt.Sprintf("after %d bytes, the destination has other data than the source", position), content: true}
}

// failure is an error that an immediate retry does not fix.
type failure struct{ error }

func (f failure) Unwrap() error { return f.error }

func failuref(format string, args ...any) error { return failure{fmt.Errorf(format, args...)} }

func hasStatus(err error, status int) bool {
	refused, ok := errors.AsType[*client.Error](err)
	return ok && refused.Status == status
}

func hasCode(err error, code string) bool {
	refused, ok := errors.AsType[*client.Error](err)
	return ok && refused.Code == code
}

// isMissing reports whether a server denies that a stream or an offset exists.
func isMissing(err error) bool {
	return errors.Is(err, client.ErrNotFound) || errors.Is(err, client.ErrGone)
}

// isInvalidated reports whether an offset that was valid no longer is.
func isInvalidated(err error) bool {
	refused, ok := errors.AsType[*client.Error](err)
	return errors.Is(err, client.ErrGone) || errors.Is(err, client.ErrRewound) || errors.Is(err, errOvertaken) ||
		ok && refused.Op == "read" && refused.Status == http.StatusBadRequest
}

// isTemporary reports whether an error may pass without anybody's action.
func isTemporary(err error) bool {
	if refused, ok := errors.AsType[*client.Error](err); ok {
		return refused.Status == http.StatusRequestTimeout || refused.Status == http.StatusTooManyRequests ||
			refused.Status >= 500 && refused.Status != http.StatusNotImplemented
	}
	_, conflicts := errors.AsType[*conflict](err)
	_, failed := errors.AsType[failure](err)
	broken := errors.Is(err, client.ErrProtocol) && !errors.Is(err, client.ErrUnconfirmed)
	return err != nil && !conflicts && !failed && !broken && !errors.Is(err, client.ErrTooLarge)
}
