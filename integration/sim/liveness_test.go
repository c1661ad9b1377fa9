package sim

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"ursula/control/admin"
	"ursula/control/placement"
)

const (
	// livenessMode names the mode as a feature, and the statistic that counts its completed runs.
	livenessMode = "mode/liveness"
	// livenessShare is the number of seeds of which one has the mode.
	livenessShare = 4
	// permanentPrefix begins the names of the faults that stay on, as features and as statistics.
	permanentPrefix = "permanent/"
	// besidePrefix begins the names of the operator's actions beside sick nodes, likewise.
	besidePrefix = "beside sick nodes/"
)

// fitLiveness gives a plan with the liveness mode a cluster that can do without a node, and whose
// members are upgraded. Half of the clusters of five then have five voters in each group, so that
// they can do without two.
func fitLiveness(p Plan) Plan {
	if !p.Mix.Has(livenessMode, livenessShare) {
		return p
	}
	r := p.Rand("liveness plan")
	if p.FeatureVersion = 0; p.Nodes == 1 {
		p.Nodes, p.Edges = 3, pick(r, 0, 1)
	}
	if p.Nodes == 5 && r.IntN(2) == 0 {
		p.Config.Cluster.Replicas = 5
	}
	return p
}

// outlast is the liveness mode. A minority of the nodes gets faults that stay on, during a last
// episode of the ordinary ones. From its end on, the clients use the other nodes and the edges, and
// treat the cluster as healthy.
func (l *load) outlast(e *episodes, op *operator) error {
	c, r := l.cluster, l.cluster.Plan.Rand("liveness")
	kinds := c.chooseFaults("permanent", nodeFaults(), pick(r, 1, 1, 2, 3))
	if len(kinds) == 0 {
		return nil
	}
	var status admin.Status
	healthy := func(s admin.Status) (bool, string) {
		status = s
		return admin.Healthy(s)
	}
	if err := c.Await(healthy); err != nil {
		return err
	}
	groups, placed := status.Groups, status.Placement
	sick := minority(r, c.Nodes(), groups)
	if len(sick) > 1 { // a placement that is still changing may give a group to both
		time.Sleep(5 * time.Second)
		if err := c.Await(healthy); err != nil {
			return err
		}
		if status.Placement != placed {
			sick = sick[:1]
		}
	}
	c.Logf("liveness: %v stay sick", sick)
	l.disturb(livenessMode, true)
	lasting, cure := context.WithCancel(context.Background())
	var begun, incidents, working sync.WaitGroup
	var releases []func()
	for _, s := range sick {
		releases = append(releases, s.Reserve())
		s.sick.Store(true)
		in, begins := e.newIncident(pick(r, kinds...), calm), between(r, 100*time.Millisecond, 10*time.Second)
		in.patient, in.lasting = s, lasting
		begun.Go(func() { time.Sleep(begins + time.Second) })
		incidents.Go(func() {
			time.Sleep(begins)
			in.run()
		})
	}
	// A node with a damaged index is not healthy. And if a third node of five is away, its groups
	// may move to both sick ones.
	e.coarse = slices.DeleteFunc(e.coarse, func(f fault) bool { return f.name == damagedIndexFault })
	if len(sick) == 1 || !slices.ContainsFunc(groups, func(g placement.GroupStatus) bool { return len(g.Voters) < len(c.Nodes()) }) {
		e.runOne()
	}
	begun.Wait()

	c.Logf("liveness: all but %v are healthy", sick)
	l.dismiss(sick...)
	l.disturb(livenessMode, false)
	working.Go(func() {
		for l.burst(); sleep(lasting, between(r, 200*time.Millisecond, 5*time.Second)); {
			l.burst()
		}
	})
	op.workBeside(sick, unnoticed)
	for !c.Failed() && l.undisturbed() < calm+c.Plan.Length*2/3 {
		time.Sleep(time.Second)
	}
	op.workBeside(sick, disturbing)

	c.Logf("liveness: %v recover", sick)
	l.disturb(livenessMode, true)
	defer l.disturb(livenessMode, false)
	cure()
	working.Wait()
	incidents.Wait()
	for i, s := range sick {
		if s.sick.Store(false); s == op.departed {
			op.retire(s)
		} else {
			s.Start()
			l.admit(s)
		}
		releases[i]()
	}
	c.requireRecovery()
	c.Count(livenessMode, 1)
	return nil
}

// actionsBeside returns what the operator does while some nodes stay sick. It changes the members
// only beside a single one, because the groups of one might move to the other. It does not scrub or
// compare replicas, which needs all disks.
func (o *operator) actionsBeside(sick []*Server) []action {
	dispensable := len(sick) == 1 && o.departed == nil && !o.holdsBackup(sick[0])
	expel := func(depart func(*Server) error) func() error {
		return func() error {
			o.departed = sick[0]
			return depart(sick[0])
		}
	}
	return []action{
		{"backup", o.store != "", func() error { return o.keepBackup(namedBackup) }, unnoticed},
		{"new edge", len(o.Edges()) > 0, o.replaceEdge, disturbing},
		{"drain", true, o.drain, disturbing},
		{"replace a node", dispensable && o.hasRoom(), expel(o.replaceNode), disturbing},
		{"remove a node", dispensable, expel(o.RemoveMember), disturbing},
	}
}

// workBeside takes those actions of the mix that have an effect, beside sick nodes.
func (o *operator) workBeside(sick []*Server, e effect) {
	for i := range o.actionsBeside(sick) {
		if a := o.actionsBeside(sick)[i]; a.effect == e && a.possible && !o.Failed() && o.uses(besidePrefix+a.name, 2) {
			o.perform(besidePrefix, a)
		}
	}
}

// undisturbed returns the time since the last disturbance ended.
func (l *load) undisturbed() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.disturbed)
}

// minority draws as many nodes as leave each group a majority of its voters. A node with damaged
// files comes first.
func minority(r *rand.Rand, nodes []*Server, groups []placement.GroupStatus) (sick []*Server) {
	r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	if i := slices.IndexFunc(nodes, (*Server).hasDamage); i >= 0 {
		nodes[0], nodes[i] = nodes[i], nodes[0]
	}
	lost := make([]int, len(groups))
	for _, s := range nodes {
		next, spared := slices.Clone(lost), 2*(len(sick)+1) < len(nodes)
		for i, g := range groups {
			if slices.Contains(g.Voters, s.ID) {
				next[i]++
			}
			spared = spared && 2*next[i] < len(g.Voters)
		}
		if spared {
			sick, lost = append(sick, s), next
		}
	}
	return sick
}
