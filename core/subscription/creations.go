package subscription

import (
	"context"
	"errors"
	"sync"
	"time"

	"ursula/core/base/dirty"
	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// creations runs the creations that list a pattern. That may take longer than a client waits, so
// they outlast their requests, and a retry waits for the one under way. They commit only while a
// request waits, because only a request shows that a client still has the permission. Methods may
// be called concurrently.
type creations struct {
	ctx      context.Context // ends when the manager closes
	metadata Metadata
	tasks    sync.WaitGroup

	mu   sync.Mutex
	byID map[string]*creation
}

// creation is one that is under way, or whose refusal no client has got yet.
type creation struct {
	head   wake.Subscription
	term   uint64 // this node's term as leader of the subscription's group at the start
	cancel context.CancelFunc
	joined chan struct{} // has an element if a request may have begun to wait
	done   chan struct{}
	err    error // final once done is closed

	// The rest is guarded by creations.mu.
	waiting  int         // requests
	abandon  *time.Timer // runs while no request waits
	reported bool        // a request has been told that it has created the subscription
	deleted  bool        // a deletion has ended it
}

const (
	// retryWindow is how long a creation goes on, or its refusal is kept, while no request waits
	// for it.
	retryWindow = 2 * time.Minute
	// maxCreations limits the creations that can outlast their requests. Further ones end with
	// them.
	maxCreations = 256
)

// createFunc creates a subscription. It calls awaitRequest just before the commit, and gives up if
// that fails.
type createFunc func(ctx context.Context, awaitRequest func(context.Context) error) error

// run calls create for a subscription that does not exist, or waits for an earlier call with the
// same configuration. It returns stream.ErrMetadataConflict if another request has created the
// subscription.
func (c *creations) run(ctx context.Context, head wake.Subscription, create createFunc) error {
	x := c.join(head, create)
	if x == nil {
		return create(ctx, context.Context.Err)
	}
	select {
	case <-x.done:
	case <-ctx.Done():
		c.leave(x)
		return wrap("create", ctx.Err())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forget(x)
	switch {
	case x.deleted:
		return ErrNotFound // as if the deletion had come just after the commit
	case x.err != nil:
		return x.err
	case x.reported || x.head.Base != head.Base || x.head.Tenant != head.Tenant:
		return stream.ErrMetadataConflict
	}
	x.reported = true
	return nil
}

// join returns the creation for which a request waits, or nil if the request has to do the work
// itself.
func (c *creations) join(head wake.Subscription, create createFunc) *creation {
	term := c.metadata.Term(Home(head.ID))
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.byID[head.ID]
	switch {
	case x == nil:
	case x.head.Hash == head.Hash && x.head.BucketCreated == head.BucketCreated && x.term == term:
		if x.waiting++; x.abandon != nil {
			x.abandon.Stop()
		}
		dirty.Wake(x.joined)
		return x
	case x.waiting > 0:
		return nil
	default: // its client has changed its mind, or another node has led meanwhile
		c.forget(x)
	}
	if term == 0 || len(c.byID) >= maxCreations || c.ctx.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithCancel(c.ctx)
	x = &creation{head: head, term: term, cancel: cancel, joined: make(chan struct{}, 1), done: make(chan struct{}), waiting: 1}
	c.byID[head.ID] = x
	c.tasks.Go(func() {
		x.err = create(ctx, func(ctx context.Context) error { return c.awaitRequest(ctx, x) })
		c.mu.Lock()
		defer c.mu.Unlock()
		if !errors.Is(x.err, ErrLimit) {
			// A retry finds the subscription, or deserves another attempt.
			c.forget(x)
		}
		close(x.done)
	})
	return x
}

// awaitRequest returns nil once a request waits for a creation, or an error when the creation's ctx
// has ended.
func (c *creations) awaitRequest(ctx context.Context, x *creation) error {
	for {
		c.mu.Lock()
		waiting, err := x.waiting, ctx.Err()
		c.mu.Unlock()
		if waiting > 0 || err != nil {
			return err
		}
		select {
		case <-x.joined:
		case <-ctx.Done():
		}
	}
}

// leave records that a request has ended before its creation.
func (c *creations) leave(x *creation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch x.waiting--; {
	case x.waiting > 0:
	case c.byID[x.head.ID] != x:
		x.cancel()
	default:
		x.abandon = time.AfterFunc(retryWindow, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			if x.waiting == 0 {
				c.forget(x)
			}
		})
	}
}

// forget ends a creation. The caller holds c.mu.
func (c *creations) forget(x *creation) {
	if x.cancel(); x.abandon != nil {
		x.abandon.Stop()
	}
	if c.byID[x.head.ID] == x {
		delete(c.byID, x.head.ID)
	}
}

// discard ends the creation of an id, so that it does not undo a deletion. A waiting request is no
// reason to go on: its client may have given up, which looks like a half-closed connection.
func (c *creations) discard(ctx context.Context, id string) error {
	c.mu.Lock()
	x := c.byID[id]
	if x == nil {
		c.mu.Unlock()
		return nil
	}
	x.deleted = true
	c.forget(x)
	c.mu.Unlock()
	select {
	case <-x.done:
		return nil
	case <-ctx.Done():
		return wrap("delete", ctx.Err())
	}
}

// wait returns when all creations have ended. Call it after c.ctx has ended.
func (c *creations) wait() {
	c.mu.Lock()
	for _, x := range c.byID {
		c.forget(x)
	}
	c.mu.Unlock()
	c.tasks.Wait()
}
