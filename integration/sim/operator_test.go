package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/control/admin"
	"ursula/control/rollout"
)

// operatorPrefix begins the names of actions, as features and as the statistics that count the
// completed ones.
const operatorPrefix = "operator/"

// operator changes a cluster through the admin API while faults happen. Each change must complete,
// and the clients' history shows whether it lost anything.
type operator struct {
	*Cluster
	load   *load
	random *rand.Rand

	store    string        // URL of the shared object store; "" for the nodes' disks
	stores   int           // used so far
	replicas int           // the members' setting
	departed *Server       // a sick node that is no member any more, but still runs
	edges    chan struct{} // see lockEdges

	backups map[string]*backup // by kind
	named   int                // backups so far
	deleted []string           // names of backups
	samples []sampled          // for scheduled backups, oldest first
}

func newOperator(c *Cluster, l *load) *operator {
	o := &operator{
		Cluster: c, load: l, random: c.Plan.Rand("operator"), replicas: c.Plan.Config.Cluster.Replicas,
		edges: make(chan struct{}, 1), backups: map[string]*backup{},
	}
	if store := c.Plan.Config.Cold.Store; store.Shared() {
		o.store = store.URL
	}
	if c.Plan.Grows {
		// The second machine exists from now on, so that the seed draws faults of links too.
		o.newNode()
	}
	return o
}

// action is something that an operator does to a running cluster.
type action struct {
	name     string
	possible bool
	run      func() error
	effect   effect
}

// effect says whether requests may fail during an action.
type effect bool

const disturbing, unnoticed effect = true, false

func (o *operator) actions() []action {
	nodes, shared := len(o.Nodes()), o.store != ""
	return []action{
		{"join", nodes > 1 && nodes <= max(o.Plan.Nodes, 3) && o.hasRoom(), o.join, disturbing},
		{"leave", nodes > 3, o.expel(o.RemoveMember), disturbing},
		{"replace a disk", nodes > 1, o.replaceDisk, disturbing},
		{"replace a node", nodes > 1 && o.hasRoom(), o.expel(o.replaceNode), disturbing},
		{"delete a member list", nodes > 1, o.deleteMemberList, disturbing},
		{"drain", nodes > 1, o.drain, disturbing},
		{"transfer", nodes > 1, o.transfer, disturbing},
		{"new edge", len(o.Edges()) > 0, o.replaceEdge, disturbing},
		{"rolling restart", nodes > 1, func() error { return o.restartAll(func(*Server) {}) }, disturbing},
		{"store migration", true, o.migrate, disturbing},
		{"backup", shared, func() error { return o.keepBackup(namedBackup) }, unnoticed},
		{"copy a backup", shared, o.copyBackup, unnoticed},
		{"copy the data directories", !shared, o.copyDisks, unnoticed},
		{"compare the replicas", nodes > 1, o.CompareReplicas, unnoticed},
		// Many saturated groups take too long.
		{"scrub", o.Plan.UploadTime == 0 || o.Plan.Nodes == 1, o.scrub, unnoticed},
		{"bit rot", nodes > 1, o.outliveRot, disturbing},
		{"upgrade", slices.ContainsFunc(o.Nodes(), isOld), o.upgrade, disturbing},
	}
}

// operatorStatistics returns everything that the operator counts in a fixed run.
func operatorStatistics() (names []string) {
	o := &operator{Cluster: new(Cluster)}
	restores := []string{"restore", "recover", "restore of a " + namedBackup, "restore of a " + newestScheduled}
	for _, kind := range append(restores, "split", "rollback") {
		names = append(names, operatorPrefix+kind)
	}
	for _, a := range o.actions() {
		names = append(names, operatorPrefix+a.name)
	}
	for _, a := range o.actionsBeside(nil) {
		names = append(names, besidePrefix+a.name)
	}
	for _, store := range growthStores() {
		names = append(names, growthPrefix+store)
	}
	return append(names, churnMode, churnPrefix+churnSplits, churnPrefix+churnSnapshots, churnPrefix+churnEdges)
}

// run takes the actions of the plan's mix until ctx ends.
func (o *operator) run(ctx context.Context) {
	if growth := growthOf(o.Plan.Mix); o.Plan.Grows && o.uses(growthPrefix+growth, growthShare) {
		sleep(ctx, between(o.random, 5*time.Second, 25*time.Second))
		o.perform(growthPrefix, action{growth, true, o.grow, disturbing})
	}
	kinds, pause, patient := o.chooseActions(), 30*time.Second, !o.uses(operatorPrefix+"impatience", 2)
	if o.uses(churnMode, churnShare) {
		var beside sync.WaitGroup
		defer beside.Wait()
		beside.Go(func() { o.churn(ctx) })
		kinds, pause, patient = append(kinds, "join", "leave", "replace a node"), 2*time.Second, false
		o.Count(churnMode, 1)
	}
	for sleep(ctx, between(o.random, pause/30, pause)) && !o.Failed() {
		possible := slices.DeleteFunc(o.actions(), func(a action) bool { return !a.possible || !slices.Contains(kinds, a.name) })
		if len(possible) == 0 {
			continue
		}
		a := pick(o.random, possible...)
		if patient || o.random.IntN(3) == 0 { // as the manual asks before each change
			resume := o.Quiet()
			err := o.AwaitHealthy()
			if resume(); err != nil {
				o.Fail(fmt.Errorf("before %s: %w", a.name, err))
				return
			}
		}
		o.perform(operatorPrefix, a)
	}
}

