// Package membership defines a cluster's member list, and the rules for bootstrapping a cluster.
//
// The member list is one replicated record, changed by compare-and-set. A change records only the
// desired state. The groups' leaders converge on it step by step, so after a crash the next leader
// needs only to read the list again.
//
// A node is identified by its id and its disk, the random id that a data directory gets when it is
// created. Votes and acknowledged log entries belong to a disk. An empty disk under an old node id
// has lost them, and must not be mistaken for the old one.
//
// Invariants:
//   - a member list that is returned without an error is valid: ids and addresses are
//     unique, states are known, and its version is one higher than before, or the
//     same when nothing had to change;
//   - a disk takes another's place under the same id only after that id has left
//     every group;
//   - an empty node bootstraps a cluster only together with all its peers, when all of
//     them are empty and agree. If it learns of a cluster, it joins or exits.
//
// Everything here is pure, except that Hello.Exchange makes a call. The package does not know
// where the record is kept, or what a group is. Package memberlist stores it; that is separate
// because it also stores the placement, whose package imports this one.
package membership

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
)

// State is a member's stage in its life cycle.
type State string

// The states of a member.
const (
	Joining  State = "joining"  // the member is to become a voter of its groups
	Active   State = "active"   // the member has or is getting its groups, and may lead
	Draining State = "draining" // votes and leads nothing
	Leaving  State = "leaving"  // the member is to be removed from its groups
)

// Limits of a member list.
const (
	MaxMembers = 64
	MaxGroups  = 4096
)

// Member is a node of the cluster.
type Member struct {
	ID      string `json:"id"`
	Address string `json:"address"` // host:port at which the other members reach it
	// Disk is the data directory id; it is empty until the node has joined.
	Disk      string     `json:"disk,omitempty"`
	State     State      `json:"state"`
	Since     time.Time  `json:"since"` // when the member entered State
	Successor *Successor `json:"successor,omitempty"`
	Traits
}

// Successor takes a leaving member's place under the same id.
type Successor struct {
	Address string `json:"address"`
}

// List is the cluster's desired membership. It is immutable: methods return a changed copy.
type List struct {
	Cluster string   `json:"cluster"`
	Groups  int      `json:"groups"`
	Version uint64   `json:"version"` // grows by one with each change; 0 is no list
	Members []Member `json:"members"` // sorted by id
	// Compress is only passed on. Without it, a member of release 0.10 stops compressing.
	Compress bool `json:"compress,omitempty"`
	// Decided is the feature version that all members have recorded in their data directories,
	// or 0. See FeatureVersion.
	Decided uint64 `json:"feature_version,omitempty"`
}

// Addresses returns those of all members, by id.
func (r List) Addresses() map[string]string {
	addresses := make(map[string]string, len(r.Members))
	for _, m := range r.Members {
		addresses[m.ID] = m.Address
	}
	return addresses
}

// Find returns the member with this id.
func (r List) Find(id string) (Member, bool) {
	if i := r.index(id); i >= 0 {
		return r.Members[i], true
	}
	return Member{}, false
}

// Count returns how many members are in one of the states.
func (r List) Count(states ...State) (n int) {
	for _, m := range r.Members {
		if slices.Contains(states, m.State) {
			n++
		}
	}
	return n
}

func (r List) ids() (ids []string) {
	for _, m := range r.Members {
		ids = append(ids, m.ID)
	}
	return ids
}

func (r List) index(id string) int {
	return slices.IndexFunc(r.Members, func(m Member) bool { return m.ID == id })
}

// change returns the next version of the list, with the given members.
func (r List) change(members []Member) (List, error) {
	slices.SortFunc(members, func(a, b Member) int { return CompareIDs(a.ID, b.ID) })
	r.Members = members
	r.Version++
	if err := r.validate(); err != nil {
		return List{}, err
	}
	return r, nil
}

// put replaces the member with m's id, or adds m.
func (r List) put(m Member) (List, error) {
	members := slices.Clone(r.Members)
	if i := r.index(m.ID); i >= 0 {
		members[i] = m
	} else {
		members = append(members, m)
	}
	return r.change(members)
}

func (r List) setState(m Member, s State, now time.Time) (List, error) {
	m.State, m.Since = s, now.UTC()
	return r.put(m)
}

// HasDisk reports whether a disk is that of a member.
func (r List) HasDisk(disk string) bool {
	return slices.ContainsFunc(r.Members, func(m Member) bool { return m.Disk == disk })
}

// Why a change of the member list, or a node, is refused.
var (
	ErrInvalid      = errors.New("invalid value")
	ErrUnknown      = errors.New("no such member")
	ErrExists       = errors.New("taken already")
	ErrFull         = errors.New("too many members")
	ErrState        = errors.New("not in this state")
	ErrTooFew       = errors.New("too few members would stay")
	ErrDisk         = errors.New("another disk")
	ErrOtherCluster = errors.New("another cluster")
	ErrStore        = errors.New("another store of cold objects")
	ErrVersion      = errors.New("another version")
	ErrNewcomer     = errors.New("not part of a cluster yet")
)

// Refusal is an error with a message for the operator. It wraps Kind, one of the errors above.
type Refusal struct {
	Kind error
	Text string
}

func (r *Refusal) Error() string { return r.Text }

func (r *Refusal) Unwrap() error { return r.Kind }

func refuse(kind error, format string, args ...any) error {
	return &Refusal{kind, fmt.Sprintf(format, args...)}
}

// RecordKey names the record that holds the member list, in group 0.
const RecordKey = "cluster/members"

// format is the version of the JSON forms of this package.
const format = 1

