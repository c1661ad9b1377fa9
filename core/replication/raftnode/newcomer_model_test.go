package raftnode_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"ursula/integration/lib/testtier"
)

// The proof in core/replication/group/DESIGN.md for new disks, as a model that is run at random:
// members come and go, and come back on empty disks under their old ids. One of the initial members
// hears nothing of it, and campaigns.

// memberEntry is an entry with the configuration that it leaves in force.
type memberEntry struct {
	number, term     int
	voters, learners string
}

// memberModel is a node. Its id is its index, as a digit.
type memberModel struct {
	term     int
	log      []memberEntry
	position place // the node votes as if its log reached at least this far
	leads    bool
	match    map[int]int // log length by member; 0 after the first contact
}

func (m *memberModel) last() memberEntry {
	if len(m.log) == 0 {
		return memberEntry{}
	}
	return m.log[len(m.log)-1]
}

func (m *memberModel) end() place { return place{len(m.log), m.last().term} }

type membersModel struct {
	rng       *rand.Rand
	forgetful bool // newcomers do not note the position: a mistake
	nodes     []*memberModel
	committed []memberEntry
	entries   int
	away      int // node that hears from no leader; -1 for none
	renewed   int // disks that were replaced
}

func newMembersModel(seed uint64, forgetful bool) *membersModel {
	r := &membersModel{rng: rand.New(rand.NewPCG(seed, 9)), forgetful: forgetful}
	for i := range 9 {
		r.committed = append(r.committed, memberEntry{number: -i, term: 1, voters: "012"})
	}
	for i := range 4 {
		m := &memberModel{term: 1}
		if i < 3 {
			m.log = r.committed
		}
		r.nodes = append(r.nodes, m)
	}
	return r
}

func has(ids string, n int) bool { return slices.Contains([]byte(ids), byte('0'+n)) }

func drop(ids string, n int) string {
	return string(slices.DeleteFunc([]byte(ids), func(b byte) bool { return b == byte('0'+n) }))
}

func (r *membersModel) step() error {
	n := r.rng.IntN(len(r.nodes))
	m := r.nodes[n]
	switch r.rng.IntN(60) {
	case 0:
		return r.campaign(n, func(int) bool { return r.rng.IntN(2) == 0 })
	case 1, 2, 3, 4, 5, 6, 7, 8:
		r.renew(n)
		return nil
	case 9, 10, 11:
		// Other nodes keep to their leader.
		if r.away >= 0 && len(m.log) > 0 && r.nodes[r.away].end().atLeast(m.end()) {
			return r.campaign(r.away, func(other int) bool { return other == n })
		}
	}
	for i, leader := range r.nodes {
		if !leader.leads || r.rng.IntN(2) == 0 {
			continue
		}
		if i != n {
			if n != r.away {
				r.send(leader, n)
			}
		} else if r.rng.IntN(2) == 0 {
			r.propose(m, m.last())
		} else {
			r.change(m, r.rng.IntN(len(r.nodes)))
		}
		return r.commit(i)
	}
	return nil
}

// campaign has a node campaign before those that hear it.
func (r *membersModel) campaign(n int, hears func(int) bool) error {
	m := r.nodes[n]
	if !has(m.last().voters, n) || !m.end().atLeast(m.position) {
		return nil
	}
	m.term++
	m.leads = false
	votes, newest := 1, m.term
	for i, other := range r.nodes {
		if i == n || !has(m.last().voters, i) || !hears(i) {
			continue
		}
		if newest = max(newest, other.term); other.term >= m.term {
			continue
		}
		other.term, other.leads = m.term, false
		if len(other.log) > 0 && m.end().atLeast(other.end()) && m.end().atLeast(other.position) {
			votes++
		}
	}
	if 2*votes <= len(m.last().voters) {
		m.term = newest
		return nil
	}
	if len(m.log) < len(r.committed) || !slices.Equal(m.log[:len(r.committed)], r.committed) {
		return fmt.Errorf("%w: node %d leads term %d with %v, and %v is committed", errUnsafe, n, m.term, m.log, r.committed)
	}
	m.leads, m.match = true, map[int]int{}
	r.propose(m, m.last())
	return nil
}

