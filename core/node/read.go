package node

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/cold"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// reader implements store.Reader and store.Seeker, and plans reads for other nodes.
type reader struct {
	groups     *replica.Set
	proposer   *proposer // reads expire streams, and renew sliding TTLs
	objects    *cold.Reader
	pieceBytes uint64

	copyPages bool // see store.Page.Copy

	renewals renewals
	hints    [stream.MaxGroups]atomic.Pointer[seekHints] // by group; created by the first seek
}

// Head implements store.Reader.
func (r *reader) Head(ctx context.Context, name stream.Name) (stream.Info, error) {
	return replica.Find(ctx, r.groups, r.groups.GroupOf(name), func(g *replica.Group) (stream.Info, error) { return r.head(ctx, g, name) })
}

func (r *reader) head(ctx context.Context, g *replica.Group, name stream.Name) (info stream.Info, err error) {
	if g.Remote != nil {
		plan, err := g.Remote.Plan(ctx, &forward.Query{Name: name, Touched: true})
		return plan.Info, replica.Unavailable(err)
	}
	if err := g.Confirm(ctx); err != nil {
		return info, replica.Unavailable(err)
	}
	buggify.Delay("node: between confirming and reading the metadata of a stream")
	err = r.viewSettled(ctx, g, name, func(m *stream.Machine, now int64) (err error) {
		if info, err = m.Stat(name, now); err == nil {
			info.Touched = m.Touched(name)
		}
		return err
	})
	return info, replica.Unavailable(err)
}

// LeadsOpen reports whether this node leads a stream's group, and has the stream as open. It does
// not confirm the leadership, so the answer is only a hint.
func (n *Node) LeadsOpen(name stream.Name) bool {
	g := n.groups.Get(n.groups.GroupOf(name))
	if g == nil || !g.Engine.Leads() || !g.Serves() {
		return false
	}
	var info stream.Info
	_, err := viewOnce(g, name, func(m *stream.Machine, now int64) (err error) {
		info, err = m.Stat(name, now)
		return err
	})
	return err == nil && !info.Closed
}

// viewSettled repeats view until the stream needs no OpExpire. An expiry goes through the log
// before a client learns of it, because an earlier command still in flight would find the stream
// alive. A stream that expired by a wrong clock is restored in the same way.
func (r *reader) viewSettled(ctx context.Context, g *replica.Group, name stream.Name, view func(m *stream.Machine, now int64) error) error {
	for {
		unsettled, err := viewOnce(g, name, view)
		if !unsettled {
			return err
		}
		if err := r.expire(ctx, g, name); err != nil {
			return replica.Unavailable(err)
		}
	}
}

// viewOnce calls view once. unsettled is true if that fails and the stream needs an OpExpire. Both
// checks see the same state and time: after a renewal in between, an expiry that never happened
// would seem settled.
func viewOnce(g *replica.Group, name stream.Name, view func(m *stream.Machine, now int64) error) (unsettled bool, err error) {
	now := g.Now()
	failed := g.ViewStream(name, func(m *stream.Machine) {
		err = view(m, now)
		unsettled = err != nil && m.NeedsExpire(name, now)
	})
	return unsettled, cmp.Or(failed, err)
}

// expire expires or restores a stream if that is due by the leader's clock. It first refreshes its
// estimate of that clock.
func (r *reader) expire(ctx context.Context, g *replica.Group, name stream.Name) error {
	if r.groups.Clustered() {
		if err := g.Confirm(ctx); err != nil {
			return err
		}
		now, needs := g.Now(), false
		if err := g.ViewStream(name, func(m *stream.Machine) { needs = m.NeedsExpire(name, now) }); !needs {
			return err
		}
	}
	buggify.Delay("node: between finding a stream expired and proposing that")
	return r.proposer.Do(ctx, g.ID, &stream.Command{Op: stream.OpExpire, Name: name})
}

// Read implements store.Reader.
func (r *reader) Read(ctx context.Context, name stream.Name, q store.ReadRequest) (*store.Page, error) {
	return replica.Find(ctx, r.groups, r.groups.GroupOf(name), func(g *replica.Group) (*store.Page, error) { return r.read(ctx, g, name, q) })
}

