package agent

import (
	"maps"
	"slices"

	"ursula/control/admin"
	"ursula/control/agent/datadir"
	"ursula/control/membership"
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
	Begun   bool   // it has held streams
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

// first reports whether the node is the one that changes the members: the first that answers.
func (v View) first() bool {
	for _, m := range v.Status.Members {
		if m.Reachable && (m.State == membership.Active || m.State == membership.Draining) {
			return m.ID == v.Node
		}
	}
	return false
}

// begun names another node whose data directory has held streams, "" if there is none.
func (v View) begun() string {
	if ids := v.survivors(); len(ids) > 0 {
		return ids[0]
	}
	return ""
}

// foreign reports whether a machine's directory belongs to another cluster than the one in force.
func (v View) foreign(m Machine) bool { return m.Cluster != "" && m.Cluster != v.Identity.Cluster }

// place is that of this node in the newest member list of the cluster in force. The lists of a
// former cluster may have higher numbers. A report that names no cluster counts unless a list that
// does name it lacks the reporting directory.
func (v View) place() (place Place, known bool) {
	named := v.newestList(func(_ string, m Machine) bool { return m.Cluster != "" && !v.foreign(m) })
	newest := v.newestList(func(id string, m Machine) bool {
		return !v.foreign(m) && (m.Cluster != "" || named.List == 0 || named.Members[id].Disk == m.Disk)
	})
	place, known = newest.Members[v.Node]
	return place, known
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
	if lacking := v.lacking(); lacking == "" || alone && lacking != v.Node {
		r.Program = v.Fetched
	}
	return r
}

// lacking names a machine that does not have the program that is wanted, "" if all have it.
func (v View) lacking() string {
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
