package placement

import (
	"encoding/json"
	"errors"
	"fmt"
)

// Replica is the state of a node's local replica of a group.
type Replica struct {
	Group    uint32
	Leader   string // the leader known to this replica, "" for none
	Leads    bool   // this node is the leader and serves requests
	Term     uint64
	Settled  bool     // this node leads, and the latest configuration is committed
	Voters   []string // voters in the latest configuration
	Learners []string
	Last     uint64 // index of the newest log entry
	Applied  uint64 // index of the newest command applied
	Agreed   Span   // committed indexes at which the group had these Voters; zero if none is known
	Load     Load
	Stored   Stored
	// Successor is the first leader that followed this node's latest leadership, which may be this
	// node again.
	Successor string
}

// Load is the load that one replica of a group puts on its node.
type Load struct {
	Bytes   int64   `json:"b,omitempty"` // total size of its streams, hot and cold
	Streams int64   `json:"c,omitempty"`
	Appends float64 `json:"w,omitempty"` // appends per second, averaged over about an hour

	// Unflushed is the number of bytes that each replica holds in memory.
	Unflushed int64 `json:"u,omitempty"`

	// Busy means that the leader sends a Raft snapshot, or writes a long checkpoint or backup,
	// which a successor would have to start again.
	Busy bool `json:"j,omitempty"`

	Verdict
}

// Report is the state that a node reports to the other members.
type Report struct {
	// MemberList is the version of the node's member list, 0 for none.
	MemberList uint64 `json:"member_list"`
	Placement  uint64 `json:"placement,omitempty"` // placement version in use, 0 for none
	// Unserved is the number of groups whose leader was unreachable in the node's last poll.
	Unserved int `json:"unserved,omitempty"`
	// Cold says whether the node can read all the cold objects that it needs.
	Cold     Cold     `json:"cold,omitzero"`
	Bill     Bill     `json:"bill,omitzero"` // the node's object store usage
	Volume   Volume   `json:"volume,omitzero"`
	Health   Health   `json:"health,omitzero"`
	Features Features `json:"features,omitzero"`
	Logs     []Log    `json:"logs"`          // log positions of its replicas
	Led      []Led    `json:"led,omitempty"` // the groups that it leads
}

// Features holds the highest feature version that a member's running process supports, and the
// version recorded in the member's data directory.
type Features struct {
	Supported uint64 `json:"supported"`
	// Recorded is the directory's feature version. Releases that do not support it refuse to open
	// the directory.
	Recorded uint64 `json:"recorded,omitempty"`
}

// Log says how far a replica has got in its group's Raft log. Last is the index of the last entry
// that it has, and Applied is the index of the last entry that it has applied.
type Log struct {
	Group   uint32 `json:"g"`
	Last    uint64 `json:"l,omitempty"`
	Applied uint64 `json:"a,omitempty"`

	Voters VoterSum `json:"v,omitzero"`
	// Leaderless is true if the replica knows no leader, so that it would not get the next entry.
	Leaderless bool `json:"x,omitempty"`
}

// Led is the state of a group as reported by its leader.
type Led struct {
	Group    uint32   `json:"g"`
	Term     uint64   `json:"t"`
	Settled  bool     `json:"s,omitempty"`
	Voters   []string `json:"v"`
	Learners []string `json:"n,omitempty"`
	Stored   Stored   `json:"o,omitzero"`
	Load
}

// NewReport builds a node's report from its local replicas.
func NewReport(list uint64, health Health, cold Cold, own []Replica) Report {
	r := Report{MemberList: list, Health: health, Cold: cold, Logs: make([]Log, 0, len(own))}
	for _, o := range own {
		r.Logs = append(r.Logs, Log{o.Group, o.Last, o.Applied, sumVoters(o.Voters, o.Agreed), o.Leader == ""})
		if o.Leads {
			r.Led = append(r.Led, Led{o.Group, o.Term, o.Settled, o.Voters, o.Learners, o.Stored, o.Load})
		}
	}
	return r
}

// reportFormat is the version of the encoding. maxReport is the size limit of an encoded report in
// bytes. It allows 2 KiB per group for 4096 groups.
const (
	reportFormat = 1
	maxReport    = 8 << 20
)

