package server

import (
	"errors"
	"net/http"
	"testing"

	"ursula/core/httpapi/access"
	"ursula/core/store"
)

// refuses is a policy that refuses everything.
type refuses struct{ err error }

func (r refuses) Allow(*http.Request, access.Operation, string) (access.Grant, error) {
	return access.Grant{}, r.err
}

func TestReadersOfAOncePublicBucketTryAgain(t *testing.T) {
	for _, c := range []struct {
		op     access.Operation
		name   string
		err    error
		public bool
	}{
		{access.Read, "docs/a", access.ErrUnauthenticated, true},
		{access.Append, "docs/a", access.ErrUnauthenticated, false},
		{access.Read, "other/a", access.ErrUnauthenticated, false},
		{access.Read, "docs/a", access.ErrThrottled, false},
	} {
		p := oncePublic{refuses{c.err}, func(bucket string) bool { return bucket == "docs" }}
		if _, err := p.Allow(nil, c.op, c.name); errors.Is(err, store.ErrUnavailable) != c.public {
			t.Errorf("%s %s: %v", c.op, c.name, err)
		}
	}
}
