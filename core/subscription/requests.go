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
	"ursula/core/subscription/wake"
)

// Create makes a subscription, or confirms one that has the same configuration
// (created is then false). Streams that exist are linked at their tails, unless the configuration says otherwise. The
// base is the absolute URL of the control root, for callbacks; confirming with
// another one replaces it. scope is the client's Scope. Errors wrap wake.ErrInvalid,
// webhook.ErrRejected, stream.ErrNoBucket, ErrExists or ErrLimit.
func (m *Manager) Create(ctx context.Context, id, base string, config wake.Config, scope ...string) (d Description, created bool, err error) {
	config, err = m.admit(id, config)
	if err != nil {
		return d, false, err
	}
	head := wake.New(id, base, config, m.now())
	if head.BucketCreated, err = m.bucketCreated(ctx, head.Bucket()); err != nil {
		return d, false, err
	}
	for range maxConflicts {
		created, err = m.createOrConfirm(ctx, head, config.Streams, Scope(scope).share(head.Bucket()))
		if !errors.Is(err, stream.ErrMetadataConflict) {
			break
		}
	}
	if err != nil {
		return d, false, err
	}
	d, err = m.Describe(ctx, id)
	return d, created, err
}

// admit checks everything that needs no metadata entries.
func (m *Manager) admit(id string, config wake.Config) (wake.Config, error) {
	_, local := stream.CutSubscriptionID(id)
	if err := checkID(local); err != nil {
		return config, err
	}
	config, err := config.Normalise()
	switch {
	case err != nil:
	case config.Type == wake.Webhook:
		err = m.options.Sender.CheckURL(config.WebhookURL)
	default: // the bucket's name counts toward the length
		_, err = nameOf(wake.Subscription{ID: id}, config.WakeStream)
	}
	return config, err
}

func (m *Manager) createOrConfirm(ctx context.Context, head wake.Subscription, explicit []string, scope Scope) (created bool, err error) {
	// Reconcile the subscription whatever the outcome: streams may be created before the
	// commit, and an unknown outcome may have been a success.
	defer m.changed(head.ID)
	head.Tenant = scope.tenant()
	a := &allowance{memory: m.memory}
	defer a.release()
	d, err := m.load(ctx, head.ID, a)
	switch {
	case errors.Is(err, ErrNotFound):
		return true, m.create(ctx, m.blank(a), head, explicit, scope)
	case err != nil:
		return false, err
	case d.head.Hash != head.Hash:
		return false, ErrExists
	case d.head.Base == head.Base && (d.head.Tenant != "" || head.Tenant == ""):
		return false, nil
	}
	d.head.Base, d.head.Tenant = head.Base, cmp.Or(d.head.Tenant, head.Tenant) // earlier releases store no tenant
	return false, m.commit(ctx, d)
}

func (m *Manager) create(ctx context.Context, d *draft, head wake.Subscription, explicit []string, scope Scope) error {
	if err := m.checkRoom(ctx, head.Bucket(), scope); err != nil {
		return err
	}
	d.read, d.requested = true, true
	d.set(head)
	record, err := head.Encode()
	if err != nil {
		return wrap("encode", err)
	}
	if err := d.promise(stream.MetadataMemory(headKey(head.ID), record), 0); err != nil {
		return err
	}
	if err := d.linkExplicit(ctx, explicit); err != nil {
		return err
	}
	if err = d.backfill(ctx); err == nil {
		err = d.checkQuota(ctx, 0)
	}
	if err != nil {
		return err
	}
	return m.commit(ctx, d)
}

// checkID admits ids that need no escaping in keys, paths and logs.
func checkID(id string) error {
	if id == "" || len(id) > MaxID {
		return fmt.Errorf("%w: id must have 1 to %d bytes", wake.ErrInvalid, MaxID)
	}
	for _, c := range []byte(id) {
		if c <= ' ' || c == '/' || c >= 0x7f {
			return fmt.Errorf("%w: id must be printable ASCII without spaces and slashes", wake.ErrInvalid)
		}
	}
	return nil
}

