package sim

import (
	"cmp"
	"context"
	"fmt"
	"testing"
	"time"

	"ursula/control/admin"
	"ursula/core/base/feature"
	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// describe tells a history when incarnations may change, and when they must. It returns a violation
// for each suspect start that had no reason. at converts to the history's clock.
func (s *suspicions) describe(h *linear.History, at func(time.Time) time.Duration) (violations []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var from time.Duration
	for _, e := range s.episodes {
		if begins := at(e.from); from < begins {
			h.Trusted = append(h.Trusted, linear.Span{From: from, To: begins})
		}
		from = max(from, at(cmp.Or(e.to, time.Now())))
	}
	h.Trusted = append(h.Trusted, linear.Span{From: from, To: at(time.Now())})
	for _, moment := range s.losses {
		h.Losses = append(h.Losses, at(moment))
	}
	for _, line := range s.unfounded {
		violations = append(violations, "a start is suspect without a reason: "+line)
	}
	return violations
}

// incarnations appends to a stream of each group, and returns the incarnations of the new bytes.
func (s *scene) incarnations() (all string) {
	for group := range uint32(s.Plan.Config.Groups) {
		name := s.namesIn(group, "probe", 1)[0]
		node := wire.Patient{Client: s.client(s.living()[0])}
		s.succeed(node.Create(context.Background(), name, nil))
		all += fmt.Sprint(" ", incarnationIn(s.succeed(node.Append(context.Background(), name, []byte("x"))).Next()))
	}
	return all
}

// TestOrdinaryStartsChangeNoIncarnation ends nodes in each way that cannot lose an acknowledged
// append. The seeds cannot demand as much of a power cut, beside which a peer may be silent.
func TestOrdinaryStartsChangeNoIncarnation(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
			p := scenePlan(nodes)
			p.Config.Groups, p.FeatureVersion = 2, feature.Renewal-1
			play(t, p, func(s *scene) {
				first := s.incarnations()
				requireSame := func(after string) {
					if now := s.incarnations(); now != first {
						s.must(fmt.Errorf("after %s the incarnations are%s, want%s", after, now, first))
					}
				}
				restart := func(how string, end func(*Server), nodes ...*Server) {
					for _, n := range nodes {
						end(n)
					}
					s.restartEnded()
					requireSame(fmt.Sprint(how, " of ", nodes))
				}
				for _, n := range s.Nodes() {
					restart("an upgrade", func(n *Server) { n.Stop(); n.FeatureVersion = 0 }, n)
				}
				s.must(s.Await(func(status admin.Status) (bool, string) {
					return nodes == 1 || status.FeatureVersion == feature.Newest, fmt.Sprint("the feature version is ", status.FeatureVersion)
				}))
				restart("a stop", (*Server).Stop, s.Nodes()...)
				restart("a kill", (*Server).Kill, s.Nodes()...)
				restart("a reboot after a stop", func(n *Server) { n.Stop(); n.SetFS(n.FS().CrashClone(p.Rand("reboot"))) }, s.Nodes()...)
				if nodes == 1 {
					return
				}
				for _, n := range s.Nodes() {
					restart("a short power cut", (*Server).PowerOff, n)
				}
				for _, end := range []func(*Server){(*Server).Kill, (*Server).PowerOff} {
					restart("a failover", func(n *Server) { end(n); requireSame("the end of a leader") }, s.leader())
				}
			})
		})
	}
}

// restartEnded starts the servers that do not run, and waits until no node is suspect.
func (s *scene) restartEnded() {
	s.must(s.Start(context.Background()))
	s.await(func() error {
		s.suspects.mu.Lock()
		defer s.suspects.mu.Unlock()
		for _, e := range s.suspects.episodes {
			if e.to.IsZero() {
				return fmt.Errorf("%s has not recovered from its suspect start", e.process.server)
			}
		}
		return nil
	})
	s.must(s.AwaitHealthy())
}