// ErrReport is returned for a report that is malformed or has an unsupported format.
var ErrReport = errors.New("not a report of this version")

type encodedReport struct {
	Format int `json:"format"`
	Report
	Unfit string `json:"unfit,omitempty"`
}

// Encode returns the report as JSON (docs/internals/formats/control.md).
func (r Report) Encode() ([]byte, error) {
	e := encodedReport{reportFormat, r, r.Health.Unfit}
	e.Health.Unfit = "" // so that an otherwise empty Health is omitted
	return json.Marshal(e)
}

// storeUnfit is what a member of release 0.10 sends as unfit while it is Avoided. It only repeats
// Health.Store.
const storeUnfit = "its object store fails or has just recovered"

// DecodeReport parses the output of Encode.
func DecodeReport(data []byte) (Report, error) {
	var r encodedReport
	if len(data) > maxReport {
		return Report{}, fmt.Errorf("%w: %d bytes", ErrReport, len(data))
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return Report{}, fmt.Errorf("%w: %w", ErrReport, err)
	}
	if r.Format != reportFormat {
		return Report{}, fmt.Errorf("%w: format %d", ErrReport, r.Format)
	}
	if r.Unfit != storeUnfit {
		r.Health.Unfit = r.Unfit
	}
	return r.Report, nil
}

// Cold describes whether a node can read all the cold objects (files of flushed stream data) that
// it needs. Without a shared object store, that requires a copy of each object on the node's own
// disk. With a shared store, it requires working access to that store.
//
// A node with a shared store counts all groups as Unseen until it has been able to write to that
// store.
//
// The zero value describes a node that keeps its own copies and lacks none.
type Cold struct {
	// Unseen is the number of groups whose objects the node has not checked yet.
	Unseen  int64 `json:"unseen,omitempty"`
	Missing int64 `json:"missing,omitempty"` // objects that it lacks
	// Lost counts the missing objects that no member has; Complete ignores them.
	Lost int64 `json:"lost,omitempty"`

	Store  string `json:"store,omitempty"`  // shared object store in use; "" for its own disk
	Moving bool   `json:"moving,omitempty"` // the node is still migrating objects to Store
}

// Complete reports whether the node has every cold object that is still obtainable.
func (c Cold) Complete() bool { return c.Unseen == 0 && c.Missing <= c.Lost }

// String describes what is missing or in progress, or returns "" if nothing is.
func (c Cold) String() string {
	switch {
	case c.Unseen > 0:
		return "looks for cold objects of " + count(c.Unseen, "group")
	case !c.Complete():
		return "lacks " + count(c.Missing-c.Lost, "cold object") + c.loss(", and ")
	case c.Moving && c.Lost == 0:
		return "moves cold objects to " + c.Store
	}
	return c.loss("")
}

func (c Cold) loss(before string) string {
	if c.Lost == 0 {
		return ""
	}
	return before + "no member has " + count(c.Lost, "cold object")
}

func count(n int64, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// coldObjectsSafe reports whether a group with these voters keeps its cold objects even if only a
// majority of the voters survives. For that, every possible majority must include a reachable
// member that has all cold objects. So the voters that are unreachable or lack objects must be too
// few to form a majority on their own.
func (p *movePlanner) coldObjectsSafe(voters []string) bool {
	lacking := 0
	for _, id := range voters {
		if m := p.member(id); !m.Reachable || !m.Cold.Complete() {
			lacking++
		}
	}
	return lacking < majority(len(voters))
}

// Bill counts a node's object store requests since the node started. It is zero if the store does
// not charge for requests.
type Bill struct {
	Gets    int64   `json:"gets,omitempty"`
	Stats   int64   `json:"stats,omitempty"` // requests for an object's size
	Puts    int64   `json:"puts,omitempty"`
	Deletes int64   `json:"deletes,omitempty"`
	Lists   int64   `json:"lists,omitempty"`
	Dollars float64 `json:"dollars,omitempty"` // cost of these requests at list prices
}

// Volume is the free and total space of the file system with a node's data, in bytes. It is zero if
// unknown.
type Volume struct {
	Free int64 `json:"free,omitempty"`
	Size int64 `json:"size,omitempty"`
}
