package buckets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/pacer"
	"ursula/core/node/replica"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

const (
	// RetainEvery is the time between two rounds, in which passes over the streams of buckets with
	// a retention setting may begin.
	RetainEvery = 30 * time.Second
	// roundStreams is the number of streams for which a pass waits one round. Reading them takes
	// about two seconds of CPU time.
	roundStreams = 1_000_000
	retainTurn   = 250 * time.Millisecond
	trimAtOnce   = 16 // streams
)

// Retention trims streams as the settings of their buckets demand, in the groups that this node
// leads.
type Retention struct {
	Groups   *replica.Set
	Proposer Proposer
	Policy   *Policy
	Folder   *Folder
	// Trim trims a stream at the first message boundary that is not before a position.
	Trim   func(ctx context.Context, info *stream.Info, before uint64) error
	Pacer  *pacer.Pacer // optional
	Logger *slog.Logger
}

// Pass is the progress of retention through a bucket.
type Pass struct {
	group uint32
	next  stream.Name // next stream in the group; "" at its beginning

	mu       sync.Mutex
	failures int
	first    error
}

func (p *Pass) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failures, p.first = p.failures+1, cmp.Or(p.first, err)
}

// Run trims until ctx ends. Buckets take turns, and one whose pass is long does not delay the next
// pass of the others.
func (r Retention) Run(ctx context.Context) {
	waited := make(schedule)
	passes := make(map[string]*Pass)
	r.Policy.repeat(ctx, RetainEvery, namespace.Settings.HasRetention, func(kept map[string]namespace.Settings) {
		for _, bucket := range waited.round(r.sizes(kept)) {
			passes[bucket] = cmp.Or(passes[bucket], new(Pass))
		}
		for end := time.Now().Add(RetainEvery); len(passes) > 0 && time.Now().Before(end) && ctx.Err() == nil; {
			for bucket, p := range passes {
				if s, keeps := kept[bucket]; !keeps || r.Turn(ctx, bucket, s, p) {
					delete(passes, bucket)
					r.report(ctx, bucket, p)
				}
			}
		}
	})
}

// sizes returns the cost of a pass over each of the buckets, and the number of all streams on the
// node. A pass costs one for each stream, and a page for each group.
func (r Retention) sizes(kept map[string]namespace.Settings) (costs map[string]int64, streams int64) {
	costs = make(map[string]int64, len(kept))
	for _, g := range r.Groups.All() {
		g.View(func(m *stream.Machine) {
			streams += int64(m.Streams())
			for bucket := range kept {
				costs[bucket] += m.BucketUsage(bucket, 0).Streams + replica.MaxListed
			}
		})
	}
	return costs, streams
}

// schedule has the number of rounds for which each bucket has waited since its last pass was due.
type schedule map[string]int64

// round returns the buckets whose passes are due in the next round, given the results of
// Retention.sizes.
//
// Each bucket has an equal share of roundStreams, so a small one does not wait for the streams of
// others. No bucket waits longer than all streams of the node would. So the passes read at most
// twice roundStreams a round, on average.
func (s schedule) round(costs map[string]int64, streams int64) (due []string) {
	maps.DeleteFunc(s, func(bucket string, _ int64) bool { return costs[bucket] == 0 })
	for bucket, cost := range costs {
		s[bucket]++
		if s[bucket]*roundStreams >= min(cost*int64(len(costs)), streams) {
			s[bucket], due = 0, append(due, bucket)
		}
	}
	return due
}

func (r Retention) report(ctx context.Context, bucket string, p *Pass) {
	if p.failures > 0 && ctx.Err() == nil {
		r.Logger.Warn("cannot yet delete what a bucket does not keep", "bucket", bucket, "failures", p.failures, "error", p.first)
	}
}

// Turn continues a pass over a bucket's streams for about retainTurn, and reports whether it is
// complete. The next pass retries failures.
func (r Retention) Turn(ctx context.Context, bucket string, s namespace.Settings, p *Pass) (complete bool) {
	prefix, end := bucket+"/", time.Now().Add(retainTurn)
	job := r.Pacer.Begin(pacer.Retention, 0, nil)
	defer job.End()
	for _, g := range r.Groups.All() {
		if g.ID > p.group {
			p.group, p.next = g.ID, ""
		}
		for g.ID == p.group && g.Engine.Leads() {
			if time.Now().After(end) {
				return false
			}
			listed, err := g.Streams(ctx, prefix, max(p.next, stream.Name(prefix)), replica.MaxListed)
			if err != nil {
				p.fail(fmt.Errorf("group %d: %w", g.ID, err))
				break
			}
			done, err := r.trimDue(ctx, g, listed.Streams, s, p, end)
			if err != nil {
				p.fail(err)
				return true
			}
			if done == len(listed.Streams) && done < replica.MaxListed {
				break
			}
			p.next = listed.Streams[done-1].Name + "\x00"
			job.Yield()
		}
	}
	return true
}

// trimDue trims the streams that are due, until the time end. It returns how many it has processed:
// at least one, if there are any.
//
// This node may not know yet that the settings have changed, or that the bucket was recreated. So
// it reads the bucket's entry after it has listed the streams, and before it deletes anything: what
// clients have written since is kept.
func (r Retention) trimDue(ctx context.Context, g *replica.Group, streams []stream.Info, s namespace.Settings, p *Pass, end time.Time) (int, error) {
	now := g.Now()
	due := func(info stream.Info) bool {
		_, cut := s.TrimPosition(&info, now)
		return cut || s.NeedsDate(&info, now)
	}
	if !slices.ContainsFunc(streams, due) {
		return len(streams), nil
	}
	b, err := r.Policy.o.Service().Get(ctx, streams[0].Name.Bucket())
	if err != nil && !errors.Is(err, stream.ErrNoBucket) {
		return 0, err
	}
	s = b.Settings
	var all errgroup.Group
	all.SetLimit(trimAtOnce)
	defer all.Wait() // its goroutines return no errors
	for i, info := range streams {
		if i >= trimAtOnce && time.Now().After(end) {
			return i, nil
		}
		if due(info) {
			all.Go(func() error {
				if err := r.trimStream(ctx, g, &info, s, now); err != nil && !changedMeanwhile(err) {
					p.fail(fmt.Errorf("stream %q: %w", info.Name, err))
				}
				return nil
			})
		}
	}
	return len(streams), nil
}

func (r Retention) trimStream(ctx context.Context, g *replica.Group, info *stream.Info, s namespace.Settings, now int64) error {
	if s.NeedsDate(info, now) {
		if err := r.Proposer.Do(ctx, g.ID, &stream.Command{Op: stream.OpDate, Name: info.Name, ID: info.ID}); err != nil {
			return err
		}
	}
	if before, cut := s.TrimPosition(info, now); cut {
		return r.Folder.trim(ctx, g, info, &trimRequest{info.ID, before, s, r.Trim})
	}
	return nil
}

// changedMeanwhile reports whether background work has failed because its stream was deleted,
// trimmed or folded.
func changedMeanwhile(err error) bool {
	return errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrGone) || errors.Is(err, stream.ErrForeignOffset) ||
		errors.Is(err, stream.ErrTrimmed) || errors.Is(err, stream.ErrStaleFold)
}
