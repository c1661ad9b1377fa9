package membership

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"

	"ursula/core/base/rpc"
)

// PeerIdentity identifies a node in the handshake of each connection.
type PeerIdentity struct {
	Cluster string // "" until it is part of one
	Node    string
	Disk    string
}

// InitialMember is one of the nodes that bootstrap a cluster.
type InitialMember struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Disk    string `json:"disk"`
	Traits
}

// Hello is a node's description of itself. It is both the request and the response of an exchange.
type Hello struct {
	Node    string `json:"node"`
	Address string `json:"address"` // where the others reach it
	Disk    string `json:"disk"`
	Cluster string `json:"cluster,omitempty"`
	Groups  int    `json:"groups"` // group count of its cluster, or of one it would bootstrap
	Empty   bool   `json:"empty"`  // the node's directory has never held a stream
	Traits
	// Upgrade says whether the node's directory records feature.Oldest. See DecideUpgrade.
	Upgrade UpgradePhase `json:"upgrade,omitempty"`

	Peers []Peer `json:"peers,omitempty"` // peers given at startup
	// InitialMembers lists the initial members of the node's cluster, if the node is one of them.
	InitialMembers []InitialMember `json:"founders,omitempty"`
	List           *List           `json:"member_list,omitempty"` // the newest that it knows
	// Placement is the newest placement that the node knows, as package placement encodes it.
	Placement json.RawMessage `json:"placement,omitempty"`
	// Known is the version of the node's placement. A response omits Placement if the request has
	// the same version.
	Known uint64 `json:"known_placement,omitempty"`
	// Origin is that of its cluster, once it knows it.
	Origin Origin `json:"origin,omitzero"`
}

// Encode returns the hello as JSON (docs/internals/formats/control.md).
func (h Hello) Encode() ([]byte, error) {
	return encode(struct {
		Format int `json:"format"`
		Hello
	}{format, h})
}

// DecodeHello reads what Encode wrote.
func DecodeHello(data []byte) (Hello, error) {
	var h Hello
	if err := decode("hello", data, &h); err != nil {
		return Hello{}, err
	}
	if h.List != nil {
		return h, h.List.validate()
	}
	return h, nil
}

// ClusterID derives a cluster's id from its initial members. Each computes the same id on its own,
// and other disks give another id.
func ClusterID(initialMembers []InitialMember) string {
	hash := sha256.New()
	for _, f := range sortInitialMembers(initialMembers) {
		fmt.Fprintf(hash, "%s %s\n", f.ID, f.Disk)
	}
	if replicas, some := Spread(initialMembers); some { // all must agree on the initial placement
		fmt.Fprintf(hash, "groups on %d\n", replicas)
	}
	return hex.EncodeToString(hash.Sum(nil))[:32]
}

func sortInitialMembers(initialMembers []InitialMember) []InitialMember {
	return slices.SortedFunc(slices.Values(initialMembers), func(a, b InitialMember) int { return CompareIDs(a.ID, b.ID) })
}

func (h Hello) initialMember() InitialMember {
	return InitialMember{h.Node, h.Address, h.Disk, h.Traits}
}

// others returns the peers except the node itself, sorted by id.
func (h Hello) others() []Peer {
	return slices.DeleteFunc(sortPeers(h.Peers), func(p Peer) bool { return p.ID == h.Node })
}

func sortPeers(peers []Peer) []Peer {
	return slices.SortedFunc(slices.Values(peers), func(a, b Peer) int { return CompareIDs(a.ID, b.ID) })
}

func (h Hello) listsItself() bool {
	return slices.ContainsFunc(h.Peers, func(p Peer) bool { return p.ID == h.Node })
}

// Exchange sends the hello to a peer, with rpc.Hello or rpc.Join, and returns the peer's.
func (h Hello) Exchange(ctx context.Context, c rpc.Caller, peer string, m rpc.Method) (Hello, error) {
	payload, err := h.Encode()
	if err == nil {
		payload, err = c.Call(ctx, peer, m, payload)
	}
	if err != nil {
		return Hello{}, err
	}
	return DecodeHello(payload)
}

// Origin says whose data a cluster has. A restore or a recovery creates a cluster with another
// name, and edges recognize it by this.
type Origin struct {
	Store  string `json:"store"`            // random; the ID in the object store's identity
	Epoch  uint64 `json:"epoch"`            // rises when a new cluster takes the store over
	Parent string `json:"parent,omitempty"` // the store that this one was copied or recovered from
}

// Replaces reports whether a cluster has taken over the object store of an older one.
func (o Origin) Replaces(old Origin) bool {
	return old.Store != "" && o.Store == old.Store && o.Epoch > old.Epoch
}

// Continues reports whether a cluster began with the data of an older one, in another object store
// or without one. The older one may still be in use.
func (o Origin) Continues(old Origin) bool { return old.Store != "" && o.Parent == old.Store }

// NotListed returns the refusal with which members answer a node of their cluster that their member
// list lacks. Only its text reaches that node, so the text must stay the same in every release.
func NotListed(node PeerIdentity) error {
	return refuse(ErrUnknown, "node %s is not a member of cluster %s: it was removed, or never added", node.Node, node.Cluster)
}

// Admit validates the peer of an incoming or outgoing connection. list is the newest that this node
// knows. If it has version 0, a matching cluster id is enough. The error's text is meant for the
// peer.
//
// The error is ErrNewcomer if either node has no cluster yet. Such a node may only say hello and
// ask to join.
func Admit(list List, self, from PeerIdentity) error {
	switch {
	case from.Cluster == "":
		return refuse(ErrNewcomer, "node %s is not part of a cluster yet", from.Node)
	case self.Cluster == "":
		return refuse(ErrNewcomer, "node %s, which you called, is not part of a cluster yet", self.Node)
	case from.Cluster != self.Cluster:
		return refuse(ErrOtherCluster, "node %s belongs to cluster %s, and this is cluster %s", from.Node, from.Cluster, self.Cluster)
	case list.Version == 0:
		return nil
	}
	m, known := list.Find(from.Node)
	switch {
	case !known:
		return NotListed(from)
	case m.Disk == "":
		return refuse(ErrDisk, "node %s is expected with an empty directory, which has not come yet: the disk %.8s has no place in cluster %s",
			m.ID, from.Disk, self.Cluster)
	case m.Disk != from.Disk:
		return refuse(ErrDisk, "%s", otherDisk(m, from.Disk))
	}
	return nil
}