func (r *reader) read(ctx context.Context, g *replica.Group, name stream.Name, q store.ReadRequest) (*store.Page, error) {
	if page := r.readOn(ctx, g, q); page != nil {
		return page, nil
	}
	var err error
	if g.Remote == nil {
		err = g.Current(ctx)
	}
	if group.MissedLeader(err) {
		if page, err := r.history(ctx, g, name, q); page != nil || err != nil {
			return page, replica.Unavailable(err)
		}
		err = g.Confirm(ctx)
	}
	if err != nil {
		return nil, replica.Unavailable(err)
	}
	page, err := r.readPage(ctx, g, name, q, false)
	return page, replica.Unavailable(err)
}

// history reads below the tail while no leader answers: bytes there never change, so any replica
// may serve them. Read asks the leader first, without waiting for an election, because the stream
// may have been recreated. history returns no page if the answer needs the leader.
func (r *reader) history(ctx context.Context, g *replica.Group, name stream.Name, q store.ReadRequest) (*store.Page, error) {
	if !r.groups.Clustered() || q.Now || ctx.Err() != nil {
		// A request that has ended has not waited for the leader.
		return nil, nil
	}
	if err := g.CheckAlone(ctx); err != nil {
		return nil, err
	}
	page, err := r.readPage(ctx, g, name, q, true)
	if err == nil && !page.AtTail && !q.MayBeForSuccessor(&page.Info) {
		page.Info.Unconfirmed = true
		return page, nil
	}
	page.Release()
	return nil, nil
}

// readPage plans a page. The page includes its hot bytes, and reads the others on Advance.
func (r *reader) readPage(ctx context.Context, g *replica.Group, name stream.Name, q store.ReadRequest, history bool) (*store.Page, error) {
	buggify.Delay("node: between confirming and planning a read")
	return retryIfTrimmed(func() (*store.Page, uint64, error) {
		plan, err := r.begin(ctx, g, name, q, history)
		if err != nil {
			return nil, notPlanned, err
		}
		page, err := r.openPage(ctx, g, &plan, q, history)
		return page, plan.From, err
	})
}

// notPlanned is the position of an attempt of retryIfTrimmed that has failed before it had a plan.
const notPlanned = math.MaxUint64

// retryIfTrimmed repeats an attempt that a trim has overtaken. A plan may begin before what was
// asked for, to find the start of a message, so only a new plan tells whether that is trimmed. An
// attempt returns the position at which its plan began, and is repeated only while that moves.
func retryIfTrimmed[T any](attempt func() (result T, from uint64, err error)) (T, error) {
	for last := uint64(notPlanned); ; {
		result, from, err := attempt()
		if !errors.Is(err, stream.ErrTrimmed) || from == notPlanned || from == last {
			return result, err
		}
		last = from
	}
}

// openPage returns the page that begins with a plan, and pins its stream if the plan lacks some of
// its bytes.
func (r *reader) openPage(ctx context.Context, g *replica.Group, plan *stream.Plan, q store.ReadRequest, history bool) (*store.Page, error) {
	buggify.Delay("node: between planning a read and pinning its stream")
	pinned := false
	answer, err := page.New(ctx, plan, q, func() store.Source {
		return q.CatchUp.Source(origin{g, history, q.Records}, &plan.Info, plan.From, func() store.Source {
			pinned = g.Remote == nil
			s := r.newSource(g, plan.Info, history, q.Records)
			s.pages.ReadAhead(r.objects, plan, q)
			return s
		})
	})
	if err == nil {
		answer.Copy = r.copyPages
	}
	if err == nil && pinned {
		if err = checkPinned(g, plan); err != nil {
			answer.Release()
			return nil, err
		}
	}
	return answer, err
}

// checkPinned returns an error if a stream was trimmed or deleted between planning and pinning. The
// response has not begun yet, and would break after its first piece.
func checkPinned(g *replica.Group, plan *stream.Plan) (err error) {
	failed := g.ViewStream(plan.Info.Name, func(m *stream.Machine) {
		_, err = m.InheritedPlan(plan.Info.Name, plan.Info.ID, plan.From, plan.From)
	})
	return cmp.Or(failed, err)
}

// begin plans the first piece of a page, and renews the stream's TTL if that is due.
func (r *reader) begin(ctx context.Context, g *replica.Group, name stream.Name, q store.ReadRequest, history bool) (plan stream.Plan, err error) {
	if g.Remote != nil {
		return r.beginRemote(ctx, g, name, q)
	}
	var touch bool
	view := func(m *stream.Machine, now int64) (err error) {
		plan, err = r.plan(m, name, now, q)
		touch = err == nil && m.NeedsTouch(name, now)
		return err
	}
	if history {
		_, err = viewOnce(g, name, view)
		return plan, err
	}
	if err := r.viewSettled(ctx, g, name, view); err != nil {
		return plan, err
	}
	if touch {
		err = r.renew(ctx, g, &plan.Info)
	}
	return plan, err
}

