package access

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

// Refusals of a Policy.
var (
	// ErrDenied is status 403: the client may see the stream, but may not do this.
	ErrDenied = errors.New("not allowed")

	// ErrHidden is status 404. The response is that of a stream that does not exist.
	ErrHidden = errors.New("hidden")

	// ErrUnauthenticated is status 401. Policies return an *Unauthenticated.
	ErrUnauthenticated = errors.New("not authenticated")

	// ErrThrottled is status 429. Policies return a *Throttled.
	ErrThrottled = errors.New("too many requests of this client")
)

// Unauthenticated is the refusal of a request without a valid credential.
type Unauthenticated struct {
	Challenge string // value of WWW-Authenticate, such as `Bearer realm="ursula"`
	Reason    string // for the client, such as "the token has expired"; without the token
}

// Error implements error.
func (u *Unauthenticated) Error() string { return fmt.Sprintf("%v: %s", ErrUnauthenticated, u.Reason) }

// Unwrap returns ErrUnauthenticated.
func (*Unauthenticated) Unwrap() error { return ErrUnauthenticated }

// Throttled is the refusal of a request beyond a limit of its client.
type Throttled struct {
	After time.Duration // when a request can succeed again
}

// Error implements error.
func (*Throttled) Error() string { return ErrThrottled.Error() }

// Unwrap returns ErrThrottled.
func (*Throttled) Unwrap() error { return ErrThrottled }

// Explain sets the response headers that tell a client what to do about err:
// WWW-Authenticate or Retry-After. Other errors than those of this package set none.
func Explain(header http.Header, err error) {
	if u, ok := errors.AsType[*Unauthenticated](err); ok {
		header.Set("WWW-Authenticate", u.Challenge)
	}
	if errors.Is(err, ErrUnverifiable) {
		header.Set("Retry-After", retryUnverifiable)
	}
	if t, ok := errors.AsType[*Throttled](err); ok {
		seconds := int64((t.After + time.Second - 1) / time.Second)
		header.Set("Retry-After", strconv.FormatInt(max(seconds, 1), 10))
	}
}
