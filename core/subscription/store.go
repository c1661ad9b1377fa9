package subscription

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// store loads subscriptions, commits their changes, and notifies the scheduler of these. Methods
// may be called concurrently.
type store struct {
	metadata Metadata
	streams  Streams
	options  *Options
	memory   *memory
	buckets  *buckets
	inbox    *inbox
	expiries expiries
	skipped  atomic.Int64 // see Stats
}

// Home is the routing key of a subscription's metadata entries. The leader of its group drives the
// subscription.
func Home(id string) string { return state.HeadPrefix + id }

func wrap(operation string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("subscription: %s: %w", operation, err)
}

// maxConflicts bounds the retries of a change after conflicts. Each conflict means that another
// change succeeded.
const maxConflicts = 64

// load reads a subscription. It returns ErrNotFound if there is none, or if it is an orphan, which
// it erases. The draft replaces the allowance's previous one.
func (st *store) load(ctx context.Context, id string, a *allowance) (*draft, error) {
	for range maxConflicts {
		d, err := st.readRecord(ctx, id, a)
		if err != nil {
			return nil, err
		}
		if err := d.confirmBucket(ctx); !errors.Is(err, errOutdated) {
			return d, err
		}
	}
	return nil, fmt.Errorf("%w: %q", ErrContended, id)
}

// readRecord is load without a look at the bucket.
func (st *store) readRecord(ctx context.Context, id string, a *allowance) (*draft, error) {
	a.reset()
	value, version, err := st.metadata.Get(ctx, Home(id), state.HeadKey(id))
	if err != nil || version == 0 {
		return nil, cmp.Or(wrap("read", err), ErrNotFound)
	}
	head, err := wake.DecodeSubscription(value)
	if err != nil {
		return nil, err
	}
	return st.newDraft(head, version, a), nil
}

func (st *store) newDraft(head wake.Subscription, version uint64, a *allowance) *draft {
	d := &draft{store: st, allowance: a}
	node := state.Node{MaxLinks: st.options.Limits.Links, Memory: d, Streams: st.streams}
	d.Machine = state.New(head, version, node)
	return d
}

// change reads a subscription, calls stage to change the draft, and commits that; after a conflict
// it begins again. Then it schedules a reconciliation. If stage returns an error, nothing is
// committed.
func (st *store) change(ctx context.Context, id string, stage func(*draft) error) error {
	committed, err := st.update(ctx, id, st.withPriority(id, stage))
	if committed {
		st.inbox.changed(id)
	}
	return err
}

// update is change without the reconciliation. With an error, committed means that the outcome is
// unknown. stage may get a stale draft, so what it has found counts only if update returns nil or
// stage's own error.
func (st *store) update(ctx context.Context, id string, stage func(*draft) error) (committed bool, err error) {
	a := &allowance{memory: st.memory, probe: st.buckets.probe(id)}
	defer a.release()
	for try := range maxConflicts {
		var d *draft
		if try == 0 { // a stale replica must not use up all tries
			d = st.peekRecord(id, a)
		}
		if d == nil {
			if d, err = st.readRecord(ctx, id, a); err != nil {
				return false, err
			}
		}
		refusal := stage(d)
		switch {
		case a.probeErr != nil: // confirm would wait for the bucket once more
			return false, a.probeErr
		case errors.Is(refusal, errOutdated):
			continue
		case refusal == errWait: // that is no answer, and the next try reads again
			return false, refusal
		}
		commits, staged := refusal == nil && d.Changed, time.Now()
		switch err := d.confirm(ctx, commits); {
		case errors.Is(err, errOutdated):
			continue
		case err != nil:
			return false, err
		case try == 0 && refusal == nil && time.Since(staged) > slowConfirmation:
			continue
		case refusal != nil && !d.unconfirmed && d.torn(ctx):
			continue
		case !commits:
			return false, cmp.Or(refusal, d.Err())
		}
		if err = st.commit(ctx, d); !errors.Is(err, stream.ErrMetadataConflict) {
			return true, err
		}
	}
	return false, fmt.Errorf("%w: %q", ErrContended, id)
}

func (st *store) commit(ctx context.Context, d *draft) error {
	batch, err := d.Batch()
	if err != nil {
		return wrap("encode", err)
	}
	switch err = st.metadata.Commit(ctx, Home(d.Head.ID), batch); {
	case err != nil && !errors.Is(err, stream.ErrMetadataConflict) && !errors.Is(err, ErrNotCommitted):
		st.inbox.markUnsettled(d.Head.ID)
	case err == nil:
		st.reportSkipped(d)
	}
	if err == nil && d.Head.Listed && len(d.Links.Staged) > 0 {
		st.inbox.call(func(s *scheduler) { s.shortlistLinks(d.Head.ID, d.Links.Staged) })
	}
	return wrap("commit", err)
}

func erase(ctx context.Context, metadata Metadata, id string, version uint64) error {
	batch := stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: state.HeadKey(id), Version: version}},
		Sets:   []stream.MetadataSet{{Key: state.HeadKey(id)}},
	}
	for _, prefix := range []string{state.LinkKey(id, ""), state.BlocksKey(id)} {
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

// priorityAfter is the number of conflicts after which a change makes the subscription's reports
// wait.
const priorityAfter = 2

// contender is a change other than a report. A worker's commits may follow each other without a
// pause, so a change that takes longer to prepare would never succeed.
type contender struct {
	inbox *inbox
	id    string
	tries int
	began time.Time // the last try
}

// begin is called once in each try. A report may be under way already, so the others wait for as
// long as three tries take.
func (c *contender) begin() {
	c.tries++
	if c.tries > priorityAfter {
		until := time.Now().Add(min(3*time.Since(c.began), maxReportWait))
		c.inbox.call(func(s *scheduler) {
			if e := s.entries[c.id]; e != nil && until.After(e.contended) {
				e.contended = until
			}
		})
	}
	c.began = time.Now()
}

// withPriority returns stage for a change that prevails over reports.
func (st *store) withPriority(id string, stage func(*draft) error) func(*draft) error {
	c := contender{inbox: st.inbox, id: id}
	return func(d *draft) error {
		c.begin()
		return stage(d)
	}
}
