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
	"ursula/control/agent/wantedfile"
	"ursula/control/membership"
	"ursula/control/rollout"
	"ursula/core/base/backoff"
	"ursula/core/objstore"
)

// View is the input of Decide: everything that the agent has observed.
type View struct {
	Node     string
	Wanted   Wanted
	Settings Settings        // the node's desired settings
	Identity ClusterIdentity // zero if identity.json does not exist
	Machines map[string]Machine
	Lease    Lease
	Expired  bool // the holder has not renewed the lease within leaseTimeout

	Record Record // the last recovery, and any that is in progress
	Halted string // id of the recovery attempt that the process was stopped for
	// Store is what a former cluster left in the object store; set only if mayBootstrap is true.
	Store StoreUse

	Directory Directory
	// Journal is the progress of replacing the directory's contents; zero if none is under way.
	Journal   datadir.Journal
	Fetched   string // SHA-256 of the last downloaded binary, "" for none
	Secured   bool   // the cluster uses certificates, and this node has them
	Unrenewed bool   // renewing the node's or the edges' certificates has just failed
	// Installed is the binary and settings for the node's next start; zero if none were installed.
	Installed Release
	// Refusal says why the desired binary and settings must not replace the installed ones, or is
	// "".
	Refusal      string
	Running      Release // binary and settings that the process is known to run with
	InstalledTLS bool    // the installed settings name a certificate for the cluster port
	Rolling      bool    // this node has an unfinished graceful restart (a rollout.Plan)

	Process Process
	Status  admin.Status // set only when the process is Serving
}

// Directory describes the node's data directory.
type Directory struct {
	Disk    string // data directory id; "" until the agent assigns one
	Cluster string // "" until it belongs to a cluster
	HasData bool   // the directory has held streams
}

// Release identifies a combination of a binary and settings with which the node's process is
// started. So a change of the settings alone also makes a new Release.
type Release struct {
	Program  string `json:"program"`  // SHA-256 of the binary; "" if the agent did not install it
	Settings string `json:"settings"` // checksum of the settings
}

// Process is the state of the `ursula serve` process.
type Process int

// The states of a process.
const (
	Down     Process = iota // nothing listens at the admin port
	Starting                // the process listens, and does not know the cluster yet
	Serving
)

// managesMembers reports whether this agent is the one that adds, replaces and removes members. The
// job falls to the agent of the first member in the member list that is both reachable and in the
// state Active or Draining. An unfit member is the last choice: its disk may have stalled, and its
// agent with it.
func (v View) managesMembers() bool {
	manager := ""
	for _, m := range v.Status.Members {
		switch {
		case !m.Reachable || m.State != membership.Active && m.State != membership.Draining:
		case m.Health.Unfit == "":
			return m.ID == v.Node
		case manager == "":
			manager = m.ID
		}
	}
	return manager == v.Node
}

// peerWithData returns the id of another node whose agent has reported that its data directory has
// held streams, or "" if there is none. Data of a cluster that a recovery has replaced does not
// count.
func (v View) peerWithData() string {
	if ids := v.survivors(); len(ids) > 0 {
		return ids[0]
	}
	return ""
}

// foreign reports whether a machine's directory belongs to a cluster other than the current one.
func (v View) foreign(m Machine) bool { return m.Cluster != "" && m.Cluster != v.Identity.Cluster }

// entry returns this node's entry in the member list. Each agent's report (Machine) contains the
// member list that its node knows, and entry uses the newest of these lists. Reports from former
// clusters are ignored, even if their lists have higher versions.
func (v View) entry() (entry MemberEntry, known bool) {
	var newest Machine
	for _, id := range slices.Sorted(maps.Keys(v.Machines)) {
		if m := v.Machines[id]; m.List > newest.List && m.Cluster == v.Identity.Cluster {
			newest = m
		}
	}
	entry, known = newest.Members[v.Node]
	return entry, known
}

// release returns the binary and settings that the node should run now.
//
// Normally a node switches to a new binary only after all nodes have downloaded it. Otherwise one
// failed download would leave the cluster half upgraded. The exception is a node that has nothing
// installed or is in no cluster yet. It switches as soon as its own download is complete.
//
// After a Refusal, the node keeps what is installed.
func (v View) release() Release {
	if v.Refusal != "" {
		return v.Installed
	}
	r := Release{Program: v.Installed.Program, Settings: v.Settings.sum()}
	alone := v.Installed == Release{} || v.Directory.Cluster == ""
	if lacking := v.missingProgram(); lacking == "" || alone && lacking != v.Node {
		r.Program = v.Fetched
	}
	return r
}

// missingProgram returns the id of a node that has not downloaded the desired binary, or "" if all
// have.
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

// leaseTimeout is how long the right to restart a node (see Lease) stays valid without a renewal.
// leaseRenewal is how often its holder renews it.
const (
	leaseTimeout = 5 * time.Minute
	leaseRenewal = time.Minute
)