// Description is a subscription as clients see it.
type Description struct {
	wake.Subscription
	Streams []wake.Link // in the order of paths
	KeyID   string      // of the webhook signing key in force
	Stalled bool        // this node drives it, and cannot read its streams or commit
	Work    *Work       // nil if its streams could not be read in time
	Pending []Pending   // the streams of Work, in the order of paths; new ones are not in Streams yet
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

// workTimeout limits the reading of tails for a Description, which must not wait for the groups of all streams.
const workTimeout = time.Second

// work sums up the pending streams, with new ones that the next claim would link. Unless a worker has the lease, it stages the
// skipping of trimmed bytes.
func (m *Manager) work(ctx context.Context, d *draft) (w *Work, pending []Pending) {
	ctx, cancel := context.WithTimeout(ctx, workTimeout)
	defer cancel()
	b, in := m.unjudged(d.head.ID)
	if _, err := d.discover(ctx, b.adopt(d.head, in), in); err != nil {
		return nil, nil
	}
	links, err := d.known(ctx, dirty{scope: linked})
	if err != nil {
		return nil, nil
	}
	w, now := new(Work), m.now()
	for _, link := range links {
		info := d.tails[link.Path]
		view, ok := d.view(link, info, info.Name != "")
		if ok && d.head.Deadline == 0 {
			view = d.skip(view)
		}
		if ok && view.Pending() {
			since := view.PendingSince(now)
			pending = append(pending, Pending{view.Link, view.Unread(), since, presentAttempt(view.Attempt, now)})
			w.Streams, w.Bytes, w.Since = w.Streams+1, w.Bytes+view.Unread(), min(since, cmp.Or(w.Since, d.head.Since, since))
		}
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

// Describe returns a subscription. Its skipped bytes include those that the next wake will find. Errors wrap ErrNotFound.
func (m *Manager) Describe(ctx context.Context, id string) (Description, error) {
	a := &allowance{memory: m.memory}
	defer a.release()
	d, err := m.load(ctx, id, a)
	if err != nil {
		return Description{}, err
	}
	links, err := d.all(ctx)
	if err != nil {
		return Description{}, err
	}
	work, pending := m.work(ctx, d)
	if err := m.confirmBucket(ctx, d.head); err != nil {
		return Description{}, err
	}
	description := Description{Subscription: d.head, Streams: links, Work: work, Pending: pending}
	m.tell(func(s *scheduler) {
		e := s.entries[id]
		description.Stalled = e != nil && (e.stalled || e.unrecorded)
	})
	description.KeyID, err = m.keysOf(d.head).KeyID(ctx)
	return description, err
}

// Query selects a page of subscriptions.
type Query struct {
	Bucket string
	Scope  Scope
	Prefix string // of their ids
	After  string // id after which the page begins
	Limit  int    // positive
}

// Select returns a page of a bucket's subscriptions in the order of their ids, and whether there are more. One that
// exists throughout the call is listed; the groups are not read at one instant. Errors wrap stream.ErrNoBucket.
func (m *Manager) Select(ctx context.Context, q Query) (found []wake.Subscription, more bool, err error) {
	created, err := m.bucketCreated(ctx, q.Bucket)
	if err != nil {
		return nil, false, err
	}
	a := &allowance{memory: m.memory}
	defer a.release()
	if err := a.use(ctx, m.driven.Load()*streamWork); err != nil { // the records of all nodes, and those of the page decoded
		return nil, false, err
	}
	records := make(map[string][]byte)
	err = m.metadata.ListCluster(ctx, headKey(stream.SubscriptionID(q.Bucket, q.narrowestPrefix())), func(key string, value []byte, _ uint64) bool {
		if bucket, id := stream.CutSubscriptionID(strings.TrimPrefix(key, headPrefix)); bucket == q.Bucket && id > q.After && q.Scope.covers(id) {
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

// narrowestPrefix returns a prefix of all ids that the query selects, so that a tenant's list does not read those of others.
func (q Query) narrowestPrefix() string {
	if len(q.Scope) == 1 && strings.HasPrefix(strings.TrimSuffix(q.Scope[0], "*"), q.Prefix) {
		return strings.TrimSuffix(q.Scope[0], "*")
	}
	return q.Prefix
}

// AddStreams links streams explicitly; those that are linked already keep their
// cursors. Errors wrap ErrNotFound, wake.ErrInvalid or ErrLimit.
func (m *Manager) AddStreams(ctx context.Context, id string, paths []string) error {
	for i := range paths {
		paths[i] = wake.NormalisePath(paths[i])
	}
	return m.change(ctx, id, func(d *draft) error {
		if err := d.head.Config.CheckStreams(paths); err != nil {
			return err
		}
		before := d.head.Links
		d.requested = true
		if err := d.linkExplicit(ctx, paths); err != nil {
			return err
		}
		return d.checkQuota(ctx, before)
	})
}

// RemoveStream removes an explicit link; a link by the pattern stays. Removing
// one that does not exist is no error. Errors wrap ErrNotFound.
func (m *Manager) RemoveStream(ctx context.Context, id, path string) error {
	path = wake.NormalisePath(path)
	return m.change(ctx, id, func(d *draft) error {
		link, ok, err := d.link(ctx, path)
		if err != nil || !ok || !link.Explicit {
			return err
		}
		stays := d.head.Config.Selects(path)
		if stays && link.Stream == 0 { // the stream may have been created during a wake
			if _, stays, err = d.tail(ctx, path); err != nil {
				return err
			}
		}
		if link.Explicit = false; stays {
			d.put(link)
		} else {
			d.drop(path)
		}
		return nil
	})
}

// linkExplicit links streams at their tails; those that do not exist yet are
// linked at their beginning. A stream that waits for its link by the pattern stays pending.
func (d *draft) linkExplicit(ctx context.Context, paths []string) error {
	if _, err := d.unlinked(ctx, paths); err != nil {
		return err
	}
	for _, path := range paths {
		link, known, err := d.link(ctx, path)
		if err != nil {
			return err
		}
		if known {
			if !link.Explicit {
				link.Explicit = true
				err = d.promiseLink(link)
			}
			if err != nil {
				return err
			}
			d.put(link)
			continue
		}
		info, _, err := d.tail(ctx, path)
		if err != nil {
			return err
		}
		link = wake.LinkAtTail(path, true, info)
		if d.head.Config.FromBeginning || d.version != 0 && d.head.Config.Selects(path) {
			link, _ = d.finished.blocks.Link(path, info)
			link.Explicit = true
		}
		if err := d.add(link); err != nil {
			return err
		}
	}
	return nil
}

// Delete removes a subscription and all its entries in one commit, even if they are unreadable. A missing subscription
// is no error. All tokens of the subscription become invalid, even if its id is used
// again, because wake ids are unique.
func (m *Manager) Delete(ctx context.Context, id string) error {
	a := &allowance{memory: m.memory}
	defer a.release()
	c := contender{manager: m, id: id}
	for range maxConflicts {
		c.begin()
		record, version, err := m.metadata.Get(ctx, Home(id), headKey(id))
		if err != nil || version == 0 {
			return wrap("read", err)
		}
		head, _ := wake.DecodeSubscription(record) // it only tells the size of the commit
		if err := a.expect(ctx, int64(head.Links)*2*stream.MaxNameBytes); err != nil {
			return err
		}
		if err = erase(ctx, m.metadata, id, version); !errors.Is(err, stream.ErrMetadataConflict) {
			m.tell(func(s *scheduler) { s.entry(id).cancel() })
			m.changed(id)
			return err
		}
	}
	return fmt.Errorf("%w: %q", ErrContended, id)
}

func erase(ctx context.Context, metadata Metadata, id string, version uint64) error {
	batch := stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: headKey(id), Version: version}},
		Sets:   []stream.MetadataSet{{Key: headKey(id)}},
	}
	for _, prefix := range []string{linksKey(id), blocksKey(id)} {
		err := metadata.List(ctx, Home(id), prefix, func(key string, _ []byte, _ uint64) bool {
			batch.Sets = append(batch.Sets, stream.MetadataSet{Key: key})
			return true
		})
		if err != nil {
			return wrap("delete", err)
		}
	}
	return wrap("delete", metadata.Commit(ctx, Home(id), batch))
}
