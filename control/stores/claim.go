package stores

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// Claimed implements fence.Options.Claimed. Once the store is known to be ours it may get objects,
// so it enters the History. A store in S3 that is new or has other settings is tested first.
//
// A full disk fails only this attempt, because a joining node's replicas can take all space before
// the store is verified. Any other failure to save the History stops the server.
func (m *Manager) Claimed(ctx context.Context, own bool) error {
	if own {
		if err := m.refuseUnmarkedCopy(ctx); err != nil {
			return err
		}
		if l := m.options.Store; l.Shared() && m.History.Current() != l {
			if err := objstore.CheckConditions(ctx, m.documents); err != nil {
				return fmt.Errorf("%s: %w", l, err)
			}
		}
		if err := m.use(); errors.Is(err, syscall.ENOSPC) {
			m.warnOfFullDisk.Do(func() { m.options.Log.Warn("the object store is not used until the disk has space", "err", err) })
			return err
		} else if err != nil {
			m.options.Fail(err)
			return nil
		}
	}
	m.claim.resolve(own)
	return nil
}

// Writable reports whether the current store is known to be this node's.
func (m *Manager) Writable() bool { return m.claim == nil || m.claim.own.Load() }

// AwaitNewStore waits for the first attempt to verify a store that the node did not use last time.
// The store may be another cluster's, which stops the server. Before waiting, it calls step with a
// description.
func (m *Manager) AwaitNewStore(ctx context.Context, step func(string)) {
	if m.claim == nil || m.History.Current() == m.options.Store {
		return
	}
	step("asking whose " + m.options.Store.String() + " is")
	select {
	case <-ctx.Done():
	case <-m.claim.resolved:
	}
}

// requireIdentity keeps the node from claiming an empty store in the place of one that has its or
// another member's objects. That would scatter the objects over two stores of the same name.
func (m *Manager) requireIdentity(documents objstore.Conditional) objstore.Conditional {
	l, used := m.options.Store, m.History.Current()
	if used.URL != l.URL {
		former := m.History.Former()
		i := slices.IndexFunc(former, func(f objstore.Location) bool { return f.URL == l.URL && f.Endpoint != l.Endpoint })
		switch {
		case i < 0 && m.Peers == nil:
			return documents
		case i < 0:
			return usedStore{documents, m.Peers.checkUnclaimed}
		}
		used = former[i]
	}
	advice := "check that its disk is mounted"
	if l.Shared() {
		advice = fmt.Sprintf("check --s3-endpoint and AWS_ENDPOINT_URL (the node used %s, and now %s)", endpointOf(used), endpointOf(l))
	}
	return usedStore{documents, func(context.Context) error {
		return fmt.Errorf("%w: this node has used %s, but %s is not there: %s; if the store was emptied or is lost for good, "+
			"run ursula ctl cold repair before you restart more nodes; if too few still run, start all nodes with another --cold, "+
			"and then run the repair, which reads this store's old versions (docs/operate/lost-objects.md)", manifest.ErrForeign, l, manifest.IdentityKey, advice)
	}}
}

// usedStore is a store whose identity may have to exist already.
type usedStore struct {
	objstore.Conditional
	// refusal returns the error if the identity is missing; nil if it may be created.
	refusal func(context.Context) error
}

// Create implements objstore.Conditional. It creates the identity only if there is no refusal.
func (u usedStore) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	var refusal error
	if key == manifest.IdentityKey {
		// Call this before Stat, because another member may claim the store at any time.
		refusal = u.refusal(ctx)
	}
	if refusal == nil {
		return u.Conditional.Create(ctx, key, parts...)
	}
	switch _, err := u.Stat(ctx, key); {
	case errors.Is(err, objstore.ErrNotFound):
		return "", refusal
	case err != nil:
		return "", err
	}
	return "", fmt.Errorf("create %s: %w", key, objstore.ErrConflict)
}
