package main

import (
	"errors"
	"net/http"

	"ursula/core/httpapi/access"
	"ursula/core/store"
)

// publicElsewhere is a policy that leaves the reads that it refuses to another server. The settings of a bucket may permit them, and the
// function does not know those.
type publicElsewhere struct{ access.Policy }

// Allow implements access.Policy.
func (p publicElsewhere) Allow(r *http.Request, op access.Operation, name string) (access.Grant, error) {
	grant, err := p.Policy.Allow(r, op, name)
	if err != nil && op == access.Read && !errors.Is(err, access.ErrThrottled) {
		err = store.ErrElsewhere
	}
	return grant, err
}
