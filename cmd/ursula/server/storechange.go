package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/control/placement/place"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// identityObject is the key of the record that says whose store it is.
const identityObject = "identity.json"

// errColdMissing refuses a start that would leave a store because --cold was forgotten.
var errColdMissing = errors.New("--cold is missing")

// storeChange compares the configured object store with those that the data directory has used.
type storeChange struct {
	history *coldstore.History
	cold    config.Cold
}

// check refuses to leave a store by omission, and logs every other change of store.
func (c storeChange) check(log *slog.Logger) error {
	last, next := c.history.Present(), c.cold.Store
	switch {
	case last.URL != "" && next.URL == "" && !c.cold.Local:
		return fmt.Errorf("%w: this data directory keeps its cold objects in %s: start with --cold %s, or with --cold %s "+
			"to copy them into the data directory and stop using that store", errColdMissing, last, last, coldstore.Local)
	case last.Shared() && !next.Shared():
		log.Warn("--cold has changed: new data is not written to S3, and cannot be restored from there", "from", last.Name(), "to", next.Name())
	case last.URL != "" && last.URL != next.URL:
		log.Warn("--cold has changed: restores, edges and Lambda functions must use the new store", "from", last.Name(), "to", next.Name())
	case last.Shared() && last.Endpoint != next.Endpoint:
		log.Warn("--s3-endpoint has changed", "from", endpointOf(last), "to", endpointOf(next))
	}
	return nil
}

func endpointOf(d coldstore.Description) string { return cmp.Or(d.Endpoint, "the default endpoint") }

// guard keeps the node from claiming an empty store in the place of one that has its objects.
// That would scatter the objects over two stores of the same name.
func (c storeChange) guard(records objstore.Conditional) objstore.Conditional {
	d, used := c.cold.Store, c.history.Present()
	if used.URL != d.URL {
		former := c.history.Former()
		i := slices.IndexFunc(former, func(f coldstore.Description) bool { return f.URL == d.URL && f.Endpoint != d.Endpoint })
		if i < 0 {
			return records
		}
		used = former[i]
	}
	advice := "check that its disk is mounted"
	if d.Shared() {
		advice = fmt.Sprintf("check --s3-endpoint and AWS_ENDPOINT_URL (the node used %s, and now %s)", endpointOf(used), endpointOf(d))
	}
	return usedStore{records, fmt.Errorf("%w: this node has used %s, but %s is not there: %s; if the store is lost for good, "+
		"start with another --cold", manifest.ErrForeign, d, identityObject, advice)}
}

// usedStore is a store whose identity must exist already.
type usedStore struct {
	objstore.Conditional
	refusal error
}

// Create implements objstore.Conditional. It never creates the identity.
func (u usedStore) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	if key != identityObject {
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

const (
	// compareStoresEvery is the time between two comparisons with the stores of other members.
	compareStoresEvery = 5 * time.Second
	// warnOfStoresEvery is the time between two warnings that they differ.
	warnOfStoresEvery = 10 * time.Minute
)

// warnOfOtherStores warns while another member uses a shared store that this one does not use.
// A new member has no record by which a forgotten --cold could be refused.
func warnOfOtherStores(ctx context.Context, own coldstore.Description, members func() []place.MemberStatus, log *slog.Logger) {
	for pause := compareStoresEvery; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		pause = compareStoresEvery
		for _, m := range members() {
			if m.Reachable && m.Cold.Store != "" && m.Cold.Store != own.URL {
				log.Warn("members use different stores: the groups that this node leads are not written to the other one; "+
					"give all members the same --cold", "store", own.Name(), "member", m.ID, "member_store", m.Cold.Store)
				pause = warnOfStoresEvery
				break
			}
		}
	}
}
