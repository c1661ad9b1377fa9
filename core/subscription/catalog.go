package subscription

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// catalog serves the requests that create, describe, change and delete subscriptions.
type catalog struct {
	*store
	creations *creations
}

// Create makes a subscription, or confirms one that has the same configuration (created is then
// false). Streams that exist are linked at their tails, unless the configuration says otherwise.
// The base is the absolute URL of the control root, for callbacks; confirming with another one
// replaces it. A creation that lists its pattern goes on listing for a while after ctx has ended,
// but only a call that repeats it completes it. scope is the client's Scope. Errors wrap
// wake.ErrInvalid, webhook.ErrRejected, stream.ErrNoBucket, ErrExists or ErrLimit.
func (c catalog) Create(ctx context.Context, id, base string, config wake.Config, scope ...string) (d Description, created bool, err error) {
	config, err = c.admit(id, config)
	if err != nil {
		return d, false, err
	}
	head := wake.New(id, base, config, c.options.now())
	if head.BucketCreated, err = c.buckets.bucketCreated(ctx, head.Bucket()); err != nil {
		return d, false, err
	}
	for range maxConflicts {
		created, err = c.createOrConfirm(ctx, head, config.Streams, Scope(scope).share(head.Bucket()))
		if !errors.Is(err, stream.ErrMetadataConflict) {
			break
		}
	}
	if err != nil {
		return d, false, err
	}
	d, err = c.Describe(ctx, id)
	return d, created, err
}

// admit checks everything that needs no metadata entries.
func (c catalog) admit(id string, config wake.Config) (wake.Config, error) {
	_, local := stream.CutSubscriptionID(id)
	if err := checkID(local); err != nil {
		return config, err
	}
	config, err := config.Normalise()
	switch {
	case err != nil:
	case config.Type == wake.Webhook:
		err = c.options.Sender.CheckURL(config.WebhookURL)
	default: // the bucket's name counts toward the length
		_, err = nameOf(wake.Subscription{ID: id}, config.WakeStream)
	}
	return config, err
}

func (c catalog) createOrConfirm(ctx context.Context, head wake.Subscription, explicit []string, scope Scope) (created bool, err error) {
	head.Tenant = scope.tenant()
	a := &allowance{memory: c.memory}
	defer a.release()
	d, err := c.load(ctx, head.ID, a)
	if errors.Is(err, ErrNotFound) {
		create := func(ctx context.Context, awaitRequest func(context.Context) error) error {
			return c.create(ctx, head, explicit, scope, awaitRequest)
		}
		if lists(head.Config) {
			return true, c.creations.run(ctx, head, create)
		}
		return true, create(ctx, context.Context.Err)
	}
	defer c.inbox.changed(head.ID) // an earlier attempt with an unknown outcome may have created it
	switch {
	case err != nil:
		return false, err
	case d.Head.Hash != head.Hash:
		return false, ErrExists
	case d.Head.Base == head.Base && (d.Head.Tenant != "" || head.Tenant == ""):
		return false, nil
	}
	// Earlier releases store no tenant.
	d.Head.Base, d.Head.Tenant = head.Base, cmp.Or(d.Head.Tenant, head.Tenant)
	return false, c.commit(ctx, d)
}

func (c catalog) create(
	ctx context.Context, head wake.Subscription, explicit []string, scope Scope, awaitRequest func(context.Context) error,
) error {
	// Reconcile the subscription whatever the outcome: streams may be created before the commit,
	// and an unknown outcome may have been a success.
	defer c.inbox.changed(head.ID)
	a := &allowance{memory: c.memory}
	defer a.release()
	d := c.newDraft(head, 0, a)
	if err := c.checkRoom(ctx, d.Head.Bucket(), scope); err != nil {
		return err
	}
	d.Requested = true
	record, err := d.Head.Encode()
	if err != nil {
		return wrap("encode", err)
	}
	if err := d.Reserve(stream.MetadataMemory(state.HeadKey(d.Head.ID), record), 0); err != nil {
		return err
	}
	if err := linkExplicit(ctx, d, explicit); err != nil {
		return err
	}
	if err := backfill(ctx, d); err != nil {
		return err
	}
	for { // the client may never return, so the draft must not hold memory that others need
		wait, cancel := context.WithTimeout(ctx, workWait/4)
		err := awaitRequest(wait)
		cancel()
		switch {
		case err == nil:
			return c.commitNew(ctx, d, scope)
		case ctx.Err() != nil:
			return wrap("create", ctx.Err())
		case a.blocksOthers():
			return stream.ErrMetadataConflict // a request that has joined since begins again
		}
	}
}

