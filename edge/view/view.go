// Package view keeps an edge's copy of the cluster's member list and placement.
//
// It starts from seed addresses, and then polls one member a second, in turn. A stale list causes
// delays but no wrong results, because a node says so if it does not lead or hold a group. The
// package does not know how nodes are reached, and keeps nothing on disk.
package view

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/backoff"
	"ursula/core/base/feature"
)

// Nodes are the nodes of the cluster.
type Nodes interface {
	// Find returns the id of the node at an address.
	Find(ctx context.Context, address string) (id string, err error)
	// Hello returns the hello of a node that was passed to Reach. It may omit the placement if that
	// has version known.
	Hello(ctx context.Context, id string, known uint64) (membership.Hello, error)
	// Reach sets the nodes to connect to, as addresses by id.
	Reach(addresses map[string]string)
}

// Options configure a View. Nodes and Addresses are required.
type Options struct {
	Nodes     Nodes
	Addresses []string // seed nodes, used while no member answers
	Log       *slog.Logger
	Origin    membership.Origin // if set, Find accepts only this cluster and those that replace it
	Waiting   func(error)       // if set, Find calls it with each new reason for its wait
}

// View holds the newest member list and placement. It is safe for concurrent use, except that Find
// and Run must not overlap.
type View struct {
	options    Options
	list       atomic.Pointer[membership.List]
	placed     atomic.Pointer[placement.Placement]
	origin     atomic.Pointer[membership.Origin]
	lastAnswer atomic.Pointer[time.Time]
	next       int // index of the member to poll
}

// New returns a view without a list.
func New(o Options) *View {
	v := &View{options: o}
	v.list.Store(&membership.List{})
	v.placed.Store(&placement.Placement{})
	v.origin.Store(&o.Origin)
	return v
}

// List returns the newest list, of version 0 before Find has returned.
func (v *View) List() membership.List { return *v.list.Load() }

// IDs returns the members' ids. The caller may change the slice.
func (v *View) IDs() (ids []string) {
	for _, m := range v.List().Members {
		ids = append(ids, m.ID)
	}
	return ids
}

// Replicas returns the ids of the members that are to have a replica of a group. The caller must
// not change the slice.
func (v *View) Replicas(group uint32) []string { return v.placed.Load().Of(group, v.IDs()) }

// Age returns the time since a member last sent its list, even an outdated one. It is 0 before Find
// has returned.
func (v *View) Age() time.Duration {
	if reported := v.lastAnswer.Load(); reported != nil {
		return time.Since(*reported)
	}
	return 0
}

const (
	// refreshEvery is the time between two polls.
	refreshEvery = time.Second
	// answerTimeout bounds a call to one node.
	answerTimeout = time.Second
)

// Find blocks until a node has sent the member list, or ctx ends.
func (v *View) Find(ctx context.Context) error {
	for last := ""; ; {
		err := v.search(ctx)
		if err == nil {
			return nil
		}
		if text := err.Error(); text != last && ctx.Err() == nil {
			last = text
			v.options.Log.Warn("waiting for the cluster's member list", "error", err)
			if v.options.Waiting != nil {
				v.options.Waiting(err)
			}
		}
		if err := backoff.Sleep(ctx, refreshEvery); err != nil {
			return err
		}
	}
}

// Run keeps the list fresh until ctx ends.
func (v *View) Run(ctx context.Context) {
	for backoff.Sleep(ctx, refreshEvery) == nil {
		v.round(ctx)
	}
}

func (v *View) round(ctx context.Context) {
	if v.refresh(ctx) != nil {
		_ = v.search(ctx) // the next round tries again
	}
}

// refresh asks the members, beginning with another one each time, until one answers.
func (v *View) refresh(ctx context.Context) (err error) {
	ids := v.IDs()
	v.next++
	for i := range ids {
		if err = v.ask(ctx, ids[(v.next+i)%len(ids)]); err == nil {
			return nil
		}
	}
	return err
}

// search asks the nodes at the addresses that the edge was started with.
func (v *View) search(ctx context.Context) error {
	var failures []error
	for _, address := range v.options.Addresses {
		err := v.askAt(ctx, address)
		if err == nil {
			return nil
		}
		failures = append(failures, fmt.Errorf("%s: %w", address, err))
	}
	return errors.Join(failures...)
}

func (v *View) askAt(ctx context.Context, address string) error {
	finding, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	id, err := v.options.Nodes.Find(finding, address)
	if err != nil {
		return err
	}
	addresses := v.List().Addresses()
	addresses[id] = address
	v.options.Nodes.Reach(addresses)
	defer func() { v.options.Nodes.Reach(v.List().Addresses()) }()
	return v.ask(ctx, id)
}