// renew gives a node that is no member an empty disk. By then the leases of former leaders have
// ended.
func (r *membersModel) renew(n int) {
	now := r.committed[len(r.committed)-1]
	begins := func(m *memberModel) bool { return m.leads && has(m.last().learners, n) }
	if has(now.voters+now.learners, n) || len(r.nodes[n].log) == 0 || slices.ContainsFunc(r.nodes, begins) {
		return
	}
	r.nodes[n] = &memberModel{}
	r.renewed++
	for _, m := range r.nodes {
		m.leads = m.leads && !has(m.last().voters, n)
	}
}

func (r *membersModel) propose(m *memberModel, next memberEntry) {
	r.entries++
	next.number, next.term = r.entries, m.term
	m.log = append(slices.Clip(m.log), next)
}

// change adds, promotes or removes a member, once the change before and an entry of the term are
// committed.
func (r *membersModel) change(m *memberModel, n int) {
	next, sure := m.last(), r.committed[len(r.committed)-1]
	if !slices.Contains(m.log, sure) || sure.term != m.term || sure.voters != next.voters || sure.learners != next.learners {
		return
	}
	switch id := string(rune('0' + n)); {
	case has(next.learners, n):
		if m.match[n] == 0 { // a leader of an earlier build asks for no more than some of the log
			return
		}
		next.learners, next.voters = drop(next.learners, n), next.voters+id
	case !has(next.voters, n):
		next.learners += id
	case len(next.voters) < 3 || r.nodes[n] == m:
		return
	default:
		next.voters = drop(next.voters, n)
		delete(m.match, n)
	}
	r.propose(m, next)
}

// send has a leader look where a member's log ends, and then send it something.
func (r *membersModel) send(leader *memberModel, n int) {
	m := r.nodes[n]
	if !has(leader.last().voters+leader.last().learners, n) {
		return
	}
	if m.term > leader.term {
		leader.term, leader.leads = m.term, false
		return
	}
	m.term, m.leads = leader.term, false
	if _, known := leader.match[n]; !known {
		leader.match[n] = 0
		if at := (place{len(leader.log), leader.term}); len(m.log) == 0 && !r.forgetful && at.atLeast(m.position) {
			m.position = at
		}
		return
	}
	same := 0
	for same < min(len(m.log), len(leader.log)) && m.log[same] == leader.log[same] {
		same++
	}
	upTo := min(len(leader.log), same+1+r.rng.IntN(3))
	if upTo > same {
		m.log = slices.Clone(leader.log[:upTo])
	}
	leader.match[n] = upTo
}

// commit has a leader commit what a majority has, if its last is of the leader's term.
func (r *membersModel) commit(n int) error {
	m := r.nodes[n]
	for length := len(m.log); length > len(r.committed) && m.log[length-1].term == m.term; length-- {
		have := 0
		for i := range r.nodes {
			if has(m.last().voters, i) && (i == n || m.match[i] >= length) {
				have++
			}
		}
		if 2*have <= len(m.last().voters) {
			continue
		}
		if !slices.Equal(m.log[:len(r.committed)], r.committed) {
			return fmt.Errorf("%w: %v is committed after %v", errUnsafe, m.log[:length], r.committed)
		}
		r.committed = slices.Clone(m.log[:length])
	}
	return nil
}

// run takes some steps. Afterwards somebody can be elected if all hear each other.
func (r *membersModel) run(steps int) error {
	for i := range steps {
		if r.away = -1; i > steps/5 {
			r.away = 2
		}
		if err := r.step(); err != nil {
			return err
		}
	}
	for _, m := range r.nodes {
		m.leads = false
	}
	for range 2 * len(r.nodes) { // the terms come together
		for n, m := range r.nodes {
			if err := r.campaign(n, func(int) bool { return true }); err != nil || m.leads {
				return err
			}
		}
	}
	return fmt.Errorf("nobody can be elected: %v is committed", r.committed)
}

// Nobody is elected without what is committed, and somebody can always be.
func TestNewDisksAreSafe(t *testing.T) {
	testtier.Slow(t)
	renewed := 0
	for seed := range uint64(20_000) {
		r := newMembersModel(seed, false)
		if err := r.run(300); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		renewed += r.renewed
	}
	if t.Logf("%d disks were replaced", renewed); renewed < 1000 {
		t.Error("too few")
	}
}

// The model notices when partly filled replicas vote like others.
func TestTheModelNoticesForgetfulNewcomers(t *testing.T) {
	for seed := range uint64(1_000_000) {
		if err := newMembersModel(seed, true).run(300); err != nil {
			t.Logf("seed %d: %v", seed, err)
			return
		}
	}
	t.Error("it did not notice")
}
