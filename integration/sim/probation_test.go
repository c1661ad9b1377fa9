package sim

import (
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"testing"
	"time"

	"ursula/control/placement"
)

// A freezing machine stops for freezeLength in every freezePeriod: too briefly to be slow, but long
// enough for elections.
const freezeLength, freezePeriod = 4 * time.Second, 15 * time.Second

// freeze holds all traffic of a machine, since goroutines cannot be stopped.
func (c *Cluster) freeze(s *Server) (thaw func() bool) {
	return c.network.add(rule{hold: true, match: func(from, to netip.Addr) bool { return from == s.ip || to == s.ip }})
}

// blockDials keeps a server from having connections of its own to the others, which still reach it.
func (c *Cluster) blockDials(s *Server) (heal func() bool) {
	heal = c.network.add(rule{ignore: true, match: func(from, _ netip.Addr) bool { return from == s.ip }})
	c.network.resetDialed(s.ip)
	return heal
}

func (in *incident) freezeAgainAndAgain() (met bool) {
	s := in.anyServer()
	in.cluster.Logf("%s: %s", in.name, s)
	for {
		thaw := in.cluster.freeze(s)
		sleep(in.lasting, freezeLength)
		if met = thaw() || met; !sleep(in.lasting, freezePeriod-freezeLength) {
			return met
		}
	}
}

func (in *incident) cannotDial() bool {
	s := in.anyServer()
	in.cluster.Logf("%s: %s", in.name, s)
	heal := in.cluster.blockDials(s)
	in.wait()
	return heal()
}

// playBalanced runs a scenario on three nodes that have led one group each for a while.
func playBalanced(t *testing.T, scenario func(*scene)) {
	p := scenePlan(3)
	p.Config.Groups = 3
	play(t, p, func(s *scene) {
		s.write(1)
		s.awaitBalance()
		time.Sleep(15 * time.Second)
		scenario(s)
		s.requireWritten()
	})
}

func (s *scene) awaitBalance() {
	for _, n := range s.Nodes() {
		s.await(func() error { return s.leads(n, true) })
	}
}

// sentTo counts the transfers to a node that the others have logged, with or without success.
func (s *scene) sentTo(n *Server) (count int) {
	transfer := regexp.MustCompile(`transfer (member=)?` + n.ID + ` `)
	for _, other := range s.others(n) {
		count += len(transfer.FindAllString(other.Log(), -1))
	}
	return count
}

// requireBlamed wants the status of a node to name the given members as slow or on probation, and
// no others.
func (s *scene) requireBlamed(asked *Server, want ...string) {
	status, err := s.Admin(asked).Status(context.Background())
	s.must(err)
	for _, m := range status.Members {
		if (m.Health.Condition != placement.Condition{}) != slices.Contains(want, m.ID) {
			s.must(fmt.Errorf("%s says of %s: %q; want only %v named", asked, m.ID, m.Health.Notes(), want))
		}
	}
}

// TestLeadershipAvoidsANodeThatCannotDial also drains a healthy node, whose groups have only one
// place to go.
func TestLeadershipAvoidsANodeThatCannotDial(t *testing.T) {
	playBalanced(t, func(s *scene) {
		sick := s.leader()
		others, before := s.others(sick), s.sentTo(sick)
		s.blockDials(sick)
		time.Sleep(20 * time.Second)
		settled := s.sentTo(sick)
		for range 12 {
			s.must(s.serveBy(time.Now().Add(time.Second), others...))
			time.Sleep(5 * time.Second)
		}
		// A transfer that fails takes an election timeout, and the node knows of its fault after 6
		// s.
		if sent := s.sentTo(sick); sent > settled || sent-before > 12 {
			s.must(fmt.Errorf("%s was sent %d leaderships in 20 s, and %d later", sick, settled-before, sent-settled))
		}
		s.requireBlamed(others[0], sick.ID)
		_, err := s.Admin(others[0]).Drain(context.Background(), others[0].ID)
		s.must(err)
		s.by(time.Now().Add(resumeLimit), func() error { return s.leads(others[0], false) })
		sick.Kill() // it cannot read
	})
}

// TestLeadershipAvoidsANodeThatFreezes lasts through probations of 30 s, 60 s and most of 120 s.
// The node loses its group twice before the first, and once after each.
func TestLeadershipAvoidsANodeThatFreezes(t *testing.T) {
	playBalanced(t, func(s *scene) {
		sick := s.leader()
		before, led := s.sentTo(sick), 0
		for range 15 {
			if s.leads(sick, true) == nil {
				led++
			}
			thaw := s.freeze(sick)
			time.Sleep(freezeLength)
			thaw()
			time.Sleep(freezePeriod - freezeLength)
		}
		// It gets a group when a probation ends, and after each loss until that is classified. Both
		// peers may send one.
		if sent := s.sentTo(sick) - before; led > 5 || sent > 14 {
			s.must(fmt.Errorf("%s was sent %d leaderships, and led at %d of 15 freezes", sick, sent, led))
		}
		s.requireBlamed(s.others(sick)[0], sick.ID)
	})
}

// TestOnlyCrashesCauseAProbation restarts each node twice in order, and then kills one twice. All
// runs are too long for a crash loop.
func TestOnlyCrashesCauseAProbation(t *testing.T) {
	playBalanced(t, func(s *scene) {
		restart := func(n *Server, end func()) {
			s.awaitBalance()
			end()
			n.Start()
			s.must(n.AwaitReady(context.Background()))
			time.Sleep(15 * time.Second)
		}
		for _, n := range slices.Concat(s.Nodes(), s.Nodes()) {
			restart(n, n.Stop)
			s.requireBlamed(n)
		}
		sick := s.Nodes()[0]
		restart(sick, sick.Kill)
		s.requireBlamed(sick)
		time.Sleep(20 * time.Second)
		restart(sick, sick.Kill)
		s.requireBlamed(sick, sick.ID)
		s.must(s.leads(sick, false))
		s.awaitBalance()
	})
}

// TestAMemberMayPassALeadershipOn sends a node more than its share, so that it returns groups
// before their sender looks.
func TestAMemberMayPassALeadershipOn(t *testing.T) {
	playBalanced(t, func(s *scene) {
		heir := s.Nodes()[1]
		for i := range uint32(12) {
			s.await(func() error { return s.Admin(heir).Transfer(context.Background(), i%3, heir.ID) })
			time.Sleep(5 * time.Second)
			s.requireBlamed(heir)
		}
	})
}
