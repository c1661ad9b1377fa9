package sim

import (
	"bytes"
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
	"ursula/core/cold/manifest"
	"ursula/integration/wire"
)

// operatorPrefix begins the names of actions, as features and as the statistics that count the completed ones.
const operatorPrefix = "operator/"

// operator changes a cluster through the admin API while faults happen. Each change must complete, and
// the clients' history shows whether it lost anything.
type operator struct {
	*Cluster
	load   *load
	random *rand.Rand

	store   string // URL of the shared object store; "" for the nodes' disks
	stores  int    // used so far
	backup  string // the newest one; "" if there is none
	backups int
	deleted []string // names of backups
	saved   []byte   // what sampleStream had when that backup was requested
}

// sampleStream is a stream of the clients that only grows.
const sampleStream = "lasting/0"

func newOperator(c *Cluster, l *load) *operator {
	return &operator{Cluster: c, load: l, random: c.Plan.Rand("operator"), store: c.Plan.Config.Cold.Store.URL}
}

// action is something that an operator does to a running cluster.
type action struct {
	name     string
	possible bool
	run      func() error
}

func (o *operator) actions() []action {
	nodes := len(o.Nodes())
	return []action{
		{"join", nodes > 1 && nodes <= o.Plan.Nodes && (o.store != "" || nodes < 5), o.join},
		{"leave", nodes > 3, o.leave},
		{"replace a disk", nodes > 1, o.replaceDisk},
		{"drain", nodes > 1, o.drain},
		{"rolling restart", nodes > 1, func() error { return o.restartAll(func(*Server) {}) }},
		{"store migration", true, o.migrate},
		{"backup", o.store != "", o.createBackup},
		{"bit rot", nodes > 1, o.outliveRot},
		{"upgrade", slices.ContainsFunc(o.Nodes(), isOld), o.upgrade},
	}
}

// operatorKinds returns everything that the operator counts.
func operatorKinds() []string {
	kinds := []string{"split", "rollback", "restore", "recover", "restore of a backup"}
	for _, a := range (&operator{Cluster: new(Cluster)}).actions() {
		kinds = append(kinds, a.name)
	}
	return kinds
}

// run takes the actions of the plan's mix until ctx ends.
func (o *operator) run(ctx context.Context) {
	var kinds []string
	for _, a := range o.actions() {
		if a.name != "upgrade" && (a.possible || a.name == "leave" && o.Plan.Nodes > 1) {
			kinds = append(kinds, a.name)
		}
	}
	kinds = o.choose("operator", pick(o.random, 0, 1, 2, 2, 3), kinds)
	if o.Plan.FeatureVersion != 0 && o.uses(operatorPrefix+"upgrade", 1) {
		kinds = append(kinds, "upgrade")
	}
	if slices.Contains(kinds, "leave") != slices.Contains(kinds, "join") && o.uses(operatorPrefix+"join and leave", 2) {
		kinds = append(kinds, "join", "leave") // each makes the other possible again
	}
	patient := !o.uses(operatorPrefix+"impatience", 2)
	for sleep(ctx, between(o.random, time.Second, 30*time.Second)) && !o.Failed() {
		possible := slices.DeleteFunc(o.actions(), func(a action) bool { return !a.possible || !slices.Contains(kinds, a.name) })
		if len(possible) == 0 {
			continue
		}
		a := pick(o.random, possible...)
		var err error
		if patient || o.random.IntN(3) == 0 { // as the manual asks before each change
			resume := o.Quiet()
			err = o.AwaitHealthy()
			resume()
		}
		if err == nil {
			o.Logf("operator begins: %s", a.name)
			o.load.disturb("operator", true)
			o.load.burst()
			err = a.run()
			o.load.disturb("operator", false)
		}
		if err != nil {
			o.Fail(fmt.Errorf("%s: %w", a.name, err))
			return
		}
		o.Logf("operator ends: %s", a.name)
		o.Count(operatorPrefix+a.name, 1)
	}
}

func (o *operator) join() error {
	s := o.AddNode()
	useStore(s, o.store)
	if err := o.AddMember(s); err != nil {
		return err
	}
	o.load.serve(o.Servers())
	return nil
}

// leave removes a node that runs, or one that is lost.
func (o *operator) leave() error {
	s, err := o.victim()
	if err != nil {
		return err
	}
	defer s.Reserve()()
	if o.random.IntN(2) == 0 {
		s.Wipe()
	}
	if err := o.RemoveMember(s); err != nil {
		return err
	}
	o.Remove(s)
	o.load.serve(o.Servers())
	for _, edge := range o.Edges() {
		release := edge.Reserve()
		edge.SetPeers(o.Nodes()...)
		release()
	}
	return nil
}

// victim returns a node whose disk may be lost. Even an impatient operator waits until no group depends on one disk.
func (o *operator) victim() (*Server, error) {
	return pick(o.random, o.Nodes()...), o.Await(admin.AllVoters)
}

