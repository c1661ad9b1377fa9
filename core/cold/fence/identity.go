package fence

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// IdentityKey is the metadata entry of group 0 that holds the identity of the cluster's object
// store.
const IdentityKey = "cold/identity"

// Record is a single value that is replicated through Raft.
type Record interface {
	// Update reads the value linearizably and replaces it with the result of the callback. A nil
	// result leaves it unchanged.
	Update(ctx context.Context, change func(value []byte) ([]byte, error)) error
}

// IdentityLoader reads or creates the cluster's manifest.StoreIdentity, which is stored in the
// state of group 0. The cluster also writes that value to its object store, to mark the store as
// its own.
//
// Even a cluster that writes no checkpoints has an identity, because edge servers need it after a
// recovery. A cluster that is recovered from an old cluster's data gets a new identity, whose
// Parent field is the old identity's Store field. An edge that can no longer reach the old cluster
// thus recognizes the new one as its successor, and can switch to it.
type IdentityLoader struct {
	Record Record // the metadata entry under IdentityKey
	Groups int    // the number of groups that the cluster began with

	known atomic.Pointer[manifest.StoreIdentity]
}

// Ensure returns the identity. The first node to ask creates it.
func (i *IdentityLoader) Ensure(ctx context.Context) (id manifest.StoreIdentity, err error) {
	first := manifest.StoreIdentity{Store: rand.Text(), Epoch: 1, Groups: i.Groups, Slots: int(slot.Count(uint32(i.Groups))), Compress: true}
	err = i.Record.Update(ctx, func(value []byte) ([]byte, error) {
		if value != nil {
			return nil, json.Unmarshal(value, &id)
		}
		id = first
		return IdentityEntry(first).Value, nil
	})
	if err == nil {
		i.known.Store(&id)
	}
	return id, err
}

// Learn retries Ensure until it succeeds or ctx is done.
func (i *IdentityLoader) Learn(ctx context.Context) {
	for {
		if _, err := i.Ensure(ctx); err == nil {
			return
		}
		if backoff.Sleep(ctx, time.Second) != nil {
			return
		}
	}
}

// Read returns the identity, or zero if the cluster has none yet.
func (i *IdentityLoader) Read(ctx context.Context) (id manifest.StoreIdentity, err error) {
	err = i.Record.Update(ctx, func(value []byte) ([]byte, error) {
		if value == nil {
			return nil, nil
		}
		return nil, json.Unmarshal(value, &id)
	})
	return id, err
}

// Known returns the result of Ensure, or zero before that has succeeded. It does not block.
func (i *IdentityLoader) Known() manifest.StoreIdentity {
	if id := i.known.Load(); id != nil {
		return *id
	}
	return manifest.StoreIdentity{}
}

// IdentityEntry returns the metadata entry that gives a cluster an identity.
func IdentityEntry(id manifest.StoreIdentity) stream.MetadataSet {
	value, err := json.Marshal(id)
	if err != nil {
		// Unreachable: an identity has only strings and numbers.
		panic("fence: identity cannot be encoded: " + err.Error())
	}
	return stream.MetadataSet{Key: IdentityKey, Value: value}
}

// IdentityOf returns the identity in the state of group 0. ok is false if there is none.
func IdentityOf(group0 *stream.Machine) (id manifest.StoreIdentity, ok bool) {
	value, _ := group0.Metadata(IdentityKey)
	return id, json.Unmarshal(value, &id) == nil
}
