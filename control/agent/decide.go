package agent

import (
	"fmt"

	"ursula/control/admin"
)

// Verb is what a step does.
type Verb string

// The verbs.
const (
	Idle      Verb = "idle"      // nothing to do
	Wait      Verb = "wait"      // wait for the condition in Step.Why
	Claim     Verb = "claim"     // give the data directory an id
	Identify  Verb = "identify"  // create identity.json, which says who bootstraps the cluster
	Bootstrap Verb = "bootstrap" // create the cluster with this node as its only member
	Install   Verb = "install"   // install the binary and settings, and restart the process
	Start     Verb = "start"     // start the process
	Add       Verb = "add"       // add node Step.Peer to the cluster
	// Replace replaces member Step.Peer with a new data directory of the same node id.
	Replace Verb = "replace"
	Remove  Verb = "remove" // remove member Step.Peer
	Take    Verb = "take"   // acquire the restart lease, which lets one node at a time restart
	Roll    Verb = "roll"   // restart the process without downtime
	Yield   Verb = "yield"  // release the restart lease
	Halt    Verb = "halt"   // stop the process while a Recovery replaces the cluster
	Retire  Verb = "retire" // set aside the data directory of a replaced cluster
	Vacate  Verb = "vacate" // move aside the objects of an earlier cluster that had no streams
)

// Step is what an agent does next.
type Step struct {
	Do    Verb
	Peer  string // the node to add, replace or remove
	Why   string
	Alarm bool // an operator needs to intervene

	// Topic, if set, replaces Why when the agent checks whether it is still waiting for the same
	// thing.
	Topic string
}

// Decide returns the next step towards the desired state. Every step is idempotent, and safe to
// interrupt.
func Decide(v View) Step {
	for _, decide := range []func(View) *Step{recovering, misplaced, occupied, join, changeMembers, release, run, refused, awaitSettled, awaitRenewal} {
		if s := decide(v); s != nil {
			return *s
		}
	}
	return Step{Do: Idle, Why: "all is as wanted"}
}

func wait(format string, args ...any) *Step {
	return &Step{Do: Wait, Why: fmt.Sprintf(format, args...)}
}

func alarm(format string, args ...any) *Step {
	return &Step{Do: Wait, Why: fmt.Sprintf(format, args...), Alarm: true}
}

// misplaced raises an alarm in two cases: cluster.json has no entry for this node, or the node's
// data directory belongs to another cluster.
func misplaced(v View) *Step {
	_, wanted := v.Wanted.Nodes[v.Node]
	switch d := v.Directory; {
	case !wanted:
		return alarm("cluster.json does not name node %s", v.Node)
	case d.Cluster != "" && v.Identity.Cluster != "" && d.Cluster != v.Identity.Cluster:
		return alarm("the data directory belongs to cluster %s, and identity.json names %s", d.Cluster, v.Identity.Cluster)
	}
	return nil
}

// join returns the next step for a node whose data directory is not in the cluster yet, or nil if
// there is nothing more to do or wait for.
//
// If identity.json names this directory as the one that bootstraps the cluster, the node does so.
// Otherwise the node waits until another agent has added it to the member list. The list may
// already have this node's id with a different data directory. The node then waits until that old
// member has been replaced.
func join(v View) *Step {
	switch d := v.Directory; {
	case d.Disk == "":
		return &Step{Do: Claim, Why: "the data directory is new"}
	case v.Identity == ClusterIdentity{} && !d.HasData && v.peerWithData() != "":
		return wait("there is no identity.json; node %s creates it, which has streams", v.peerWithData())
	case v.foundsOpenCluster():
		return alarm("%v", errNoSecret)
	case v.Identity == ClusterIdentity{}:
		return &Step{Do: Identify, Why: "there is no identity.json"}
	case d.Cluster != "":
		return nil
	case v.Lease.Holder == v.Node:
		// The lease predates this disk, and blocks the old member's replacement.
		return &Step{Do: Yield, Why: "the machine that had the restart lease is gone"}
	case v.Identity.Disk == d.Disk:
		return &Step{Do: Bootstrap, Why: "identity.json names this data directory"}
	case d.HasData:
		return alarm("the data directory has streams of its own, and identity.json names another one")
	}
	entry, known := v.entry()
	switch {
	case !known:
		return wait("no member of cluster %s has added node %s yet; if that cluster is lost, run ursula agent recover", v.Identity.Cluster, v.Node)
	case entry.Disk != "" && entry.Disk != v.Directory.Disk:
		return wait("the members have another data directory for node %s; this one takes its place when that does not answer", v.Node)
	}
	return nil
}

