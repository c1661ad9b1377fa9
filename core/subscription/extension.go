package subscription

import (
	"context"
	"maps"

	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// Extension names the worker extension in a claim. With it, the holder of a lease records its
// attempts, acknowledges closes, and asks for further work.
const Extension = "worker-v1"

// Terms are the fields of a claim that belong to the extension.
type Terms struct {
	LeaseTTL *int64 // in milliseconds; nil for the configured length
	Closes   bool   // see wake.Subscription.Closes
	WakeID   string // wake id of the worker's lease, if it only asks for a fresh token
}

// reissue returns the worker's current lease with a fresh token. Only a claim does so, because it
// needs the client's credential: if a token could get the next one, its holder would outlast any
// revocation.
func (l leases) reissue(ctx context.Context, head wake.Subscription, worker, wakeID string) (Claim, error) {
	if head.Phase != wake.Leased || !head.Extended() || head.Holder != worker || head.WakeID != wakeID {
		return Claim{}, wake.ErrFenced
	}
	token, err := l.buckets.token(ctx, head)
	return Claim{
		WakeID: head.WakeID, Generation: head.Generation, Token: token, Streams: []StreamView{},
		LeaseTTL: head.LeaseTTL(), Extensions: []string{Extension},
	}, err
}

// Attempt is a wake.Attempt as workers send and see it.
type Attempt struct {
	Count   uint32 `json:"count,omitempty"`
	Crashes uint32 `json:"crashes,omitempty"`
	Running bool   `json:"running,omitempty"`
	RetryIn uint64 `json:"retry_in_ms,omitempty"`
	Error   string `json:"error,omitempty"`
}

func (a Attempt) stored(now int64) wake.Attempt {
	stored := wake.Attempt{Count: a.Count, Crashes: a.Crashes, Running: a.Running, Error: wake.CutError(a.Error)}
	if failed := !a.Running && (a.Count > 0 || a.Error != ""); failed || a.RetryIn > 0 {
		// The retry time also orders the retries.
		stored.RetryAt = now + int64(min(a.RetryIn, wake.MaxRetry))
	}
	return stored
}

// presentAttempt returns nil for none.
func presentAttempt(a wake.Attempt, now int64) *Attempt {
	if a == (wake.Attempt{}) {
		return nil
	}
	return &Attempt{a.Count, a.Crashes, a.Running, uint64(a.RetryIn(now)), a.Error}
}

// presentExtended is present with the fields of the extension.
func presentExtended(views []wake.View, now int64) []StreamView {
	shown := present(views)
	for i := range views {
		shown[i].Closed, shown[i].Attempt = views[i].Info.Closed, presentAttempt(views[i].Attempt, now)
	}
	return shown
}

// AttemptAt is an attempt at the work that begins at an offset of a stream.
type AttemptAt struct {
	Stream string `json:"stream"`
	Offset string `json:"offset"`
	Attempt
}

// List is the work that the holder of a lease can begin.
type List struct {
	Streams []StreamView // see state.Order
	Failure wake.Failure
}

// listWork does for all streams that are not running what otherwise waits for the end of the lease,
// and returns those that are due. The caller runs committed after the commit.
func (l leases) listWork(ctx context.Context, d *draft, v survey, attempts []AttemptAt) (list *List, committed func(), err error) {
	keep := make(map[string]state.Rank)
	for _, a := range attempts {
		if a.Running {
			keep[wake.NormalisePath(a.Stream)] = state.Rank{}
		}
	}
	in := state.Dirty{Scope: state.Linked}
	if !v.all {
		in = d.Links.StagedSince(nil)
		for path := range v.paths {
			in.Paths[path] = struct{}{}
		}
	}
	links, err := d.read(ctx, in)
	if err != nil {
		return nil, nil, err
	}
	views, err := retire(ctx, d, d.ViewsExcept(links, keep))
	if err != nil {
		return nil, nil, err
	}
	before := maps.Clone(d.Links.Staged)
	b, err := discover(ctx, d, v.backlog.Adopt(d.Head, v.dirty), v.dirty)
	if err != nil {
		return nil, nil, err
	}
	links, err = d.read(ctx, d.Links.StagedSince(before))
	if err != nil {
		return nil, nil, err
	}
	views = append(views, d.ViewsExcept(links, keep)...)
	noteOverflow(d, b)
	now := l.options.now()
	views, v.lead = d.WorkList(views, keep, v.lead, now)
	list = &List{Streams: presentExtended(views, now)}
	list.Failure = Description{Subscription: d.Head, Stalled: v.stalled}.Failure()
	return list, func() { l.inbox.endSurvey(d.Head.ID, v, keep, len(v.backlog.Paths) > 0 || !b.Empty()) }, nil
}
