package claims

import (
	"errors"
	"fmt"
	"time"

	"github.com/go-jose/go-jose/v4/json"
)

// millisecondsFrom is the smallest time that is taken for milliseconds by mistake. As milliseconds
// it is in 2001, and as seconds in the year 33658, so "the end of 9999" is still valid.
const millisecondsFrom = 1e12

var errNoExpiry = errors.New("lacks the claim exp")

// time returns a claim that is a NumericDate, to the second. A missing or null claim is not found.
func (s Set) time(name string) (t time.Time, found bool, err error) {
	if s[name] == nil {
		return t, false, nil
	}
	number, _ := s[name].(json.Number)
	seconds, err := number.Float64()
	switch {
	case err != nil || seconds < 0:
		return t, true, fmt.Errorf("has a claim %s that is not a number of seconds since 1970", name)
	case seconds >= millisecondsFrom:
		return t, true, fmt.Errorf("has %s %.32s, which looks like milliseconds: it must be in seconds since 1970", name, number)
	}
	return time.Unix(int64(seconds), 0), true, nil
}

// Until returns when a token expires: at its claim exp plus the leeway for clocks that differ. It
// fails unless that is after now, and the claims that starts names, such as nbf, are absent or have
// passed. The error is a predicate for "the token".
func (s Set) Until(now time.Time, leeway time.Duration, starts ...string) (time.Time, error) {
	expiry, found, err := s.time("exp")
	switch {
	case err != nil:
		return time.Time{}, err
	case !found:
		return time.Time{}, errNoExpiry
	case !now.Before(expiry.Add(leeway)):
		return time.Time{}, fmt.Errorf("has expired: %s", Times("exp", expiry, now))
	}
	for _, name := range starts {
		start, found, err := s.time(name)
		if err != nil {
			return time.Time{}, err
		}
		if found && now.Add(leeway).Before(start) {
			return time.Time{}, fmt.Errorf("is not valid yet: %s", Times(name, start, now))
		}
	}
	return expiry.Add(leeway), nil
}

// Times puts a credential's time beside the server's, for a refusal.
func Times(name string, t, now time.Time) string {
	return fmt.Sprintf("%s is %s, and the server's time is %s", name, t.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
}