// chooseActions returns the names of the actions of the plan's mix.
func (o *operator) chooseActions() (kinds []string) {
	for _, a := range o.actions() {
		if a.name != "upgrade" && (a.possible || a.name == "leave" && len(o.Nodes()) > 1) {
			kinds = append(kinds, a.name)
		}
	}
	kinds = o.choose("operator", pick(o.random, 0, 2, 3, 3, 5), kinds)
	if o.Plan.FeatureVersion != 0 && o.uses(operatorPrefix+"upgrade", 1) {
		kinds = append(kinds, "upgrade")
	}
	if slices.Contains(kinds, "leave") != slices.Contains(kinds, "join") && o.uses(operatorPrefix+"join and leave", 2) {
		kinds = append(kinds, "join", "leave") // each makes the other possible again
	}
	return kinds
}

// perform takes an action, which must complete, and counts it under a prefix.
func (o *operator) perform(prefix string, a action) {
	o.Logf("operator begins: %s", a.name)
	if a.effect == disturbing {
		o.load.disturb("operator", true)
		defer o.load.disturb("operator", false)
	}
	o.load.burst()
	if err := a.run(); err != nil {
		o.Fail(fmt.Errorf("%s: %w", prefix+a.name, err))
		return
	}
	o.Logf("operator ends: %s", a.name)
	o.Count(prefix+a.name, 1)
}

// scrub removes deleted bytes at once. It gets more time than other actions, because a saturated
// node rewrites one object in a round.
func (o *operator) scrub() error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*operatorTimeout)
	defer cancel()
	return o.retryStep("scrub", func(context.Context) error {
		var last string
		_, err := o.Admin().Scrub(ctx, func(progress string) { last = progress })
		if err != nil {
			return fmt.Errorf("%s: %w", last, err)
		}
		return nil
	})
}

// restartAll restarts the nodes by a rollout, and then the edges, each after a call of configure.
// Faults of the network and the object store go on meanwhile.
func (o *operator) restartAll(configure func(*Server)) error {
	defer o.lockEdges()()
	resume := o.Quiet()
	for _, s := range o.Servers() {
		defer s.Reserve()()
	}
	resume()
	byHand := o.Edges()
	if nodes := o.Nodes(); len(nodes) == 1 {
		byHand = nodes
	} else if err := o.rollOut(configure); err != nil {
		return err
	}
	for _, s := range byHand {
		s.Stop()
		configure(s)
		s.Start()
		if err := s.AwaitReady(context.Background()); err != nil {
			return err
		}
	}
	return nil
}

func (o *operator) rollOut(configure func(*Server)) error {
	var nodes []rollout.Node
	for _, s := range o.Nodes() {
		nodes = append(nodes, rollout.Node{ID: s.ID, Admin: s.AdminURL()})
	}
	executor := rollout.Executor{
		Cluster: o.Admin(), Nodes: supervisor{rollout.Processes{Secret: secret(o.Nodes())}, o.Cluster, configure},
		Save: func(rollout.Plan) error { return nil }, Timeout: operatorTimeout, Pause: time.Second,
		Progress: func(progress string) {
			o.Logf("rollout: %s", progress)
			o.load.burst()
		},
	}
	return executor.Run(context.Background(), rollout.New(nodes, "start"))
}

// supervisor starts the processes of a rollout.
type supervisor struct {
	rollout.Processes
	cluster   *Cluster
	configure func(*Server)
}

func (v supervisor) Start(_ context.Context, n rollout.Node, _ string) error {
	nodes := v.cluster.Nodes()
	s := nodes[slices.IndexFunc(nodes, func(s *Server) bool { return s.ID == n.ID })]
	s.Stop() // waits for the end of the shutdown
	if err := s.Err(); err != nil {
		v.cluster.Fail(fmt.Errorf("%s did not stop cleanly: %w", s, err))
	}
	v.configure(s)
	s.Start()
	return nil
}

func useStore(s *Server, url string) {
	s.Config.Cold.Store, s.Config.Cold.Local = coldstore.Description{URL: url}, url == "" && !s.edge
}

