package admin

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/backoff"
	"ursula/core/cold"
	"ursula/core/cold/repair"
)

const (
	// checksumsWithin is how long a request waits for the members to read their copies. They go on
	// afterwards, and a repeated request takes up their progress.
	checksumsWithin = 3 * time.Second
	// runLife is how long a run counts after the last request that found it unfinished.
	runLife = 10 * time.Minute

	codeCheckingCopies = "checking-copies"
)

var errCheckingCopies = errors.New("the member can go only after the others have verified their copies")

// ChecksCopies reports whether err is a node's answer that it lets a member or a backup go only
// after the other copies are verified. Repeat the request at the same node within ten minutes.
func ChecksCopies(err error) bool {
	p, ok := errors.AsType[*Problem](err)
	return ok && p.Code == codeCheckingCopies
}

// checksumRuns names the repair.Check that the repeated requests for one member's departure share.
// A new name restarts the members' reads, so each member that is to go keeps its own.
type checksumRuns struct {
	mu sync.Mutex
	of map[string]checksumRun // by member
}

type checksumRun struct {
	name    string
	expires time.Time
}

// nameFor returns the name of a member's current run, or of a new one.
func (r *checksumRuns) nameFor(member string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.of, func(_ string, run checksumRun) bool { return !time.Now().Before(run.expires) })
	if r.of == nil {
		r.of = make(map[string]checksumRun)
	}
	if _, current := r.of[member]; !current {
		r.of[member] = checksumRun{rand.Text(), time.Now().Add(runLife)}
	}
	return r.of[member].name
}

// expireIn sets the remaining life of a member's run.
func (r *checksumRuns) expireIn(member string, d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if run, found := r.of[member]; found {
		r.of[member] = checksumRun{run.name, time.Now().Add(d)}
	}
}

// checksums is what the members that stay have found in their own copies.
type checksums struct {
	// unneeded means that the member which goes has no copies on a disk, or that no other stays. It
	// can then only be replaced, and hands all its copies to the new member.
	unneeded bool
	// verified has the members that have read all their copies, and named all that stay bad.
	verified []string
	bad      []cold.DamageNote
	pending  []string // describes the members that may yet be verified
	failed   []string // describes those that will not
}

// vouchesFor reports whether a member's copies are good, apart from those in bad.
func (c checksums) vouchesFor(id string) bool { return c.unneeded || slices.Contains(c.verified, id) }

// verifyCopies has the members read and heal their copies, while the one that goes can still
// provide its own. It returns after checksumsWithin at the latest, plus one poll.
func (h *handler) verifyCopies(ctx context.Context, goes string, members []placement.MemberStatus) (checksums, error) {
	if h.CheckCopies == nil {
		return checksums{unneeded: true}, nil
	}
	check, began := repair.Check{Run: h.runs.nameFor(goes)}, time.Now()
	polls := backoff.Backoff{First: 10 * time.Millisecond, Longest: 500 * time.Millisecond}
	for {
		answers, err := h.CheckCopies(ctx, check)
		if err != nil {
			return checksums{}, fmt.Errorf("verify the members' copies: %w", err)
		}
		c := summarizeChecksums(goes, members, answers)
		if len(c.pending) == 0 || time.Since(began) >= checksumsWithin {
			return c, nil
		}
		if err := backoff.Sleep(ctx, polls.Next()); err != nil {
			return checksums{}, err
		}
	}
}

func summarizeChecksums(goes string, members []placement.MemberStatus, answers []repair.Checked) (c checksums) {
	byNode := make(map[string]repair.Checked)
	for _, a := range answers {
		byNode[a.Node] = a
	}
	staying := slices.DeleteFunc(slices.Clone(members), func(m placement.MemberStatus) bool {
		return m.ID == goes || m.State == membership.Leaving
	})
	if _, hasCopies := byNode[goes]; !hasCopies || len(staying) == 0 {
		return checksums{unneeded: true}
	}
	for _, m := range staying {
		node := "node " + m.ID
		switch a, answered := byNode[m.ID]; {
		case !m.Reachable:
			c.failed = append(c.failed, node+" does not answer")
		case !answered:
			c.failed = append(c.failed, node+" keeps no copies on its disk")
		case m.State == membership.Joining: // it may not know yet which objects it lacks
			c.failed = append(c.failed, node+" is still joining")
		case a.Silent:
			c.pending = append(c.pending, node+" does not answer")
		case a.Error != "":
			c.failed = append(c.failed, node+" cannot check its copies: "+a.Error)
		case !a.Done:
			c.pending = append(c.pending, fmt.Sprintf("%s has read %d of %d", node, a.Read, a.Of))
		case len(a.Unhealed) >= repair.MaxSuspects:
			c.failed = append(c.failed, node+" has more bad copies than it can name")
		default:
			c.verified = append(c.verified, m.ID)
			for _, key := range a.Unhealed {
				c.bad = append(c.bad, cold.DamageNote{Key: key, Anywhere: true, Member: m.ID})
			}
		}
	}
	return c
}