// MaxEncoded is the size in bytes of the largest encoded value of this package.
const MaxEncoded = 2 << 20

// Encode returns the member list as JSON (docs/internals/formats/control.md).
func (r List) Encode() ([]byte, error) {
	if err := r.validate(); err != nil {
		return nil, err
	}
	return encode(struct {
		Format int `json:"format"`
		List
	}{format, r})
}

// DecodeList parses the output of Encode. It rejects other formats and invalid lists.
func DecodeList(data []byte) (List, error) {
	var r List
	if err := decode("member list", data, &r); err != nil {
		return List{}, err
	}
	return r, r.validate()
}

func encode(value any) ([]byte, error) {
	data, err := json.Marshal(value)
	if err == nil && len(data) > MaxEncoded {
		err = refuse(ErrInvalid, "%d bytes are more than %d", len(data), MaxEncoded)
	}
	return data, err
}

func decode(what string, data []byte, into any) error {
	var head struct{ Format int }
	if len(data) > MaxEncoded {
		return refuse(ErrInvalid, "%s: %d bytes are more than %d", what, len(data), MaxEncoded)
	}
	if err := json.Unmarshal(data, &head); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	if head.Format != format {
		return refuse(ErrInvalid, "%s has format %d, and this program reads %d", what, head.Format, format)
	}
	if err := json.Unmarshal(data, into); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// maxID is the length of the longest id, as that of a DNS label.
const maxID = 63

// Peer is a node's id and address.
type Peer struct {
	ID      string `json:"id"`
	Address string `json:"address"` // host:port
}

// ParsePeer reads "ID=HOST:PORT".
func ParsePeer(text string) (Peer, error) {
	id, address, ok := strings.Cut(text, "=")
	if !ok {
		return Peer{}, refuse(ErrInvalid, "%q is not of the form ID=HOST:PORT", text)
	}
	p := Peer{ID: id, Address: address}
	return p, p.validate()
}

func (p Peer) String() string { return p.ID + "=" + p.Address }

func (p Peer) validate() error {
	if err := ValidID(p.ID); err != nil {
		return err
	}
	host, port, err := net.SplitHostPort(p.Address)
	if n, bad := strconv.ParseUint(port, 10, 16); err != nil || bad != nil || n == 0 || host == "" {
		return refuse(ErrInvalid, "address %q of node %s is not of the form HOST:PORT", p.Address, p.ID)
	}
	return nil
}

// ValidID returns an ErrInvalid unless id can name a node.
func ValidID(id string) error {
	legal := func(r rune) bool {
		return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '_' || r == '-'
	}
	if len(id) == 0 || len(id) > maxID || strings.ContainsFunc(id, func(r rune) bool { return !legal(r) }) {
		return refuse(ErrInvalid, "node id %q is not 1 to %d letters, digits, _ or -", id, maxID)
	}
	return nil
}

// CompareIDs puts ids in the order that people expect: 2 before 10. It is transitive only for ids
// that are sortable, and cannot change, because the cluster id and the placement's format depend on
// it.
func CompareIDs(a, b string) int {
	n, notA := strconv.ParseUint(a, 10, 64)
	m, notB := strconv.ParseUint(b, 10, 64)
	if notA == nil && notB == nil && n != m {
		return cmp.Compare(n, m)
	}
	return cmp.Compare(a, b)
}

// sortable refuses an id that CompareIDs cannot order among the others, such as 2b among 3 and 10.
// Initial members would derive different cluster ids, and no placement with all three could be
// stored.
func sortable(id string, others []string) error {
	for _, a := range others {
		for _, b := range others {
			if CompareIDs(id, a) < 0 && CompareIDs(a, b) < 0 && CompareIDs(b, id) < 0 {
				return refuse(ErrInvalid, "the ids %s, %s and %s have no order, because numbers sort by value and other ids as text: "+
					"choose another id, such as one that begins with a letter", a, b, id)
			}
		}
	}
	return nil
}

func (r List) validate() error {
	switch {
	case r.Cluster == "":
		return refuse(ErrInvalid, "member list names no cluster")
	case r.Groups < 1 || r.Groups > MaxGroups:
		return refuse(ErrInvalid, "%d groups are not 1 to %d", r.Groups, MaxGroups)
	case len(r.Members) > MaxMembers:
		return refuse(ErrFull, "a cluster has at most %d members, those that leave included", MaxMembers)
	}
	owner := make(map[string]string) // by address or id
	for _, m := range r.Members {
		if err := m.validate(); err != nil {
			return err
		}
		for _, claim := range m.claims() {
			if other, taken := owner[claim]; taken {
				return refuse(ErrExists, "%s belongs to node %s", claim, other)
			}
			owner[claim] = m.ID
		}
	}
	return nil
}

// claims returns the member's id and addresses, which must be unique in the list.
func (m Member) claims() []string {
	claims := []string{"id " + m.ID, "address " + m.Address}
	if m.Successor != nil && m.Successor.Address != m.Address {
		claims = append(claims, "address "+m.Successor.Address)
	}
	return claims
}

func (m Member) validate() error {
	if !slices.Contains([]State{Joining, Active, Draining, Leaving}, m.State) {
		return refuse(ErrInvalid, "node %s has the unknown state %q", m.ID, m.State)
	}
	if m.Successor != nil {
		if m.State != Leaving {
			return refuse(ErrInvalid, "node %s has a successor and is not leaving", m.ID)
		}
		if err := (Peer{m.ID, m.Successor.Address}).validate(); err != nil {
			return fmt.Errorf("successor: %w", err)
		}
	}
	return Peer{m.ID, m.Address}.validate()
}