// migrate moves the cold objects to a new object store or to the nodes' disks, and purges the
// former store. Whatever was not copied is then lost.
func (o *operator) migrate() error {
	o.stores++
	toDisks := o.store != "" && len(o.Nodes()) <= 5 && o.Plan.UploadTime == 0 && o.random.IntN(3) == 0
	if toDisks && len(o.Nodes()) > o.replicas {
		if err := o.replicateToAll(); err != nil {
			return err
		}
	}
	if o.store = fmt.Sprint("s3://simulation/store-", o.stores); toDisks {
		o.store = ""
	}
	o.moveBackups()
	if err := o.restartAll(func(s *Server) { useStore(s, o.store) }); err != nil {
		return err
	}
	for _, s := range o.Nodes() {
		err := o.retryStep("purge the former stores of "+s.ID, func(ctx context.Context) error {
			former, err := o.Admin(s).FormerStores(ctx)
			if err != nil || len(former) == 0 {
				return err
			}
			purge := admin.PurgeRequest{Store: former[0].Store, WithBackups: toDisks}
			if strings.HasPrefix(purge.Store, "s3://") {
				names, err := o.backupsIn(purge.Store)
				if err != nil {
					return err
				}
				// A former store keeps a backup that was deleted after the cluster left it.
				purge.WithBackups = toDisks || slices.ContainsFunc(names, func(name string) bool { return slices.Contains(o.deleted, name) })
			}
			_, err = o.Admin(s).Purge(ctx, purge)
			// A leader may save its roots in the former store after other groups have left it.
			// Those groups do not note the backup, so their parts stay behind, and the purge asks
			// for consent. It also asks for a scheduled backup that rotation has deleted since.
			if asksConsent(err, "before-loss-") || asksConsent(err, scheduledPrefix) {
				o.Logf("operator: %v", err)
				purge.WithBackups = true
				_, err = o.Admin(s).Purge(ctx, purge)
			}
			return errors.Join(fmt.Errorf("it still has %+v", former), err)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// asksConsent reports whether a purge was refused for a backup whose name has a prefix.
func asksConsent(err error, prefix string) bool {
	return err != nil && strings.Contains(err.Error(), "a named backup (backups/"+prefix)
}

// replicateToAll makes every member a voter of every group, as a cluster must before it leaves S3.
func (o *operator) replicateToAll() error {
	o.replicas = 5
	if err := o.restartAll(func(s *Server) { s.Config.Cluster.Replicas = o.replicas }); err != nil {
		return err
	}
	return o.Await(func(status admin.Status) (bool, string) {
		for _, m := range status.Members {
			if m.Votes < len(status.Groups) {
				return false, fmt.Sprintf("node %s votes in %d of %d groups", m.ID, m.Votes, len(status.Groups))
			}
		}
		return admin.Healthy(status)
	})
}

// finish compares the replicas, stops the cluster, and lets the clients check a node that is
// created from what is left.
func (o *operator) finish(ctx context.Context) error {
	if err := o.AwaitHealthy(); err != nil {
		return err
	}
	if err := o.awaitSchedule(); err != nil {
		return err
	}
	status, err := o.Admin().AnyStatus(ctx)
	if err == nil && len(o.Nodes()) > 1 {
		err = o.CompareReplicas()
	}
	if err != nil {
		return err
	}
	o.Count(operatorPrefix+"split", len(status.Groups)-o.Plan.Config.Groups)
	var stopping sync.WaitGroup
	for _, s := range o.Servers() {
		stopping.Go(s.Stop)
	}
	stopping.Wait()
	if o.store != "" {
		if err := errors.Join(o.VerifyStore(o.store), o.adoptScheduled()); err != nil {
			return err
		}
	}
	successor, err := o.succeed(ctx)
	if err != nil {
		return err
	}
	if err := o.load.Restored(ctx, successor.Wire()); err != nil {
		return err
	}
	return o.checkBackups(ctx, successor)
}

// succeed starts a standalone node from the object store, or from all disks but one.
func (o *operator) succeed(ctx context.Context) (*Server, error) {
	var disks []*Disk
	for _, s := range o.Nodes() {
		disks = append(disks, s.FS())
	}
	o.random.Shuffle(len(disks), func(i, j int) { disks[i], disks[j] = disks[j], disks[i] })
	s, how := o.AddNode(), "recover"
	create := func() (*Disk, string, error) { return o.Recover(s, disks[:max(len(disks)-1, 1)]) }
	if o.store != "" && o.Plan.Seed%3 != 0 { // not drawn, so that the fixed seeds always have both
		how, create = "restore", func() (*Disk, string, error) { return o.Restore(s, o.store) }
	}
	disk, _, err := create()
	if err != nil {
		return nil, err
	}
	o.Count(operatorPrefix+how, 1)
	return s, startAlone(ctx, s, disk, o.store)
}

func startAlone(ctx context.Context, s *Server, disk *Disk, store string) error {
	s.SetFS(disk)
	s.SetPeers()
	useStore(s, store)
	s.Config.Groups = 0
	s.Start()
	return s.AwaitReady(ctx)
}
