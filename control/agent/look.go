package agent

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"time"

	"ursula/control/admin"
	"ursula/control/agent/datadir"
	"ursula/control/membership"
	"ursula/control/rollout"
	"ursula/core/objstore"
)

// View is all that a step is decided by.
type View struct {
	Node     string
	Wanted   Wanted
	Settings Settings // that the node is to have
	Identity Identity // zero: there is none
	Machines map[string]Machine
	Lease    Lease
	Expired  bool // the holder of the lease has not shown itself for long

	Record Record   // of recoveries
	Halted string   // the recovery attempt that the process was stopped for
	Store  StoreUse // only while the node may start a cluster with an empty directory

	Directory Directory
	Journal   datadir.Journal // of a replacement of the directory's contents
	Fetched   string          // SHA-256 of the newest program that is here, "" for none
	Secured   bool            // the certificates are there, if the cluster has any
	Installed Release         // files that the next process gets; zero: never installed
	Running   Release         // that the process has for certain
	Rolling   bool            // a plan for this node is not finished

	Process Process
	Status  admin.Status // when the process is Serving
}

// Directory is the node's data directory.
type Directory struct {
	Disk    string // its id, "" while it is nobody's
	Cluster string // "" while it is part of none
	HasData bool   // it has held streams
}

// Release is what a process is started with.
type Release struct {
	Program  string `json:"program"`  // SHA-256, "" for one that the agent has not installed
	Settings string `json:"settings"` // their sum
}

// Process is how far `ursula serve` is.
type Process int

// The states of a process.
const (
	Down     Process = iota // nothing listens at the admin port
	Starting                // it listens, and does not know the cluster yet
	Serving
)

// managesMembers reports whether the node is the one that changes the members: the first that answers.
func (v View) managesMembers() bool {
	for _, m := range v.Status.Members {
		if m.Reachable && (m.State == membership.Active || m.State == membership.Draining) {
			return m.ID == v.Node
		}
	}
	return false
}

// peerWithData names another node whose data directory has held streams, "" if there is none.
func (v View) peerWithData() string {
	if ids := v.survivors(); len(ids) > 0 {
		return ids[0]
	}
	return ""
}

// foreign reports whether a machine's directory belongs to another cluster than the one in force.
func (v View) foreign(m Machine) bool { return m.Cluster != "" && m.Cluster != v.Identity.Cluster }

// memberEntry is that of this node in the newest member list of the cluster in force. The lists of a
// former cluster may have higher numbers. A report that names no cluster counts unless a list that
// does name it lacks the reporting directory.
func (v View) entry() (entry MemberEntry, known bool) {
	named := v.newestList(func(_ string, m Machine) bool { return m.Cluster != "" && !v.foreign(m) })
	newest := v.newestList(func(id string, m Machine) bool {
		return !v.foreign(m) && (m.Cluster != "" || named.List == 0 || named.Members[id].Disk == m.Disk)
	})
	entry, known = newest.Members[v.Node]
	return entry, known
}

func (v View) newestList(counts func(id string, m Machine) bool) (newest Machine) {
	for _, id := range slices.Sorted(maps.Keys(v.Machines)) {
		if m := v.Machines[id]; m.List > newest.List && counts(id, m) {
			newest = m
		}
	}
	return newest
}

// release is what the node is to run. A member gets another program when all nodes have it,
// so that a rollout does not end half way.
func (v View) release() Release {
	r := Release{Program: v.Installed.Program, Settings: v.Settings.sum()}
	alone := v.Installed == Release{} || v.Directory.Cluster == ""
	if lacking := v.missingProgram(); lacking == "" || alone && lacking != v.Node {
		r.Program = v.Fetched
	}
	return r
}

// missingProgram names a machine that does not have the program that is wanted, "" if all have it.
func (v View) missingProgram() string {
	if v.Fetched != v.Wanted.Program.SHA256 {
		return v.Node
	}
	for _, id := range slices.Sorted(maps.Keys(v.Machines)) {
		if m := v.Machines[id]; id != v.Node && m.Disk != "" && m.Program != v.Wanted.Program.SHA256 {
			return id
		}
	}
	return ""
}

// leaseTimeout is how long the holder of the lease may be silent, and leaseBeat how often it
// shows itself.
const (
	leaseTimeout = 5 * time.Minute
	leaseRenewal = time.Minute
)

// observe gathers the view. On its way it fetches the program that is wanted and tells the others
// of this machine: neither keeps the node from being started if it fails.
func (a *Agent) observe(ctx context.Context) (v View, err error) {
	v = View{Node: a.Node, Machines: map[string]Machine{}}
	if v.Wanted, err = a.wanted(ctx); err != nil {
		return v, err
	}
	v.Settings = v.Wanted.Settings(a.Node, a.Own)
	if v.Identity, v.Record, err = a.objects.identity(ctx); err != nil {
		return v, err
	}
	if a.halted != v.Record.Pending.ID {
		a.halted = ""
	}
	v.Halted = a.halted
	if v.Journal, err = a.journal(); err != nil {
		return v, err
	}
	if v.Directory, err = a.Disk.Describe(); err != nil {
		return v, err
	}
	if err = a.observeLease(ctx, &v); err != nil {
		return v, err
	}
	if _, v.Rolling, err = a.plan(); err != nil {
		return v, err
	}
	v.Process, v.Status = a.probe(ctx)
	a.fetch(ctx, v.Wanted.Program)
	a.refreshCertificates(ctx, &v)
	v.Fetched, v.Installed, v.Running = a.state.Fetched, a.state.Installed, a.state.Running
	if err = a.exchangeReports(ctx, &v); err == nil && v.mayBootstrap() {
		v.Store = a.storeUse(ctx, v.Settings)
	}
	return v, err
}

