package agent

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"ursula/control/placement"
	"ursula/core/base/shellquote"
)

// Request describes what an operator wants to recover. The zero value asks for the cluster's latest
// state, as far as this machine's disk and the object store still hold it.
type Request struct {
	Backup string // name of a backup
	From   string // an object store to recover from instead of the cluster's
	Empty  bool   // start again without streams

	Also    []Copy   // copies of the data directories of other surviving nodes
	Without []string // nodes whose machines or disks are abandoned
	// Force makes the recovery proceed even if the cluster has a quorum, or if it would ignore data
	// on the nodes' disks.
	Force bool
}

// Copy is a copy of another node's data directory on this machine.
type Copy struct {
	Path, Disk string
	Written    time.Time // when its Raft journal was last modified; zero if that is unknown
}

// copies returns the part of a recovery's confirmation prompt that lists the data directories
// copied from other nodes (Request.Also).
//
// The text warns the operator to make sure that each copy is current, because the program cannot
// check that. An outdated copy has the same data directory id as a current one, and the agents do
// not publish log positions that could be compared.
func (r Request) copies() string {
	if len(r.Also) == 0 {
		return ""
	}
	var b strings.Builder
	for _, c := range r.Also {
		fmt.Fprintf(&b, "\n  also reads:   %s", c.Path)
		if !c.Written.IsZero() {
			fmt.Fprintf(&b, ", last written %s UTC", c.Written.UTC().Format(time.DateTime))
		}
	}
	return b.String() + "\nEach copy must have been taken after its node stopped for the last time; this is not checked.\n" +
		"Later appends are not recovered from that node: its own directory moves to previous/ there, unread."
}

// newest reports whether the request recovers the cluster's own latest state. It is false if the
// new cluster starts from a backup, starts from another object store, or starts empty.
func (r Request) newest() bool { return r.Backup == "" && r.From == "" && !r.Empty }

// Source describes the state that the new cluster starts from.
func (r Request) Source() string {
	switch {
	case r.Empty:
		return "no streams"
	case r.Backup != "" && r.From != "":
		return "backup " + r.Backup + " in " + r.From
	case r.Backup != "":
		return "backup " + r.Backup
	case r.From != "":
		return "the newest state in " + r.From
	}
	return "the newest state"
}

// errRecovered means that the requested recovery has already been done.
var errRecovered = errors.New("already recovered")

// check returns an error if the recovery request must not be executed. It decides from the view
// alone, without I/O.
func (r Request) check(v View) error {
	if _, named := v.Wanted.Nodes[v.Node]; !named || v.Wanted.Nodes[v.Node].Leaving {
		return fmt.Errorf("cluster.json does not name node %s, or has it leave: run the command on another machine", v.Node)
	}
	if v.foundsOpenCluster() {
		return errNoSecret
	}
	for _, id := range r.Without {
		if _, named := v.Wanted.Nodes[id]; !named && id != v.Record.Pending.Node {
			return fmt.Errorf("--without %s: cluster.json names no such node", id)
		}
	}
	if err := r.mayTakeOver(v.Node, v.Record.Pending); err != nil {
		return err
	}
	if pending := v.Record.Pending; pending.Retired != "" && r.From == "" && !r.Empty {
		// An earlier attempt moved the cluster's objects away, so they would seem lost.
		return pending.retiredError()
	}
	quorum, d := v.quorum(), v.Directory
	founded := d.Disk != "" && v.Identity == v.Record.Identity && v.Identity.Disk == d.Disk && v.Record.Source == r.Source()
	switch {
	case founded && v.Record.Pending.ID == "" && (d.Cluster == "" || quorum && !r.Force):
		return errRecovered
	case quorum && !r.Force:
		return fmt.Errorf("cluster %s has a quorum and needs no recovery; --force stops it and replaces it with %s", d.Cluster, r.Source())
	case r.newest():
		return r.checkSurvivors(v)
	}
	unused := r.awaited(v)
	if r.hasOwnData(v) {
		unused = append(unused, v.Node)
	}
	if len(unused) > 0 && !r.Force {
		return fmt.Errorf("the cluster still has data on %s, and the new one would start from %s: "+
			"add --force to stop all nodes and set their data aside", nodes(unused), r.Source())
	}
	return nil
}

// mayTakeOver returns an error if the given node must not start a recovery, because another node
// has one under way (pending). Only one machine may run a recovery at a time, because each recovery
// creates its own new cluster on the same object store. The operator can take the recovery over by
// declaring the other node lost (Request.Without).
func (r Request) mayTakeOver(node string, pending Attempt) error {
	if pending.ID == "" || pending.Node == node || slices.Contains(r.Without, pending.Node) {
		return nil
	}
	return fmt.Errorf("node %s is recovering the cluster: continue there, or add --without %s if that machine is lost",
		pending.Node, shellquote.Word(pending.Node))
}

// checkSurvivors keeps a recovery from silently losing data. It returns an error if another node's
// disk holds data that the recovery would not read, since that disk may have newer appends. The
// operator must either supply a copy of that disk (Request.Also) or declare it lost
// (Request.Without).
func (r Request) checkSurvivors(v View) error {
	others := r.awaited(v)
	without := shellquote.Word(strings.Join(others, ","))
	switch {
	case len(others) == 0:
		return nil
	case r.hasOwnData(v):
		return fmt.Errorf("the cluster also has data on %s, which may be newer: stop each node, copy its data directory here and add --also DIR, "+
			"or add --without %s to give that data up", nodes(others), without)
	}
	return fmt.Errorf("this machine has no data, and the cluster still has data on %s: run the command there, "+
		"or add --without %s if that data is lost", nodes(others), without)
}

// hasOwnData reports whether this machine's data directory has data that the recovery can use. All
// of these must hold:
//   - the directory has held streams;
//   - no earlier recovery has replaced its cluster;
//   - the request does not declare this node lost (Request.Without).
func (r Request) hasOwnData(v View) bool {
	return v.Directory.HasData && !v.Record.replaces(v.Directory.Cluster) && !slices.Contains(r.Without, v.Node)
}

// awaited returns the other nodes that hold data which the operator has not accounted for. A
// recovery cannot proceed until these nodes have stopped.
//
// The operator accounts for a node by declaring it lost (Request.Without), or by copying its data
// directory to this machine (Request.Also).
func (r Request) awaited(v View) []string {
	return slices.DeleteFunc(v.survivors(), func(id string) bool {
		return slices.Contains(r.Without, id) || slices.ContainsFunc(r.Also, func(c Copy) bool { return c.Disk == v.Machines[id].Disk })
	})
}

// survivors returns the other nodes whose agent's latest report (Machine) says that their data
// directory has held streams. It leaves out nodes of clusters that a recovery has replaced. A
// returned node may no longer exist, because a report stays in the object store after its machine
// is gone.
func (v View) survivors() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v.Machines)), func(id string) bool {
		m := v.Machines[id]
		return id == v.Node || !m.HasData || v.Record.replaces(m.Cluster)
	})
}

// quorum reports whether this node sees a leader in every group.
func (v View) quorum() bool {
	return v.Process == Serving && !slices.ContainsFunc(v.Status.Groups, func(g placement.GroupStatus) bool { return g.Leader == "" })
}

func nodes(ids []string) string {
	if len(ids) == 1 {
		return "node " + ids[0]
	}
	return "nodes " + strings.Join(slices.Sorted(slices.Values(ids)), ", ")
}