// release returns the next step towards running the desired binary and settings, or nil if there is
// none to take now. A node that is already a member may change its binary or settings only while
// its agent holds the restart lease.
func release(v View) *Step {
	want := v.release()
	current := v.Installed == want && v.Running == want
	mine := v.Lease.Holder == v.Node
	first := v.restartsFirst()
	outdated := v.Status.CheckFeatureVersion()
	switch {
	case want.Program == "" && v.Wanted.Program.URL != "":
		return wait("there is no program yet")
	case v.Wanted.Secret != "" && !v.Secured:
		return wait("there are no certificates yet")
	case current && !v.Rolling && mine && v.Process == Serving:
		return &Step{Do: Yield, Why: "the node runs what is wanted"}
	case current && !v.Rolling:
		return nil
	case v.Installed == Release{} || v.Directory.Cluster == "":
		return &Step{Do: Install, Why: "the node is new"}
	case outdated != nil && mine:
		return &Step{Do: Yield, Why: "the cluster is too old for a rolling upgrade"}
	case outdated != nil:
		return alarm("the node is not restarted; undo the change of cluster.json: %v", outdated)
	case !mine && v.Lease.Holder != "" && !v.Expired && v.Process == Down:
		return nil // let run start the installed release; upgrade once the lease is free
	case !mine && v.Lease.Holder != "" && !v.Expired:
		return wait("node %s restarts first", v.Lease.Holder)
	case first != "" && mine:
		return &Step{Do: Yield, Why: "node " + first + " may need to restart first"}
	case first != "":
		_, why := admin.MayRestart(v.Node)(v.Status)
		return &Step{Do: Wait, Why: "to restart: " + why, Topic: "to restart after node " + first}
	case !mine:
		return &Step{Do: Take, Why: "the node is to restart"}
	case v.Process != Serving && (v.Installed != want || !v.Rolling):
		return &Step{Do: Install, Why: "the node does not serve, and other files are wanted"}
	case v.Rolling && v.Installed != want && v.lockedOut():
		// A Roll step would wait forever for the store.
		return &Step{Do: Install, Why: "the node cannot reach its object store, and other files are wanted"}
	case v.Rolling && v.Installed != want && v.fullAndDispensable():
		// A Roll step would wait forever for space.
		return &Step{Do: Install, Why: "the node is full, and other files are wanted"}
	}
	return &Step{Do: Roll, Why: "the node runs something else than wanted"}
}

// restartsFirst returns the id of a full or slow member that keeps this node from restarting, and
// could restart itself, or "". Holding the lease meanwhile would keep that member from getting the
// binary or settings that may cure it.
func (v View) restartsFirst() string {
	if may, _ := admin.MayRestart(v.Node)(v.Status); may || v.Process != Serving || v.lockedOut() {
		return ""
	}
	for _, m := range v.Status.Members {
		if !v.Status.RestartsFirst(m.ID) {
			continue
		}
		if may, _ := admin.MayRestart(m.ID)(v.Status); may {
			return m.ID
		}
	}
	return ""
}

// lockedOut reports whether this node has been unable to use its shared object store ever since its
// process started.
func (v View) lockedOut() bool {
	self, _ := v.Status.Member(v.Node)
	return self.LockedOut()
}

// fullAndDispensable reports whether this node refuses entries, and its groups can do without it.
func (v View) fullAndDispensable() bool {
	self, _ := v.Status.Member(v.Node)
	may, _ := admin.MayRestart(v.Node)(v.Status)
	return self.Health.Full() && may
}

// run keeps the process running.
func run(v View) *Step {
	switch v.Process {
	case Down:
		return &Step{Do: Start, Why: "the process is down"}
	case Starting:
		return wait("the process does not know its cluster yet")
	}
	return nil
}

// refused raises an alarm while the node keeps its binary and settings, because it could not serve
// with the desired ones.
func refused(v View) *Step {
	if v.Refusal != "" {
		return alarm("the node is not restarted: %s", v.Refusal)
	}
	return nil
}

// awaitRenewal keeps the agent from going idle while it cannot use a secret, so that a lasting
// failure raises the alarm.
func awaitRenewal(v View) *Step {
	if v.Unrenewed {
		return wait("the certificates cannot be renewed, so a new machine or edge may not start")
	}
	return nil
}