var errNoList = errors.New("the node does not know the members yet")

func (v *View) ask(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	reported, err := v.options.Nodes.Hello(ctx, id, v.placed.Load().Version)
	if err != nil {
		return err
	}
	if reported.List == nil {
		return errNoList
	}
	if err := v.checkOrigin(reported.Origin); err != nil {
		return err
	}
	if err := v.learn(*reported.List); err != nil {
		return err
	}
	if reported.Origin.Store != "" {
		v.origin.Store(&reported.Origin)
	}
	if err := v.learnPlacement(reported.Placement); err != nil {
		return err
	}
	now := time.Now()
	v.lastAnswer.Store(&now)
	return nil
}

// learn adopts a newer list. It refuses that of another cluster, because the number of groups
// determines where a stream is, and that of a cluster below feature.Oldest.
func (v *View) learn(list membership.List) error {
	known := v.List()
	switch {
	case known.Version != 0 && known.Cluster != list.Cluster:
		return fmt.Errorf("the node is of cluster %s, and this edge serves cluster %s", list.Cluster, known.Cluster)
	case list.Version <= known.Version:
		return nil
	case list.FeatureVersion() < feature.Oldest:
		return fmt.Errorf("the cluster has feature version %d, and this edge needs %d: %s", list.FeatureVersion(), feature.Oldest, membership.UpgradeAdvice)
	}
	v.list.Store(&list)
	v.options.Nodes.Reach(v.List().Addresses())
	return nil
}

// learnPlacement adopts a newer placement.
func (v *View) learnPlacement(encoded []byte) error {
	if encoded == nil {
		return nil
	}
	p, err := placement.Decode(encoded)
	if err == nil && p.Version > v.placed.Load().Version {
		v.placed.Store(&p)
	}
	return err
}

// Scout contacts nodes without identifying itself as part of a cluster.
type Scout interface {
	// Visit returns the hello of the node at an address. It may return an empty one if the node's
	// cluster id equals own.
	Visit(ctx context.Context, address, own string) (membership.Hello, error)
	// Reads reports whether the edge can read the cold objects of a cluster with another store ID.
	Reads(ctx context.Context, o membership.Origin) bool
}

const (
	// lostAfter is how long no member must have answered before the cluster counts as lost.
	lostAfter = 3 * time.Second
	// scoutEvery is the time between two polls for a successor while members answer. Members of a
	// replaced cluster may still be running.
	scoutEvery = 10 * time.Second
)

// Origin returns the cluster's origin. It is Options.Origin until a member has reported one.
func (v *View) Origin() membership.Origin { return *v.origin.Load() }

// AwaitSuccessor returns the origin of a cluster that was restored or recovered from this view's,
// once one answers at the addresses that the edge was started with. It fails only when ctx ends.
func (v *View) AwaitSuccessor(ctx context.Context, s Scout) (membership.Origin, error) {
	for last := time.Now(); backoff.Sleep(ctx, refreshEvery) == nil; {
		lost := v.Age() > lostAfter
		if !lost && time.Since(last) < scoutEvery {
			continue
		}
		last = time.Now()
		for _, address := range v.options.Addresses {
			if next, ok := v.successorAt(ctx, s, address, lost); ok {
				return next, nil
			}
		}
	}
	return membership.Origin{}, context.Cause(ctx)
}

// successorAt asks one node. A copy of the cluster counts only while the original is lost.
func (v *View) successorAt(ctx context.Context, s Scout, address string, lost bool) (membership.Origin, bool) {
	ctx, cancel := context.WithTimeout(ctx, 2*answerTimeout)
	defer cancel()
	reported, err := s.Visit(ctx, address, v.List().Cluster)
	if err != nil || reported.List == nil {
		return membership.Origin{}, false
	}
	next, own := reported.Origin, v.Origin()
	return next, next.Replaces(own) || lost && next.Continues(own) && s.Reads(ctx, next)
}

var errOtherOrigin = errors.New("the node is not of the cluster that this edge follows")

// checkOrigin refuses a first member list that is not of Options.Origin or of a successor.
func (v *View) checkOrigin(reported membership.Origin) error {
	want := v.options.Origin
	if want.Store == "" || v.List().Version != 0 || reported == want || reported.Replaces(want) {
		return nil
	}
	return fmt.Errorf("%w: it has store %q in epoch %d, and not %q in epoch %d", errOtherOrigin, reported.Store, reported.Epoch, want.Store, want.Epoch)
}