// commitNew checks the limits just before the commit, because the draft may be minutes old.
func (c catalog) commitNew(ctx context.Context, d *draft, scope Scope) error {
	if err := c.checkRoom(ctx, d.Head.Bucket(), scope); err != nil {
		return err
	}
	if err := checkQuota(ctx, d, 0); err != nil {
		return err
	}
	return c.commit(ctx, d)
}

// checkID admits ids that need no escaping in keys, paths and logs.
func checkID(id string) error {
	if id == "" || len(id) > MaxID {
		return fmt.Errorf("%w: id must have 1 to %d bytes", wake.ErrInvalid, MaxID)
	}
	if strings.ContainsFunc(id, func(c rune) bool { return c <= ' ' || c == '/' || c >= 0x7f }) {
		return fmt.Errorf("%w: id must be printable ASCII without spaces and slashes", wake.ErrInvalid)
	}
	return nil
}

// Description is a subscription as clients see it.
type Description struct {
	wake.Subscription
	Streams []wake.Link // sorted by path
	KeyID   string      // id of the current webhook signing key
	Stalled bool        // this node is the driver, and cannot read the streams or commit
	Work    *Work       // nil if its streams could not be read in time
	Pending []Pending   // the streams of Work, sorted by path; new ones are not in Streams yet
}

// Pending is the work of one stream.
type Pending struct {
	Link    wake.Link
	Bytes   uint64
	Since   int64 // see wake.View.PendingSince
	Attempt *Attempt
}

// Work is what a subscription's streams have pending.
type Work struct {
	Streams int
	Bytes   uint64
	Since   int64 // some of it is at least so old; Unix milliseconds, 0 without work
}

// workTimeout limits the reading of tails for a Description, which must not wait for the groups of
// all streams.
const workTimeout = time.Second

// work sums up the pending streams, with new ones that the next claim would link.
func (c catalog) work(ctx context.Context, d *draft) (w *Work, pending []Pending) {
	ctx, cancel := context.WithTimeout(ctx, workTimeout)
	defer cancel()
	b, in := c.inbox.unchecked(d.Head.ID)
	if _, err := discover(ctx, d, b.Adopt(d.Head, in), in); err != nil {
		return nil, nil
	}
	links, err := d.read(ctx, state.Dirty{Scope: state.Linked})
	if err != nil {
		return nil, nil
	}
	w, now := new(Work), c.options.now()
	for view := range d.Pending(links) {
		since := view.PendingSince(now)
		pending = append(pending, Pending{view.Link, view.Unread(), since, presentAttempt(view.Attempt, now)})
		w.Streams, w.Bytes, w.Since = w.Streams+1, w.Bytes+view.Unread(), min(since, cmp.Or(w.Since, d.Head.Since, since))
	}
	return w, pending
}

// Failure returns why the subscription cannot do its work, or "" if it can.
func (d Description) Failure() wake.Failure {
	if d.Stalled {
		return wake.Unavailable
	}
	return d.Subscription.Failure()
}

// Describe returns a subscription. Its skipped bytes include those that the next wake will find.
// Errors wrap ErrNotFound.
func (c catalog) Describe(ctx context.Context, id string) (Description, error) {
	a := &allowance{memory: c.memory}
	defer a.release()
	d, err := c.load(ctx, id, a)
	if err != nil {
		return Description{}, err
	}
	if err := d.readAll(ctx); err != nil {
		return Description{}, err
	}
	links := d.Links.All()
	work, pending := c.work(ctx, d)
	if err := c.buckets.confirmBucket(ctx, d.Head); err != nil {
		return Description{}, err
	}
	description := Description{Subscription: d.Head, Streams: links, Work: work, Pending: pending}
	c.inbox.call(func(s *scheduler) {
		e := s.entries[id]
		description.Stalled = e != nil && (e.stalled || e.unrecorded)
	})
	description.KeyID, err = c.buckets.keysOf(d.Head).KeyID(ctx)
	return description, err
}

// Query selects a page of subscriptions.
type Query struct {
	Bucket string
	Scope  Scope
	Prefix string // prefix of the subscription ids
	After  string // id after which the page begins
	Limit  int    // positive
}

