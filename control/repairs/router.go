// Package repairs takes each step of `ursula ctl cold repair` to the node that carries it out: the
// leader of a group, or the member that has a copy. It keeps no state, so the command may send each
// step to any node.
package repairs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/control/admin"
	"ursula/control/placement"
	"ursula/core/base/backoff"
	"ursula/core/cold/repair"
	"ursula/core/cold/search"
)

const (
	// memberTimeout bounds the wait for a member whose answer is not essential.
	memberTimeout = 5 * time.Second
	// recheckTimeout does the same for the check of all known damage, which the member goes on
	// with.
	recheckTimeout = 30 * time.Second

	parallelRenewals = 8
	renewAttempts    = 4 // retries keep an election from making a caller repeat other groups
)

// Groups is what a Router needs to know of the groups.
type Groups interface {
	// Leader returns the id of a group's leader, or "" if none is known.
	Leader(group uint32) string
}

// Peers connects a Router to the other members.
type Peers struct {
	Status func() placement.Status
	Member func(id string) admin.RepairMember
}

// Router implements repair.Cluster for a whole cluster, or for a standalone node.
type Router struct {
	self   *Member
	groups Groups
	peers  *Peers
}

var _ repair.Cluster = (*Router)(nil)

// NewRouter returns a Router. peers is nil on a standalone node.
func NewRouter(self *Member, groups Groups, peers *Peers) *Router {
	return &Router{self, groups, peers}
}

func (r *Router) member(id string) admin.RepairMember {
	if r.peers == nil || id == r.self.id {
		return r.self
	}
	return r.peers.Member(id)
}

// atLeader calls do with the leader of a group.
func atLeader[T any](r *Router, group uint32, do func(admin.RepairMember) (T, error)) (none T, err error) {
	if r.peers == nil || int64(group) >= int64(r.self.Groups()) { // r.self refuses unknown groups
		return do(r.self)
	}
	id := r.groups.Leader(group)
	if id == "" {
		return none, fmt.Errorf("group %d has no leader", group)
	}
	return do(r.member(id))
}

// others returns the latest reports of the other members.
func (r *Router) others() []placement.MemberStatus {
	if r.peers == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.peers.Status().Members), func(m placement.MemberStatus) bool { return m.ID == r.self.id })
}

// all returns others, and this member.
func (r *Router) all() []placement.MemberStatus {
	var self placement.MemberStatus
	self.ID, self.Reachable = r.self.id, true
	return append(r.others(), self)
}

// askAll calls ask concurrently for each of the members that is reachable, and returns the ids of
// those without an answer.
func (r *Router) askAll(ctx context.Context, members []placement.MemberStatus, limit time.Duration,
	ask func(context.Context, int, admin.RepairMember) error,
) (silent []string) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	answered := make([]bool, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		asked.Go(func() { answered[i] = m.Reachable && ask(ctx, i, r.member(m.ID)) == nil })
	}
	asked.Wait()
	for i, m := range members {
		if !answered[i] {
			silent = append(silent, m.ID)
		}
	}
	return silent
}

// Describe implements repair.Cluster.
func (r *Router) Describe(ctx context.Context) (repair.Description, error) {
	d, err := r.self.Describe(ctx)
	if err != nil {
		return d, err
	}
	others := r.others()
	theirs := make([]repair.Description, len(others))
	d.Unreachable = r.askAll(ctx, others, memberTimeout, func(ctx context.Context, i int, m admin.RepairMember) (err error) {
		theirs[i], err = m.Describe(ctx)
		return err
	})
	for _, other := range theirs {
		d.Groups, d.Copies = max(d.Groups, other.Groups), append(d.Copies, other.Copies...)
		d.Disks, d.Caches = append(d.Disks, other.Disks...), append(d.Caches, other.Caches...)
	}
	return d, nil
}

// Check implements repair.Cluster.
func (r *Router) Check(ctx context.Context, c repair.Check) ([]repair.Checked, error) {
	shared := r.self.stores.Location().Shared()
	others := slices.DeleteFunc(r.others(), func(m placement.MemberStatus) bool { return m.Cold.Store != "" || shared && !m.Reachable })
	theirs := make([][]repair.Checked, len(others))
	var silent []string
	var asked sync.WaitGroup
	asked.Go(func() {
		silent = r.askAll(ctx, others, memberTimeout, func(ctx context.Context, i int, m admin.RepairMember) (err error) {
			theirs[i], err = m.Check(ctx, c)
			return err
		})
	})
	all, err := r.self.Check(ctx, c)
	asked.Wait()
	all = append(all, slices.Concat(theirs...)...)
	for _, id := range silent {
		all = append(all, repair.Checked{Node: id, Silent: true})
	}
	slices.SortFunc(all, func(a, b repair.Checked) int { return cmp.Compare(a.Node, b.Node) })
	return all, err
}

// Reclaim implements repair.Cluster.
func (r *Router) Reclaim(ctx context.Context) error {
	_, err := atLeader(r, 0, func(m admin.RepairMember) (any, error) { return nil, m.Reclaim(ctx) })
	if err == nil && !r.self.stores.Location().Shared() { // each member has a store of its own
		r.askAll(ctx, r.all(), memberTimeout, func(ctx context.Context, _ int, m admin.RepairMember) error { return m.Reclaim(ctx) })
	}
	return err
}

