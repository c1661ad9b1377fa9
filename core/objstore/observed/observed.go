// Package observed counts, times and traces what is asked of an object store, and knows
// what that costs.
//
// The package adds nothing else to the store: objects and errors pass unchanged. A Store
// belongs directly before the store that it observes, so that what a cache answers or a
// breaker refuses is not counted.
package observed

import (
	"context"
	"errors"
	"io"
	"iter"
	"sync/atomic"
	"time"

	"ursula/core/base/trace"
	"ursula/core/objstore"
)

// Options say who is told of calls beside Stats.
type Options struct {
	Tracer trace.Tracer // of calls whose request is traced; nil traces nothing
	// Called, if not nil, is told of each call that has ended, with its duration and
	// whether the store carried it out. It must not block.
	Called func(op Operation, took time.Duration, done bool)
}

// Store observes another store.
type Store struct {
	of      objstore.Store
	options Options
	count   [operations]counters
}

var _ objstore.Store = (*Store)(nil)

// New returns a Store that observes b.
func New(b objstore.Store, o Options) *Store { return &Store{of: b, options: o} }

// Put implements objstore.Store.
func (b *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	c := b.begin(ctx, Put, key)
	err := b.of.Put(ctx, key, parts...)
	c.end(objstore.Size(parts), err)
	return err
}

// Get implements objstore.Store.
func (b *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	c := b.begin(ctx, Get, key)
	n, err := b.of.Get(ctx, key, dst, offset)
	c.end(n, err)
	return n, err
}

// Stat implements objstore.Store.
func (b *Store) Stat(ctx context.Context, key string) (objstore.Object, error) {
	c := b.begin(ctx, Stat, key)
	object, err := b.of.Stat(ctx, key)
	c.end(0, err)
	return object, err
}

// Delete implements objstore.Store.
func (b *Store) Delete(ctx context.Context, key string) error {
	c := b.begin(ctx, Delete, key)
	err := b.of.Delete(ctx, key)
	c.end(0, err)
	return err
}

// List implements objstore.Store. The call lasts until the caller has seen the last object.
func (b *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		c, failure := b.begin(ctx, List, prefix), error(nil)
		for object, err := range b.of.List(ctx, prefix) {
			failure = err
			if !yield(object, err) {
				break
			}
		}
		c.end(0, failure)
	}
}

// Conditional observes a store that several writers share. Create and Replace are counted
// as Put, Read as Get.
type Conditional struct {
	*Store
	of objstore.Conditional
}

var _ objstore.Conditional = (*Conditional)(nil)

// NewConditional returns a Conditional that observes b.
func NewConditional(b objstore.Conditional, o Options) *Conditional {
	return &Conditional{New(b, o), b}
}

// Create implements objstore.Conditional.
func (b *Conditional) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	c := b.begin(ctx, Put, key)
	v, err := b.of.Create(ctx, key, parts...)
	c.end(objstore.Size(parts), err)
	return v, err
}

// Replace implements objstore.Conditional.
func (b *Conditional) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	c := b.begin(ctx, Put, key)
	v, err := b.of.Replace(ctx, key, old, parts...)
	c.end(objstore.Size(parts), err)
	return v, err
}

// Read implements objstore.Conditional.
func (b *Conditional) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	content, v, _, err := b.ReadAged(ctx, key, limit)
	return content, v, err
}

// ReadAged implements objstore.Conditional.
func (b *Conditional) ReadAged(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, time.Duration, error) {
	c := b.begin(ctx, Get, key)
	content, v, age, err := b.of.ReadAged(ctx, key, limit)
	c.end(len(content), err)
	return content, v, age, err
}

// call is one that is under way.
type call struct {
	of    *Store
	op    Operation
	span  trace.Span // nil if the request is not traced
	begun time.Time
}

func (b *Store) begin(ctx context.Context, op Operation, key string) call {
	c := call{of: b, op: op, begun: time.Now()}
	if b.options.Tracer == nil {
		return c
	}
	if request := b.options.Tracer.Span(ctx); request != nil {
		c.span = request.Child("object/"+op.String(), trace.Client, c.begun)
		c.span.Note(trace.Attribute{Key: "ursula.object", Text: key})
	}
	return c
}

// end counts the call, with the bytes of the object that it moved.
func (c call) end(size int, err error) {
	if answers(err) {
		err = nil
	}
	c.of.count[c.op].add(size, err == nil)
	now := time.Now()
	if c.of.options.Called != nil {
		c.of.options.Called(c.op, now.Sub(c.begun), err == nil)
	}
	if c.span != nil {
		c.span.End(now, err)
	}
}

// answers says that an error is the store's answer, or that the caller gave up.
func answers(err error) bool {
	return err == io.EOF || errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrConflict) || errors.Is(err, context.Canceled)
}

// Operation is a kind of call.
type Operation int

// The operations.
const (
	Get Operation = iota
	Stat
	Put
	Delete
	List
	operations
)

// String returns the operation's name in metrics and traces.
func (o Operation) String() string {
	return [operations]string{"get", "stat", "put", "delete", "list"}[o]
}

// Stats are the calls since a Store was made, by operation.
type Stats [operations]Calls

// Calls are those of one operation.
type Calls struct {
	Count    int64
	Bytes    int64 // of objects, that calls without an error moved
	Failures int64 // calls that the store did not carry out
}

// The list prices of S3 in dollars for each request (docs/operate/costs.md). Deletions are free.
const (
	writePrice = 5.0 / 1e6 // PUT, POST, LIST
	readPrice  = 0.4 / 1e6 // GET, HEAD
)

// Dollars returns what the calls cost at S3's list prices, if each took one request. Storage
// and traffic are not in it.
func (s Stats) Dollars() float64 {
	return writePrice*float64(s[Put].Count+s[List].Count) + readPrice*float64(s[Get].Count+s[Stat].Count)
}

// Stats returns the counts so far. It may be called concurrently with everything.
func (b *Store) Stats() (s Stats) {
	for op := range s {
		c := &b.count[op]
		s[op] = Calls{Count: c.count.Load(), Bytes: c.bytes.Load(), Failures: c.failures.Load()}
	}
	return s
}

type counters struct{ count, bytes, failures atomic.Int64 }

func (c *counters) add(size int, done bool) {
	c.count.Add(1)
	if done {
		c.bytes.Add(int64(size))
	} else {
		c.failures.Add(1)
	}
}