// Select returns a page of a bucket's subscriptions in the order of their ids, and whether there
// are more. One that exists throughout the call is listed; the groups are not read at one instant.
// Errors wrap stream.ErrNoBucket.
func (c catalog) Select(ctx context.Context, q Query) (found []wake.Subscription, more bool, err error) {
	created, err := c.buckets.bucketCreated(ctx, q.Bucket)
	if err != nil {
		return nil, false, err
	}
	a := &allowance{memory: c.memory}
	defer a.release()
	// This covers the records of all nodes, and the decoded records of the page.
	if err := a.use(ctx, c.inbox.driven.Load()*streamWork); err != nil {
		return nil, false, err
	}
	prefix := q.Prefix
	if len(q.Scope) == 1 && strings.HasPrefix(strings.TrimSuffix(q.Scope[0], "*"), prefix) {
		// A tenant does not read the records of others.
		prefix = strings.TrimSuffix(q.Scope[0], "*")
	}
	records := make(map[string][]byte)
	err = c.metadata.ListCluster(ctx, state.HeadKey(stream.SubscriptionID(q.Bucket, prefix)), func(key string, value []byte, _ uint64) bool {
		if bucket, id := stream.CutSubscriptionID(strings.TrimPrefix(key, state.HeadPrefix)); bucket == q.Bucket && id > q.After && q.Scope.covers(id) {
			records[id] = value
		}
		return true
	})
	if err != nil {
		return nil, false, wrap("list", err)
	}
	for _, id := range slices.Sorted(maps.Keys(records)) {
		head, err := wake.DecodeSubscription(records[id])
		switch {
		case err == nil && head.BucketCreated != created: // an orphan
		case len(found) == q.Limit:
			return found, true, nil
		case err != nil:
			return nil, false, wrap("list", err)
		default:
			found = append(found, head)
		}
	}
	return found, false, nil
}

// AddStreams links streams explicitly; those that are linked already keep their cursors. Errors
// wrap ErrNotFound, wake.ErrInvalid or ErrLimit.
func (c catalog) AddStreams(ctx context.Context, id string, paths []string) error {
	for i := range paths {
		paths[i] = wake.NormalisePath(paths[i])
	}
	return c.change(ctx, id, func(d *draft) error {
		if err := d.Head.Config.CheckStreams(paths); err != nil {
			return err
		}
		before := d.Head.Links
		d.Requested = true
		if err := linkExplicit(ctx, d, paths); err != nil {
			return err
		}
		return checkQuota(ctx, d, before)
	})
}

// RemoveStream removes an explicit link; a link by the pattern stays. Removing one that does not
// exist is no error. Errors wrap ErrNotFound.
func (c catalog) RemoveStream(ctx context.Context, id, path string) error {
	path = wake.NormalisePath(path)
	return c.change(ctx, id, func(d *draft) error {
		if err := d.readLinks(ctx, []string{path}); err != nil {
			return err
		}
		link, ok := d.Links.Get(path)
		if !ok || !link.Explicit {
			return nil
		}
		if link.Stream == 0 && d.Head.Config.Selects(path) {
			if err := d.readTails(ctx, []string{path}); err != nil {
				return err
			}
		}
		d.Unlink(link)
		return nil
	})
}

// Delete removes a subscription and all its entries in one commit, even if they are unreadable. A
// missing subscription is no error. All tokens of the subscription become invalid, even if its id
// is used again, because wake ids are unique.
func (c catalog) Delete(ctx context.Context, id string) error {
	if err := c.creations.discard(ctx, id); err != nil {
		return err
	}
	a := &allowance{memory: c.memory}
	defer a.release()
	retry := contender{inbox: c.inbox, id: id}
	for range maxConflicts {
		retry.begin()
		record, version, err := c.metadata.Get(ctx, Home(id), state.HeadKey(id))
		if err != nil || version == 0 {
			return wrap("read", err)
		}
		head, _ := wake.DecodeSubscription(record) // it only tells the size of the commit
		if err := a.expect(ctx, int64(head.Links)*2*stream.MaxNameBytes); err != nil {
			return err
		}
		if err = erase(ctx, c.metadata, id, version); !errors.Is(err, stream.ErrMetadataConflict) {
			c.inbox.call(func(s *scheduler) { s.entry(id).cancel() })
			c.inbox.changed(id)
			return err
		}
	}
	return fmt.Errorf("%w: %q", ErrContended, id)
}