// observe builds the view. It also downloads the desired binary and publishes this machine's
// report. Neither has to succeed for the node to start: a failed download is only logged, and if
// observe fails, its caller runs startIfDown.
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
	if v.InstalledTLS, err = a.Files.HasTLS(); err != nil {
		return v, err
	}
	a.shareWanted(v)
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
	if err = a.exchangeReports(ctx, &v); err != nil {
		return v, err
	}
	if v.mayBootstrap() {
		v.Store = a.storeUse(ctx, v.Settings)
	}
	v.Refusal = a.refusal(ctx, v)
	return v, nil
}

// shareWanted tells the node which nodes are wanted, unless its data directory is new, is being
// replaced, or is another cluster's.
func (a *Agent) shareWanted(v View) {
	if v.Directory.Disk == "" || v.Journal.Stage != "" || v.foreign(Machine{Cluster: v.Directory.Cluster}) {
		return
	}
	if err := wantedfile.Write(a.Data.FS, a.Data.Path, v.Wanted.staying(), v.InstalledTLS); err != nil {
		a.logProgress("cannot tell the node which nodes are wanted: %v", err)
	}
}

// storeTimeout limits how long storeUse waits for the object store.
const storeTimeout = 15 * time.Second

// storeUse returns what a former cluster has left in the object store: nothing, only its claim of
// ownership, or data.
//
// If the store cannot be read, storeUse returns StoreUnused, so that a cluster can start during a
// store outage. A wrong guess is safe: each node also checks who owns the store, and refuses
// another cluster's store.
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

// fetchPause is the delay before a failed download of the binary is retried.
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

// certificatePeriod is how often the agent checks whether certificates need renewal. It is long
// because each check makes a request to read the secret that holds the CA.
const certificatePeriod = time.Hour

// refreshCertificates renews the node's certificates when due, if the cluster uses certificates.
func (a *Agent) refreshCertificates(ctx context.Context, v *View) {
	if v.Wanted.Secret == "" {
		return
	}
	if complete := a.Certificates.Complete(); !complete || time.Since(a.renewed) > certificatePeriod {
		if err := a.Certificates.Refresh(ctx, v.Wanted.Secret); err != nil {
			a.logProgress("cannot renew the certificates: %v", err)
			v.Unrenewed = true
		} else {
			a.renewed = time.Now()
		}
	}
	v.Secured = a.Certificates.Complete()
	maps.Copy(v.Settings, a.Certificates.Settings())
	a.refreshEdgeCertificate(ctx, v)
}

// refreshEdgeCertificate renews the edge servers' certificate (see ca.Edges) when due, if a secret
// is configured for it.
func (a *Agent) refreshEdgeCertificate(ctx context.Context, v *View) {
	w := v.Wanted
	if w.Edges == "" || w.Edges == a.edges && time.Since(a.edgesRenewed) < certificatePeriod {
		return
	}
	if err := a.Certificates.RefreshEdges(ctx, w.Secret, w.Edges); err != nil {
		a.logProgress("cannot renew the certificate of edges: %v", err)
		v.Unrenewed = true
		return
	}
	a.edges, a.edgesRenewed = w.Edges, time.Now()
}

// probe queries the node's admin port for the state of its process. For about a second after a
// start, the status is empty, which proves neither a quorum nor its loss. So probe waits up to five
// seconds for a full one.
func (o *Options) probe(ctx context.Context) (Process, admin.Status) {
	// An access policy may require the secret for the status, too.
	node := rollout.Processes{Secret: o.Disk.Secret()}
	s, err := node.Probe(ctx, o.self())
	for range 50 {
		if err != nil || len(s.Groups) > 0 || backoff.Sleep(ctx, 100*time.Millisecond) != nil {
			break
		}
		s, err = node.Probe(ctx, o.self())
	}
	switch {
	case err == nil && len(s.Groups) > 0:
		return Serving, s
	case errors.Is(err, rollout.ErrDown):
		return Down, s
	}
	return Starting, s
}

func (o *Options) self() rollout.Node { return rollout.Node{ID: o.Node, Admin: o.Admin} }

// exchangeReports reads the other machines' reports into the view, and publishes this machine's.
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

// publish writes this machine's report (m) to the object store, where the other agents read it. It
// skips the write if the report is unchanged, or if the data directory has no id yet. It ignores a
// write conflict.
func (a *Agent) publish(ctx context.Context, version objstore.Version, previous, m Machine) (Machine, error) {
	if m.Disk == "" || reflect.DeepEqual(m, previous) {
		return m, nil
	}
	if err := a.objects.write(ctx, machineKey(a.Node), version, m); !isConflict(err) {
		return m, err
	}
	return m, nil
}

// machine builds this machine's report. The report includes the member list, which only a serving
// process can supply. While the process is not serving, the list is copied from the previous
// report, provided that the data directory is still the same.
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