// beginRemote is begin for a group without a replica here. A query cannot ask for the earliest
// retained message, so a read of a trimmed stream looks up that offset first.
func (r *reader) beginRemote(ctx context.Context, g *replica.Group, name stream.Name, q store.ReadRequest) (stream.Plan, error) {
	query := forward.Query{Name: name, Max: max(q.Max, 1), From: q.From, Now: q.Now, Since: q.Since}
	plan, err := g.Remote.Plan(ctx, &query)
	outdated := func() bool { return errors.Is(err, stream.ErrTrimmed) || errors.Is(err, stream.ErrForeignOffset) }
	if !q.Earliest || !outdated() {
		return plan, err
	}
	failed := store.Restart(ctx, r, name, func(info *stream.Info) bool {
		if info.First > 0 && info.Snapshot != nil {
			err = stream.ErrTrimmed
			return false
		}
		query.From, query.Since = info.At(info.First), time.Time{}
		plan, err = g.Remote.Plan(ctx, &query)
		if err == nil && plan.Info.ID != info.ID {
			// The offset of position 0, or of inherited bytes, also fits a recreated stream.
			err = stream.ErrForeignOffset
		}
		return outdated()
	})
	return plan, cmp.Or(failed, err)
}

// plan finds the first bytes of a page.
func (r *reader) plan(m *stream.Machine, name stream.Name, now int64, q store.ReadRequest) (stream.Plan, error) {
	info, err := m.Stat(name, now)
	if err == nil && !q.Now {
		err = m.CheckNotLost(&info, q.From)
	}
	if err != nil {
		return stream.Plan{}, err
	}
	return page.First(&info, q, r.pieceBytes, func(from uint64, limit int) (stream.Plan, error) {
		return m.ReadPlan(name, now, from, limit)
	})
}

// planFor answers another node's query from a local replica.
func (r *reader) planFor(ctx context.Context, g *replica.Group, q *forward.Query) (plan stream.Plan, err error) {
	switch {
	case q.ID != 0:
		return r.planRange(ctx, g, q)
	case q.Max == 0:
		plan.Info, err = r.head(ctx, g, q.Name)
		if !q.Touched {
			plan.Info.Touched = 0
		}
		return plan, err
	}
	if err := g.Confirm(ctx); err != nil {
		return plan, err
	}
	return retryIfTrimmed(func() (stream.Plan, uint64, error) {
		plan, err := r.begin(ctx, g, q.Name, store.ReadRequest{From: q.From, Now: q.Now, Max: q.Max}, false)
		if err != nil {
			return plan, notPlanned, err
		}
		if !page.InMemory(&plan) { // the other node will come back for more
			buggify.Delay("node: between planning a remote read and leasing its stream")
			g.Lease(plan.Info.ID)
			err = checkPinned(g, &plan)
		}
		return plan, plan.From, err
	})
}

// planRange answers a query about an incarnation that another node is already reading.
func (r *reader) planRange(ctx context.Context, g *replica.Group, q *forward.Query) (plan stream.Plan, err error) {
	if q.Renew {
		g.Lease(q.ID)
		r.renewIfDue(ctx, g, q.Name, q.ID)
	}
	span := page.Range{Name: q.Name, ID: q.ID, From: q.From.Position, To: q.From.Position + q.Max, Records: q.Records}
	switch {
	case q.Cold:
		return planCold(g, q)
	case q.Seek != forward.SeekNothing:
		at := stream.Seek{Number: q.Max, ByPosition: q.Seek == forward.SeekPosition}
		found, err := r.seekHere(ctx, g, q.Name, q.ID, at)
		return stream.Plan{From: at.Answer(found)}, err
	case q.RecordEnd && q.Renew: // this node reads the object, so it has to explain a missing one
		s := source{reader: r, info: stream.Info{Name: q.Name, ID: q.ID}, pages: r.Pages()}
		plan.From, err = s.AppendEnd(ctx, span.From, span.To)
		return plan, err
	case q.RecordEnd:
		pages := r.Pages()
		plan.From, err = pages.RecordEnd(ctx, span)
		return plan, err
	}
	found, err := r.planner().here(ctx, g, &span)
	if err == nil {
		found.Objects.Release() // the other node reads them
	}
	return stream.Plan{Info: stream.Info{History: found.History}, From: span.From, To: span.To, Spans: found.Spans, Ends: found.Ends}, err
}