// storeTimeout bounds the check of the store of cold objects.
const storeTimeout = 15 * time.Second

// storeUse takes a store that cannot be read for unused: a cluster starts during an outage of its
// store, and its nodes refuse another cluster's store by themselves.
func (a *Agent) storeUse(ctx context.Context, s Settings) StoreUse {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	use, err := a.Cold.Use(ctx, s)
	if err != nil {
		a.logProgress("cannot check whether %s is in use: %v", s["cold"], err)
		return StoreUnused
	}
	return use
}

func (o *Options) wanted(ctx context.Context) (Wanted, error) {
	text, _, err := o.Bucket.Read(ctx, o.Wanted, maxObject)
	if err != nil {
		return Wanted{}, err
	}
	return ParseWanted(text)
}

func (a *Agent) observeLease(ctx context.Context, v *View) error {
	version, err := a.objects.read(ctx, leaseKey, &v.Lease)
	if err != nil {
		return err
	}
	if version != a.lease.version {
		a.lease = observedLease{version, time.Now()}
	}
	age := time.Since(a.lease.since)
	v.Expired = age > leaseTimeout
	if v.Lease.Holder == a.Node && age > leaseRenewal {
		return a.setLeaseHolder(ctx, v.Lease, a.Node)
	}
	return nil
}

// fetchPause is the time between two attempts to fetch a program.
const fetchPause = time.Minute

func (a *Agent) fetch(ctx context.Context, p Program) {
	if p.SHA256 == a.state.Fetched || time.Since(a.fetchFailed) < fetchPause {
		return
	}
	err := a.Files.Fetch(ctx, p)
	if err == nil {
		err = a.updateState(func(s *state) { s.Fetched = p.SHA256 })
	}
	if err != nil {
		a.fetchFailed = time.Now()
		a.logProgress("cannot fetch the program, going on with the one before: %v", err)
	}
}

// certificatePeriod is the time between two looks at the CA. Each costs a request.
const certificatePeriod = time.Hour

// refreshCertificates keeps the certificates valid, if the cluster has any.
func (a *Agent) refreshCertificates(ctx context.Context, v *View) {
	if v.Wanted.Secret == "" {
		return
	}
	if complete := a.Certificates.Complete(); !complete || time.Since(a.renewed) > certificatePeriod {
		if err := a.Certificates.Refresh(ctx, v.Wanted.Secret); err != nil {
			a.logProgress("cannot renew the certificates: %v", err)
		} else {
			a.renewed = time.Now()
		}
	}
	v.Secured = a.Certificates.Complete()
	maps.Copy(v.Settings, a.Certificates.Settings())
	a.refreshEdgeCertificate(ctx, v.Wanted)
}

// refreshEdgeCertificate keeps the certificate of edges valid, if there is a secret for it.
func (a *Agent) refreshEdgeCertificate(ctx context.Context, w Wanted) {
	if w.Edges == "" || w.Edges == a.edges && time.Since(a.edgesRenewed) < certificatePeriod {
		return
	}
	if err := a.Certificates.RefreshEdges(ctx, w.Secret, w.Edges); err != nil {
		a.logProgress("cannot renew the certificate of edges: %v", err)
		return
	}
	a.edges, a.edgesRenewed = w.Edges, time.Now()
}

// probe asks the node itself.
func (o *Options) probe(ctx context.Context) (Process, admin.Status) {
	s, err := rollout.Processes{}.Probe(ctx, o.self())
	switch {
	case err == nil:
		return Serving, s
	case errors.Is(err, rollout.ErrDown):
		return Down, s
	}
	return Starting, s
}

func (o *Options) self() rollout.Node { return rollout.Node{ID: o.Node, Admin: o.Admin} }

// exchangeReports reads what the other machines tell, and tells them of this one.
func (a *Agent) exchangeReports(ctx context.Context, v *View) error {
	for id := range v.Wanted.Nodes {
		var m Machine
		version, err := a.objects.read(ctx, machineKey(id), &m)
		if err == nil && id == a.Node {
			m, err = a.publish(ctx, version, m, a.machine(v, m))
		}
		if err != nil {
			return err
		}
		v.Machines[id] = m
	}
	return nil
}

// publish replaces what was told of this machine before, if that is another.
func (a *Agent) publish(ctx context.Context, version objstore.Version, previous, m Machine) (Machine, error) {
	if m.Disk == "" || reflect.DeepEqual(m, previous) {
		return m, nil
	}
	if err := a.objects.write(ctx, machineKey(a.Node), version, m); !isConflict(err) {
		return m, err
	}
	return m, nil
}

// machine is what to tell of this one. While the process does not serve, the members are those
// that it told of before, unless another machine did.
func (a *Agent) machine(v *View, previous Machine) Machine {
	m := Machine{Disk: v.Directory.Disk, Cluster: v.Directory.Cluster, HasData: v.Directory.HasData, Program: a.state.Fetched, Halted: a.halted}
	if v.Process != Serving {
		if previous.Disk == m.Disk {
			m.List, m.Members = previous.List, previous.Members
		}
		return m
	}
	m.List, m.Members = v.Status.MemberList, map[string]MemberEntry{}
	for _, o := range v.Status.Members {
		m.Members[o.ID] = MemberEntry{o.Disk, o.State}
	}
	return m
}