// Objects implements repair.Cluster.
func (r *Router) Objects(ctx context.Context, q repair.Query) (repair.ObjectPage, error) {
	return atLeader(r, q.Group, func(m admin.RepairMember) (repair.ObjectPage, error) { return m.Objects(ctx, q) })
}

// Ranges implements repair.Cluster.
func (r *Router) Ranges(ctx context.Context, q repair.Query) (repair.RangePage, error) {
	return atLeader(r, q.Group, func(m admin.RepairMember) (repair.RangePage, error) { return m.Ranges(ctx, q) })
}

// Read implements repair.Cluster.
func (r *Router) Read(ctx context.Context, read repair.Read) (repair.Part, error) {
	if read.Copy == nil {
		return atLeader(r, read.Group, func(m admin.RepairMember) (repair.Part, error) { return m.Read(ctx, read) })
	}
	m, err := r.holder(read.Copy)
	if err != nil {
		return repair.Part{}, err
	}
	return m.Read(ctx, read)
}

// List implements repair.Cluster.
func (r *Router) List(ctx context.Context, l repair.Listing) (repair.ListingPage, error) {
	if l.Copy == nil {
		return r.self.List(ctx, l)
	}
	m, err := r.holder(l.Copy)
	if err != nil {
		return repair.ListingPage{}, err
	}
	return m.List(ctx, l)
}

// holder returns the member that has a copy.
func (r *Router) holder(c *repair.Copy) (admin.RepairMember, error) {
	if c.Node != r.self.id && !slices.ContainsFunc(r.others(), func(m placement.MemberStatus) bool { return m.ID == c.Node }) {
		return nil, fmt.Errorf("%w: there is no member %q", repair.ErrRefused, c.Node)
	}
	return r.member(c.Node), nil
}

// ReadStream implements repair.Cluster.
func (r *Router) ReadStream(ctx context.Context, s *search.Stream, from, to uint64) ([]byte, error) {
	return atLeader(r, s.Group, func(m admin.RepairMember) ([]byte, error) { return m.ReadStream(ctx, s, from, to) })
}

// Put implements repair.Cluster.
func (r *Router) Put(ctx context.Context, group uint32, key string, content []byte) (repair.Outcome, error) {
	outcome, err := atLeader(r, group, func(m admin.RepairMember) (repair.Outcome, error) { return m.Put(ctx, group, key, content) })
	if outcome == repair.Stored {
		r.recheck(ctx, key, memberTimeout)
	}
	return outcome, err
}

// recheck calls Recheck on all members. One that misses the call drops a cached copy when a read
// finds it damaged, and checks its damage regularly.
func (r *Router) recheck(ctx context.Context, key string, limit time.Duration) {
	r.askAll(ctx, r.all(), limit, func(ctx context.Context, _ int, m admin.RepairMember) error { return m.Recheck(ctx, key) })
}

// Salvage implements repair.Cluster.
func (r *Router) Salvage(ctx context.Context, group uint32, key string) (int64, error) {
	return atLeader(r, group, func(m admin.RepairMember) (int64, error) { return m.Salvage(ctx, group, key) })
}

// Replace implements repair.Cluster.
func (r *Router) Replace(ctx context.Context, group uint32, with []repair.Replacement) ([]repair.Outcome, error) {
	return atLeader(r, group, func(m admin.RepairMember) ([]repair.Outcome, error) { return m.Replace(ctx, group, with) })
}

// Finish implements repair.Cluster. The children of splits come before their parents, whose holds
// depend on their roots. Group 0 comes last, because it writes the heartbeat.
func (r *Router) Finish(ctx context.Context) error {
	d, err := r.self.Describe(ctx)
	if err != nil {
		return err
	}
	r.recheck(ctx, "", recheckTimeout) // checkpoints and holds go by the list of damage
	// A group that fails must not keep the others from their checkpoints.
	errs := make([]error, d.Groups)
	var initial errgroup.Group
	initial.SetLimit(parallelRenewals)
	for group := d.Groups - 1; group > 0; group-- {
		if group >= d.Identity.Groups {
			errs[group] = r.renew(ctx, uint32(group))
			continue
		}
		initial.Go(func() error {
			errs[group] = r.renew(ctx, uint32(group))
			return nil
		})
	}
	_ = initial.Wait()
	errs[0] = r.renew(ctx, 0)
	r.recheck(ctx, "", recheckTimeout)
	if err := cmp.Or(errs...); !errors.Is(err, repair.ErrRefused) {
		return err
	}
	// Only the operator can cure a refusal, and needs to know of all.
	return errors.Join(slices.DeleteFunc(errs, func(err error) bool { return !errors.Is(err, repair.ErrRefused) })...)
}

func (r *Router) renew(ctx context.Context, group uint32) error {
	for pause := (backoff.Backoff{}); ; {
		_, err := atLeader(r, group, func(m admin.RepairMember) (any, error) { return nil, m.Renew(ctx, group) })
		final := err == nil || errors.Is(err, repair.ErrRefused) || errors.Is(err, repair.ErrUnsupported)
		if final || pause.Failures+1 == renewAttempts || backoff.Sleep(ctx, pause.Next()) != nil {
			return err
		}
	}
}
