package membership

import (
	"fmt"
	"slices"
	"strings"
)

// Action is what a starting node does next.
type Action int

// The actions.
const (
	Wait Action = iota // ask the peers again after a pause; Reason says for what
	// Bootstrap means: persist the cluster and its initial members, then start the groups with
	// those as voters.
	Bootstrap
	// Join means: ask a member to record this disk in the member list (List.Join), then ask again.
	Join
	// Proceed means: store Cluster, if it is new, and let the leaders add this node to their
	// groups.
	Proceed
	Refuse // exit with Reason
	Record // record feature.Oldest in the data directory, then ask again
)

func (a Action) String() string {
	return [...]string{"wait", "found", "join", "proceed", "refuse", "record"}[a]
}

// Decision is what a starting node does next. It must be persisted before it is acted on, so that a
// crash leads to the same decision.
type Decision struct {
	Do             Action
	Reason         string          // text for the log, or the reason for a refusal
	Cluster        string          // cluster id for Bootstrap, Join and Proceed
	Groups         int             // number of groups, for Bootstrap, Join and Proceed
	InitialMembers []InitialMember // set for Bootstrap
	// Provisional marks a refusal that a silent peer may overrule, because it may have a newer
	// member list.
	Provisional bool
}

// Decide chooses a starting node's next action. answers has the hellos of the peers that answered,
// by their ids in self.Peers.
func Decide(self Hello, answers map[string]Hello) Decision {
	if self.Cluster != "" {
		return Decision{Do: Proceed, Cluster: self.Cluster, Groups: self.Groups}
	}
	if d, wrong := misidentified(self, answers); wrong {
		return d
	}
	if outdated := outdatedPeers(self, answers); len(outdated) > 0 {
		return waiting("all members must run release 0.10 or later (%s): %s", awaited(nil, outdated), UpgradeAdvice)
	}
	if c, exists, err := existing(answers); err != nil {
		return refused("%v", err)
	} else if exists {
		d := c.decide(self)
		d.Provisional = d.Do == Refuse && self.Empty && len(silent(self, answers)) > 0
		return d
	}
	if len(self.others()) == 0 {
		return bootstrapAlone(self)
	}
	return bootstrapTogether(self, answers)
}

// bootstrapAlone handles a node without peers. This is how a standalone server becomes a cluster.
// An empty directory is refused: it may belong to a member that has lost its disk, since the first
// member of such a cluster may still list no peers.
func bootstrapAlone(self Hello) Decision {
	if self.Empty {
		return refused("this directory is empty, and --peers lists no other node, so this node cannot tell whether a cluster already exists: list the members; " +
			"or, to begin one with this node alone, start it once without --cluster-listen and --peers")
	}
	return bootstrapWith(self, nil)
}

// bootstrapTogether handles a node whose peers have reported no cluster. It may bootstrap one only
// when all have answered, because a silent peer could be a member of one. A node with streams of
// its own bootstraps alone, and the others join.
func bootstrapTogether(self Hello, answers map[string]Hello) Decision {
	switch silent := silent(self, answers); {
	case len(silent) > 0:
		return waiting("no answer yet from %s", strings.Join(silent, ", "))
	case !self.listsItself():
		return waiting("no cluster to join yet: its own --peers do not name node %s, so it founds none", self.Node)
	}
	// This comes first, because the settings of empty nodes do not matter then.
	for _, p := range self.others() {
		switch {
		case answers[p.ID].Empty:
		case self.Empty:
			return waiting("node %s holds streams of its own: waiting for it to found the cluster", p.ID)
		default:
			return refused("this directory holds streams of its own, and so does node %s: start one of them with an empty --data", p.ID)
		}
	}
	for _, p := range self.others() {
		if d, differs := compare(self, answers[p.ID]); differs {
			return d
		}
	}
	if !self.Empty {
		return bootstrapWith(self, nil)
	}
	first := initialList(append(initialMembers(answers), self.initialMember()))
	ids := slices.Sorted(slices.Values(first.ids()))
	for _, id := range ids {
		if err := sortable(id, ids); err != nil {
			return refused("%v", err)
		}
	}
	if n := len(self.Peers); n > MaxEverywhere && !first.Shared() {
		return refused("%d initial members are more than %d, so each can have only some of the groups, which needs a store that all of them share: "+
			"start all with the same --cold s3://BUCKET/PREFIX, or with fewer --peers", n, MaxEverywhere)
	}
	return bootstrapWith(self, answers)
}

// compare returns a refusal if the settings of two nodes keep them from bootstrapping a cluster
// together.
func compare(self, other Hello) (Decision, bool) {
	switch {
	case !slices.Equal(sortPeers(self.Peers), sortPeers(other.Peers)):
		return refused("node %s was started with other --peers (%s) than this one (%s)",
			other.Node, list(other.Peers), list(self.Peers)), true
	case self.Empty && other.Groups != self.Groups: // a node that joins takes the cluster's number
		return refused("node %s would found the cluster with %d groups, this one with %d: give all the same --groups",
			other.Node, other.Groups, self.Groups), true
	}
	return Decision{}, false
}

func bootstrapWith(self Hello, answers map[string]Hello) Decision {
	all := append(initialMembers(answers), self.initialMember())
	return Decision{
		Do: Bootstrap, Cluster: ClusterID(all), Groups: self.Groups, InitialMembers: sortInitialMembers(all),
		Reason: fmt.Sprintf("founding a cluster of %d", len(all)),
	}
}

func initialMembers(answers map[string]Hello) (all []InitialMember) {
	for _, a := range answers {
		all = append(all, a.initialMember())
	}
	return all
}

// misidentified returns a refusal if a peer has an unexpected id, or this node's data directory id.
func misidentified(self Hello, answers map[string]Hello) (Decision, bool) {
	for _, p := range self.others() {
		a, answered := answers[p.ID]
		switch {
		case answered && a.Node != p.ID:
			return refused("the node at %s calls itself %s, and is %s among the --peers", p.Address, a.Node, p.ID), true
		case answered && a.Disk == self.Disk:
			return refused("node %s has the disk of this one: a data directory was copied", a.Node), true
		}
	}
	return Decision{}, false
}

func silent(self Hello, answers map[string]Hello) (silent []string) {
	for _, p := range self.others() {
		if _, ok := answers[p.ID]; !ok {
			silent = append(silent, p.String())
		}
	}
	return silent
}

func list(peers []Peer) string {
	var all []string
	for _, p := range sortPeers(peers) {
		all = append(all, p.String())
	}
	return strings.Join(all, ",")
}

func waiting(format string, args ...any) Decision {
	return Decision{Do: Wait, Reason: fmt.Sprintf(format, args...)}
}

func refused(format string, args ...any) Decision {
	return Decision{Do: Refuse, Reason: fmt.Sprintf(format, args...)}
}
