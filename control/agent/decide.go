package agent

import "fmt"

// Verb is what a step does.
type Verb string

// The verbs.
const (
	Idle      Verb = "idle"      // nothing is to do
	Wait      Verb = "wait"      // for others, or for time; Why says for what
	Claim     Verb = "claim"     // give the data directory an id
	Identify  Verb = "identify"  // create identity.json
	Bootstrap Verb = "bootstrap" // begin the cluster with this node alone
	Install   Verb = "install"   // put program and settings in place, and start the process with them
	Start     Verb = "start"     // the process
	Add       Verb = "add"       // node Peer to the members
	Replace   Verb = "replace"   // the disk of member Peer
	Remove    Verb = "remove"    // member Peer
	Take      Verb = "take"      // the restart lease
	Roll      Verb = "roll"      // restart the process without downtime
	Yield     Verb = "yield"     // the restart lease
	Halt      Verb = "halt"      // stop the process for a recovery
	Retire    Verb = "retire"    // set the data directory of a replaced cluster aside
	Vacate    Verb = "vacate"    // move the objects of an earlier cluster without streams aside
)

// Step is what an agent does next.
type Step struct {
	Do    Verb
	Peer  string // Add, Replace, Remove
	Why   string
	Alarm bool // a person is needed
}

// Decide returns the next step towards what is wanted. It is safe to do a step twice, and to
// be killed in the middle of it.
func Decide(v View) Step {
	for _, decide := range []func(View) *Step{recovering, misplaced, occupied, join, changeMembers, release, run, awaitSettled} {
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

// misplaced looks for a node that has no business here.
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

// join leads a data directory into the cluster: as its first, or when the members expect it.
func join(v View) *Step {
	switch d := v.Directory; {
	case d.Disk == "":
		return &Step{Do: Claim, Why: "the data directory is new"}
	case v.Identity == Identity{} && !d.HasData && v.peerWithData() != "":
		return wait("there is no identity.json; node %s creates it, which has streams", v.peerWithData())
	case v.Identity == Identity{}:
		return &Step{Do: Identify, Why: "there is no identity.json"}
	case d.Cluster != "":
		return nil
	case v.Lease.Holder == v.Node: // the others replace no member that restarts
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

// release brings program and settings in force. A member needs the lease for it.
func release(v View) *Step {
	want := v.release()
	current := v.Installed == want && v.Running == want
	mine := v.Lease.Holder == v.Node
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
	case !mine && v.Lease.Holder != "" && !v.Expired && v.Process == Down:
		return nil // it runs with what it has until then
	case !mine && v.Lease.Holder != "" && !v.Expired:
		return wait("node %s restarts first", v.Lease.Holder)
	case !mine:
		return &Step{Do: Take, Why: "the node is to restart"}
	case v.Process != Serving && (v.Installed != want || !v.Rolling):
		return &Step{Do: Install, Why: "the node does not serve, and other files are wanted"}
	case v.Rolling && v.Installed != want && v.lockedOut(): // the unfinished restart would wait forever
		return &Step{Do: Install, Why: "the node cannot reach its object store, and other files are wanted"}
	}
	return &Step{Do: Roll, Why: "the node runs something else than wanted"}
}

// lockedOut reports whether this node's object store has failed ever since the process started.
func (v View) lockedOut() bool {
	self, _ := v.Status.Member(v.Node)
	return self.LockedOut()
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
