package stores

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// ErrColdMissing refuses a start that would leave a store because --cold was forgotten.
var ErrColdMissing = errors.New("--cold is missing")

// checkChange refuses to leave the last store by omission, and logs every other change of store.
func checkChange(last objstore.Location, o *Options) error {
	switch next := o.Store; {
	case last.URL != "" && next.URL == "" && !o.Local:
		return fmt.Errorf("%w: this data directory keeps its cold objects in %s: start with --cold %s, or with --cold %s "+
			"to copy them into the data directory and stop using that store", ErrColdMissing, last, last, objstore.Local)
	case last.Shared() && !next.Shared():
		o.Log.Warn("--cold has changed: new data is not written to S3, and cannot be restored from there", "from", last.Name(), "to", next.Name())
	case last.URL != "" && last.URL != next.URL:
		o.Log.Warn("--cold has changed: restores, edges and Lambda functions must use the new store", "from", last.Name(), "to", next.Name())
	case last.Shared() && last.Endpoint != next.Endpoint:
		o.Log.Warn("--s3-endpoint has changed", "from", endpointOf(last), "to", endpointOf(next))
	}
	return nil
}

func endpointOf(l objstore.Location) string { return cmp.Or(l.Endpoint, "the default endpoint") }

// requireIdentity keeps the node from claiming an empty store in the place of one that has its
// objects. That would scatter the objects over two stores of the same name.
func requireIdentity(records objstore.Conditional, h *History, l objstore.Location) objstore.Conditional {
	used := h.Present()
	if used.URL != l.URL {
		former := h.Former()
		i := slices.IndexFunc(former, func(f objstore.Location) bool { return f.URL == l.URL && f.Endpoint != l.Endpoint })
		if i < 0 {
			return records
		}
		used = former[i]
	}
	advice := "check that its disk is mounted"
	if l.Shared() {
		advice = fmt.Sprintf("check --s3-endpoint and AWS_ENDPOINT_URL (the node used %s, and now %s)", endpointOf(used), endpointOf(l))
	}
	return usedStore{records, fmt.Errorf("%w: this node has used %s, but %s is not there: %s; if the store is lost for good, "+
		"start with another --cold", manifest.ErrForeign, l, manifest.IdentityKey, advice)}
}

// usedStore is a store whose identity must exist already.
type usedStore struct {
	objstore.Conditional
	refusal error
}

// Create implements objstore.Conditional. It never creates the identity.
func (u usedStore) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	if key != manifest.IdentityKey {
		return u.Conditional.Create(ctx, key, parts...)
	}
	switch _, err := u.Stat(ctx, key); {
	case errors.Is(err, objstore.ErrNotFound):
		return "", u.refusal
	case err != nil:
		return "", err
	}
	return "", fmt.Errorf("create %s: %w", key, objstore.ErrConflict)
}
