package cold

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold/coldobject"
)

const (
	askTimeout   = 10 * time.Second // timeout per descendant
	maxAnswerAge = 10 * time.Second // how long an answer allows deletions to begin
	// maxUnusedAge replaces maxAnswerAge for an answer's first use. Otherwise a group would never
	// delete while the turns of other groups are long.
	maxUnusedAge = time.Minute
)

// descendants is what a leader has learned from the groups that were split from its group, directly
// or not. It asks them only if one of them has no replica on this node.
type descendants struct {
	damage []DamageNote // notes in the last answer; at most MaxDamageNotes per group
	at     time.Time    // time of the last answer
	unused bool

	asking bool
	pause  backoff.Cooldown
	err    error // error of the last attempt
}

// waiting reports whether an answer is under way, or a failure has begun a pause.
func (d *descendants) waiting(now time.Time) bool { return d.asking || d.pause.Paused(now) }

// failure describes why the last attempt has failed, or returns "".
func (d *descendants) failure() string {
	if d.err == nil {
		return ""
	}
	return d.err.Error()
}

// get returns the replica of a group, or nil.
func (s *replicaSet) get(group uint32) *replica {
	if i := slices.IndexFunc(s.all, func(r *replica) bool { return r.ID() == group }); i >= 0 {
		return s.all[i]
	}
	return nil
}

// hasRemoteDescendant reports whether one of the group's descendants has no replica on this node.
func (r *replica) hasRemoteDescendant() bool {
	return slices.ContainsFunc(r.Children(), func(group uint32) bool {
		child := r.set.get(group)
		return child == nil || child.hasRemoteDescendant()
	})
}

// remoteDamage returns the keys of the objects that descendants without a replica here have listed.
func (r *replica) remoteDamage() (keys []string) {
	for _, n := range r.descendants.damage {
		if _, ok := coldobject.ParseKey(n.Key); ok && r.set.get(n.Group) == nil {
			keys = append(keys, n.Key)
		}
	}
	return keys
}

// knowsDamage reports whether the damage of all descendants is known, as of shortly before the
// given time. If not, it asks them in the background. The answer or a pause's end wakes Run.
func (r *replica) knowsDamage(ctx context.Context, asOf time.Time) bool {
	d := &r.descendants
	if r.set.options.AskChild == nil || !r.hasRemoteDescendant() {
		d.err = nil
		return true
	}
	if age := asOf.Sub(d.at); age <= maxAnswerAge || d.unused && age <= maxUnusedAge {
		d.unused = false
		return true
	}
	if d.waiting(time.Now()) {
		return false
	}
	d.asking = true
	r.jobs.start(func() {
		var damage []DamageNote
		d.err = r.jobs.call(func() (err error) {
			damage, err = r.askChildren(ctx, r.ID(), r.Children())
			return err
		})
		d.asking = false
		if d.err == nil {
			d.damage, d.at, d.unused = damage, time.Now(), true
			d.pause.Succeed()
		} else if d.pause.Fail(time.Now()) && ctx.Err() == nil {
			r.log.Warn("cannot learn what a split-off group has lost; deletions wait", "group", r.ID(), "err", d.err)
		}
	})
	return false
}

// askChildren returns the damage of a parent's children and their descendants. It needs no lock.
func (r *replica) askChildren(ctx context.Context, parent uint32, children []uint32) (all []DamageNote, err error) {
	for _, child := range children {
		asking, cancel := context.WithTimeout(ctx, askTimeout)
		own, next, err := r.set.options.AskChild(asking, parent, child)
		cancel()
		if err != nil {
			return nil, fmt.Errorf("asking group %d for its damage: %w", child, err)
		}
		below, err := r.askChildren(ctx, child, next)
		if err != nil {
			return nil, err
		}
		all = append(append(all, own...), below...)
	}
	return all, nil
}
