package sim

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"ursula/core/base/buggify"
)

// aimedFault names the faults that strike a procedure.
const aimedFault = "aimed faults"

// atSeams lets choose strike the calls at all seams. The incident lasts until its effects are over.
func (in *incident) atSeams(s *striker, choose func(call) callFate) bool {
	return s.finish(in.lasting.Done(), in.cluster.seams.add(func(c call) callFate {
		e := choose(c)
		if end := time.Now().Add(e.delay); end.After(s.until) {
			s.until = end
		}
		return e
	}))
}

// delayCalls delays the calls of Raft and to the disk. Messages and the store have faults of their
// own for that.
func (in *incident) delayCalls() bool {
	s := in.newStriker()
	s.longest = min(s.longest, 2*time.Second) // there are many kinds
	return in.atSeams(s, func(c call) callFate {
		if c.seam != raftSeam && c.seam != diskSeam {
			return callFate{}
		}
		return strike(s, c.String(), func(s *striker) callFate { return callFate{delay: s.delay()} })
	})
}

// failCalls fails calls in the ways that are possible for them. One node has all I/O errors, since
// a repair needs an intact replica.
func (in *incident) failCalls() bool {
	s, broken := in.newStriker(), pick(in.random, in.cluster.Nodes()...)
	s.gap = max(s.gap, time.Second)
	spareDisks := in.random.IntN(2) == 0 || slices.ContainsFunc(in.cluster.Nodes(), (*Server).hasDamage)
	return in.atSeams(s, func(c call) callFate {
		if spareDisks || c.from != broken.ip {
			c.possible &^= buggify.Broken
		}
		if c.possible == 0 || c.seam == peerSeam {
			return callFate{}
		}
		return strike(s, c.String(), func(s *striker) callFate { return someFailure(s.random, c.possible, s.delay()) })
	})
}

// marksman chooses a few calls, and prefers those that are steps of a procedure. It knows no
// procedure, only that the kinds of their calls are rare: the n-th call of a kind in a seed has a
// chance of about 1/n. Each seed has a quarter of the kinds, so that the later steps of a procedure
// get their turn.
type marksman struct {
	*striker
	left int // strikes
	next time.Time
}

func (in *incident) newMarksman() *marksman {
	return &marksman{striker: in.newStriker(), left: pick(in.random, 1, 2, 3)}
}

// hits reports whether a call is struck. Half of the strikes may be followed by the next at once.
func (m *marksman) hits(c call) bool {
	const rare = 40 // calls of a kind, after which it is spared more
	if m.left == 0 || time.Now().Before(m.next) || m.random.IntN(c.number*(1+c.number/rare)) > 1 || !m.cluster.uses("call/"+c.String(), 4) {
		return false
	}
	m.left--
	m.strikes++
	m.next = time.Now().Add(pick(m.random, 0, between(m.random, time.Second, 10*time.Second)))
	m.burst()
	return true
}

// hold draws a long delay, of the call or of its effect.
func (m *marksman) hold(c call) callFate {
	e := callFate{m.scale(between(m.random, shortestLongDelay, longestDelay)), pick(m.random, 0, c.possible&buggify.Late)}
	m.cluster.Logf("%s: %v from %v: %+v", m.name, c.callKind, c.from, e)
	return e
}

// holdCalls delays a few calls for long, while all others go on.
func (in *incident) holdCalls() bool {
	m := in.newMarksman()
	return in.atSeams(m.striker, func(c call) callFate {
		if !m.hits(c) {
			return callFate{}
		}
		return m.hold(c)
	})
}

// aimedFaults returns the faults that end a process, cut it off, or take its leaderships.
func aimedFaults(c *Cluster) []fault {
	names := []string{"kill", "power loss", "stop", "isolation", "outbound loss", "inbound loss", "broken link"}
	return slices.DeleteFunc(nodeFaults(), func(f fault) bool { return !slices.Contains(names, f.name) || !f.applies(c) })
}

// aim begins a fault at the moment of a call, mostly on the server that makes it. The call waits
// until the fault has begun, or for so long that another leader has taken over when it goes on, or
// it fails.
func (in *incident) aim() bool {
	m, kinds := in.newMarksman(), aimedFaults(in.cluster)
	var blows sync.WaitGroup
	defer blows.Wait()
	return in.atSeams(m.striker, func(c call) callFate {
		if !m.hits(c) {
			return callFate{}
		}
		blow := &incident{
			fault: pick(m.random, kinds...), witness: in.witness, cluster: in.cluster,
			random: rand.New(rand.NewPCG(m.random.Uint64(), 0)), length: between(m.random, 500*time.Millisecond, max(in.scale(10*time.Second), 3*time.Second)),
		}
		in.cluster.Logf("%s: %s at %v from %v", in.name, blow.name, c.callKind, c.from)
		blows.Go(func() {
			servers := in.cluster.Servers()
			if i := slices.IndexFunc(servers, func(s *Server) bool { return s.ip == c.from }); i >= 0 && blow.random.IntN(4) != 0 {
				blow.target = servers[i]
			}
			blow.begin()
		})
		if c.possible &^= buggify.Broken; c.possible != 0 && m.random.IntN(3) == 0 {
			return someFailure(m.random, c.possible, blow.length)
		}
		if m.random.IntN(2) == 0 {
			return m.hold(c)
		}
		return callFate{delay: time.Millisecond}
	})
}