func (o *operator) replaceDisk() error {
	s, err := o.victim()
	if err != nil {
		return err
	}
	release := sync.OnceFunc(s.Reserve())
	defer release()
	return o.ReplaceDisk(s, release)
}

func (o *operator) drain() error {
	s := pick(o.random, o.Nodes()...)
	list, err := o.change("drain", s, func(ctx context.Context, a *admin.Client) (uint64, error) { return a.Drain(ctx, s.ID) })
	if err == nil {
		err = o.Await(admin.Drained(s.ID, list))
	}
	if err == nil {
		list, err = o.change("undrain", s, func(ctx context.Context, a *admin.Client) (uint64, error) { return a.Undrain(ctx, s.ID) })
	}
	if err != nil {
		return err
	}
	return o.Await(admin.Undrained(s.ID, list))
}

// restartAll restarts the nodes by a rollout, and then the edges, each after a call of configure.
// Faults of the network and the object store go on meanwhile.
func (o *operator) restartAll(configure func(*Server)) error {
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
		Save: func(rollout.Plan) error { return nil }, Timeout: operatorPatience, Pause: time.Second,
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

// migrate moves the cold objects to a new object store or to the nodes' disks, and purges the former
// store. Whatever was not copied is then lost.
func (o *operator) migrate() error {
	o.stores++
	toDisks := o.store != "" && len(o.Nodes()) <= 3 && o.random.IntN(3) == 0
	if o.store = fmt.Sprint("s3://simulation/store-", o.stores); toDisks {
		o.store, o.backup = "", ""
	}
	if err := o.restartAll(func(s *Server) { useStore(s, o.store) }); err != nil {
		return err
	}
	for _, s := range o.Nodes() {
		err := o.persist("purge the former stores of "+s.ID, func(ctx context.Context) error {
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
			return errors.Join(fmt.Errorf("it still has %+v", former), err)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// createBackup replaces the last backup with a new one.
func (o *operator) createBackup() error {
	err := o.persist("read "+sampleStream, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
		defer cancel()
		client := pick(o.random, o.Nodes()...).Wire()
		defer client.Forget()
		reply, err := client.ReadAll(ctx, sampleStream)
		if o.saved = reply.Body; err == nil && !reply.OK() {
			err = errors.New(reply.String())
		}
		return err
	})
	last := o.backup
	o.backups++
	o.backup = fmt.Sprint("backup-", o.backups)
	if err = errors.Join(err, o.CreateBackup(o.backup)); err != nil || last == "" {
		return err
	}
	o.deleted = append(o.deleted, last)
	return o.DeleteBackup(last)
}

// backupsIn returns the sorted names of the backups of which a store has any part.
func (c *Cluster) backupsIn(url string) (names []string, err error) {
	store, err := c.OpenStore(context.Background(), coldstore.Description{URL: url})
	if err != nil {
		return nil, err
	}
	ids, err := manifest.Backups(context.Background(), store, 1)
	for _, id := range ids {
		names = append(names, id.Name)
	}
	return names, err
}

// finish compares the replicas, stops the cluster, and lets the clients check a node that is created
// from what is left.
func (o *operator) finish(ctx context.Context) error {
	if err := o.AwaitHealthy(); err != nil {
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
	o.watch = nil // the successor begins new logs
	if o.store != "" {
		if err := o.VerifyStore(o.store); err != nil {
			return err
		}
	}
	successor, err := o.succeed(ctx)
	if err != nil {
		return err
	}
	if err := o.load.Restored(ctx, successor.Wire()); err != nil || o.backup == "" {
		return err
	}
	return o.checkBackup(ctx, successor)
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

// checkBackup restores the newest backup. It must have what was acknowledged before it was requested,
// and nothing that the cluster did not have.
func (o *operator) checkBackup(ctx context.Context, s *Server) error {
	const to = "s3://simulation/restored"
	final, err := wire.Patient{Client: s.Wire()}.ReadAll(ctx, sampleStream)
	if err != nil {
		return err
	}
	s.Stop()
	disk, _, err := o.Restore(s, o.store, "--backup", o.backup, "--to", to)
	if err == nil {
		err = startAlone(ctx, s, disk, to)
	}
	if err != nil {
		return err
	}
	got, err := wire.Patient{Client: s.Wire()}.ReadAll(ctx, sampleStream)
	if err != nil || !got.OK() || !bytes.HasPrefix(got.Body, o.saved) || !bytes.HasPrefix(final.Body, got.Body) {
		return fmt.Errorf("%s has %d bytes of %s (status %d, %v), want a prefix of %d to %d bytes",
			o.backup, len(got.Body), sampleStream, got.Status, err, len(o.saved), len(final.Body))
	}
	o.Count(operatorPrefix+"restore of a backup", 1)
	return nil
}
