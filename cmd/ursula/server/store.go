package server

import (
	"context"
	"time"

	"ursula/control/placement/place"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/observed"
)

func (s *Server) observing() observed.Options {
	return observed.Options{
		Tracer: s.telemetry.Tracer(),
		Called: func(op observed.Operation, took time.Duration, done bool) { s.telemetry.Asked(op.String(), took, done) },
	}
}

// ownedObjects are the node's. Requests are counted where they reach the store: here, or
// behind the cache of a store in S3.
type ownedObjects struct {
	*observed.Store
	of node.Objects
}

// Close implements node.Objects.
func (o ownedObjects) Close() { o.of.Close() }

// observe counts what is asked of objects unless their store does so.
func (s *Server) observe(objects node.Objects) node.Objects {
	if s.store != nil {
		return objects
	}
	s.store = observed.New(objects, s.observing())
	return ownedObjects{s.store, objects}
}

// recordedObjects are those of a store that also has a manifest.
type recordedObjects struct {
	node.Objects
	records objstore.Conditional
	copies  objstore.Copies
}

var _ objstore.Conditional = recordedObjects{}

// Create implements objstore.Conditional.
func (o recordedObjects) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	return o.records.Create(ctx, key, parts...)
}

// Replace implements objstore.Conditional.
func (o recordedObjects) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	return o.records.Replace(ctx, key, old, parts...)
}

// Read implements objstore.Conditional.
func (o recordedObjects) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	return o.records.Read(ctx, key, limit)
}

// ReadAged implements objstore.Conditional.
func (o recordedObjects) ReadAged(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, time.Duration, error) {
	return o.records.ReadAged(ctx, key, limit)
}

// Forget implements objstore.Copies.
func (o recordedObjects) Forget(key string) { o.copies.Forget(key) }

// Ahead implements objstore.Copies.
func (o recordedObjects) Ahead(ctx context.Context, key string, offset, length int64) {
	o.copies.Ahead(ctx, key, offset, length)
}

// bill is what the store's requests cost, if they cost anything.
func (s *Server) bill() place.Bill {
	if !s.config.Cold.Store.Shared() {
		return place.Bill{}
	}
	return tellBill(s.store.Stats())
}

func tellBill(c observed.Stats) place.Bill {
	return place.Bill{
		Gets: c[observed.Get].Count, Stats: c[observed.Stat].Count, Puts: c[observed.Put].Count,
		Deletes: c[observed.Delete].Count, Lists: c[observed.List].Count, Dollars: c.Dollars(),
	}
}
