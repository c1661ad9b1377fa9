// Package repair heals the cold objects of a running cluster. It asks a Cluster what is missing or
// damaged, finds copies with package search, and hands them to the groups' leaders.
//
// Invariants: it writes to no store; it hands over only what the cluster lacks, and only with a
// proof; a place that fails is reported, and is never taken for one without a copy; and a run
// succeeds only if the cluster, asked anew, lacks nothing. It keeps no state, so a run can be
// interrupted, repeated, or joined by another.
//
// The package does not know how to open a store, or which node leads a group.
package repair

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

const (
	groupsAtOnce  = 4
	objectsAtOnce = 8         // limit per group
	bytesAtOnce   = 128 << 20 // limit on the bytes of whole objects in memory
	// maxRounds limits how often a run starts over because it has repaired something, and
	// something is still lacking. Repaired bytes can prove others, and splits move streams.
	maxRounds = 4
)

// ErrLacking says that a run has ended, and has reported what it could not repair.
var ErrLacking = errors.New("not everything could be repaired")

// Options configure a run.
type Options struct {
	// Open returns the sources, best first. It is called at most once, when something is lacking.
	Open func(context.Context, Description) []Source
	// Suspects are keys of objects that may be damaged although the cluster does not know it.
	Suspects []string
	// Accept names copies under reusable keys that need no proof, by their Event.Copy.
	Accept []string
	// DryRun reads and verifies the copies, and reports what they would repair.
	DryRun bool
	// Report gets each event, one at a time. Losses and sources come last.
	Report func(Event)
	// Progress may be nil.
	Progress *Progress
}

// Progress counts the work of a run, and may be read during it.
type Progress struct {
	Groups, GroupsDone atomic.Int64 // counts for the current round
	Lacking            atomic.Int64 // objects that the round has listed
	Objects            atomic.Int64 // put back
	Bytes              atomic.Int64 // stream bytes moved to new objects
	Read               atomic.Int64 // bytes from the sources
}

// run is one call of Run.
type run struct {
	Options
	cluster    Cluster
	memory     *semaphore.Weighted
	sources    *sources
	sought     sync.Map // the keys of the objects that had no whole copy
	needed     sync.Map // the suspects that a group needs
	unreadable sync.Map // the keys that have been reported as archived or unchecked
	unproven   unprovenCopies
	reporter
}

// Run repairs a cluster. The error wraps ErrLacking if something is, or would be, left, or
// could not be checked.
// The summary is valid after any error.
func Run(ctx context.Context, c Cluster, o Options) (Summary, error) {
	if len(o.Suspects) > MaxSuspects {
		return Summary{}, fmt.Errorf("%w: name at most %d objects at a time", ErrRefused, MaxSuspects)
	}
	if o.Progress == nil {
		o.Progress = new(Progress)
	}
	r := &run{Options: o, memory: semaphore.NewWeighted(bytesAtOnce), emit: o.Report}
	r.cluster = patient{c, r.report}
	d, err := r.cluster.Describe(ctx)
	if err != nil {
		return Summary{}, err
	}
	r.sources = newSources(d, o)
	if d.Unclaimed {
		err = r.reclaim(ctx)
	}
	if err == nil && o.DryRun {
		err = r.eachGroup(ctx, d.Groups, repairGroup)
	} else if err == nil {
		err = r.repair(ctx, d.Groups)
	}
	if err == nil && !r.summary.lacks() && r.summary.Unpredicted == 0 {
		// A lost table hides what it needs.
		r.reportUnneeded()
	}
	r.sources.describe(r.report, r.summary.LostBytes > 0)
	if err == nil && r.summary.lacks() {
		err = ErrLacking
	}
	return r.summary, err
}

func (r *run) reportUnneeded() {
	for _, key := range r.Suspects {
		if _, needed := r.needed.Load(key); !needed {
			r.report(Event{Kind: NotNeeded, Key: key})
		}
	}
}

func (r *run) reclaim(ctx context.Context) error {
	if !r.DryRun {
		if err := r.cluster.Reclaim(ctx); err != nil {
			return err
		}
	}
	r.report(Event{Kind: Renewed, Key: "the store's identity"})
	return nil
}

// repair works in rounds, and then reports what is left.
func (r *run) repair(ctx context.Context, groups int) error {
	for round := 1; ; round++ {
		before := r.done()
		if err := r.eachGroup(ctx, groups, repairGroup); err != nil {
			return err
		}
		unfinished := r.cluster.Finish(ctx)
		if unfinished != nil {
			unfinished = fmt.Errorf("write new checkpoints: %w", unfinished)
		}
		now, lacks, unsought, err := r.confirm(ctx)
		if err != nil || !lacks {
			return errors.Join(unfinished, err)
		}
		if unfinished != nil || round == maxRounds || r.done() == before && now == groups && !unsought {
			return errors.Join(unfinished, r.reportLosses(ctx))
		}
		groups = now
	}
}

func (r *run) done() int64 { return r.Progress.Objects.Load() + r.Progress.Bytes.Load() }

// confirm asks whether anything is lacking, and whether some of that has turned up since its
// group's turn. It also returns the number of groups.
func (r *run) confirm(ctx context.Context) (groups int, lacking, unsought bool, _ error) {
	var lacks, isNew atomic.Bool
	d, err := r.eachCurrentGroup(ctx, func(ctx context.Context, g *group) error {
		return g.eachObjectPage(ctx, func(page *ObjectPage) error {
			if len(page.Objects) > 0 || page.RootLost {
				lacks.Store(true)
			}
			for _, o := range page.Objects {
				if _, known := r.sought.Load(o.Key); !known {
					isNew.Store(true)
				}
			}
			return nil
		})
	})
	return d.Groups, lacks.Load() || d.Unclaimed, isNew.Load(), err
}

func (r *run) reportLosses(ctx context.Context) error {
	d, err := r.eachCurrentGroup(ctx, reportLeft)
	if d.Unclaimed {
		r.report(Event{Kind: LostObject, Key: "the store's identity"})
	}
	return err
}

// eachCurrentGroup visits all groups, including those that are split off meanwhile.
func (r *run) eachCurrentGroup(ctx context.Context, visit func(context.Context, *group) error) (Description, error) {
	for visited := 0; ; {
		d, err := r.cluster.Describe(ctx)
		if err != nil || d.Groups <= visited {
			return d, err
		}
		if err := r.eachGroupFrom(ctx, visited, d.Groups, visit); err != nil {
			return d, err
		}
		visited = d.Groups
	}
}

func (r *run) eachGroup(ctx context.Context, groups int, visit func(context.Context, *group) error) error {
	r.Progress.Lacking.Store(0)
	return r.eachGroupFrom(ctx, 0, groups, visit)
}

func (r *run) eachGroupFrom(ctx context.Context, first, end int, visit func(context.Context, *group) error) error {
	r.Progress.GroupsDone.Store(int64(first))
	r.Progress.Groups.Store(int64(end))
	all, running := errgroup.WithContext(ctx)
	all.SetLimit(groupsAtOnce)
	for id := first; id < end && running.Err() == nil; id++ {
		all.Go(func() error {
			if err := visit(running, &group{run: r, id: uint32(id)}); err != nil {
				return fmt.Errorf("group %d: %w", id, err)
			}
			r.Progress.GroupsDone.Add(1)
			return nil
		})
	}
	if err := all.Wait(); err != nil {
		return err
	}
	return context.Cause(ctx)
}
