package placement

import (
	"encoding/json"
	"errors"
	"fmt"
)

// Replica is what a node knows of its own replica of a group.
type Replica struct {
	Group    uint32
	Leader   string // the node that it believes to lead, "" for none
	Leads    bool   // this node leads and serves
	Term     uint64
	Settled  bool     // it leads, and the newest voters and learners are committed
	Voters   []string // of the newest configuration
	Learners []string
	Last     uint64 // index of the newest log entry
	Applied  uint64 // index of the newest command applied
	Load     Load
	Stored   Stored
}

// Load is what one replica of a group asks of its node.
type Load struct {
	Bytes   int64   `json:"b,omitempty"` // of its streams, wherever they are
	Streams int64   `json:"c,omitempty"`
	Appends float64 `json:"w,omitempty"` // a second, averaged over about an hour
}

// Report is what a node tells the others about itself.
type Report struct {
	MemberList uint64   `json:"member_list"`         // version of the list that it goes by, 0 for none
	Placement  uint64   `json:"placement,omitempty"` // the same of the placement
	Unserved   int      `json:"unserved,omitempty"`  // groups whose leader it could not ask in its last round
	Unfit      string   `json:"unfit,omitempty"`     // why it must not lead
	Cold       Cold     `json:"cold,omitzero"`       // its copies of cold objects
	Bill       Bill     `json:"bill,omitzero"`       // of the object store
	Volume     Volume   `json:"volume,omitzero"`
	Health     Health   `json:"health,omitzero"`
	Features   Features `json:"features,omitzero"`
	Logs       []Log    `json:"logs"`          // of its replicas
	Led        []Led    `json:"led,omitempty"` // the groups that it leads
}

// Features are the feature versions of a member's running process. Releases up to 0.3 report none.
type Features struct {
	Supported uint64 `json:"supported"`
	Recorded  uint64 `json:"recorded,omitempty"` // in its data directory, which earlier releases then refuse
}

// Log is how far a replica is.
type Log struct {
	Group   uint32 `json:"g"`
	Last    uint64 `json:"l,omitempty"`
	Applied uint64 `json:"a,omitempty"`
}

// Led is a group by its leader's words.
type Led struct {
	Group    uint32   `json:"g"`
	Term     uint64   `json:"t"`
	Settled  bool     `json:"s,omitempty"`
	Voters   []string `json:"v"`
	Learners []string `json:"n,omitempty"`
	Stored   Stored   `json:"o,omitzero"`
	Load
}

// NewReport says what a node tells of its replicas.
func NewReport(list uint64, unfit string, cold Cold, own []Replica) Report {
	r := Report{MemberList: list, Unfit: unfit, Cold: cold, Logs: make([]Log, 0, len(own))}
	for _, o := range own {
		r.Logs = append(r.Logs, Log{o.Group, o.Last, o.Applied})
		if o.Leads {
			r.Led = append(r.Led, Led{o.Group, o.Term, o.Settled, o.Voters, o.Learners, o.Stored, o.Load})
		}
	}
	return r
}

// reportFormat is the version of the encoded report, and maxReport its size in
// bytes: some 100 for each of 65536 groups.
const (
	reportFormat = 1
	maxReport    = 8 << 20
)

// ErrReport says that what came is not a report that this program reads.
var ErrReport = errors.New("not a report of this version")

type encodedReport struct {
	Format int `json:"format"`
	Report
}

// Encode returns the report as JSON (docs/internals/formats/control.md).
func (r Report) Encode() ([]byte, error) {
	return json.Marshal(encodedReport{reportFormat, r})
}

// DecodeReport reads what Encode wrote.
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
	return r.Report, nil
}

// Cold is how far a node's own copies of the cold objects are. The zero value says
// that it has all of them.
type Cold struct {
	Unseen  int64 `json:"unseen,omitempty"`  // groups whose objects it has not looked for yet
	Missing int64 `json:"missing,omitempty"` // objects that it lacks
	Lost    int64 `json:"lost,omitempty"`    // those of them that no member has: it waits for none of these

	Store  string `json:"store,omitempty"`  // that members share and this one uses; "" for its own disk
	Moving bool   `json:"moving,omitempty"` // objects that it has elsewhere are still on their way there
}

// Complete says that the node has every object that can be had.
func (c Cold) Complete() bool { return c.Unseen == 0 && c.Missing <= c.Lost }

// String says what is not as it should be, "" if nothing is.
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

// coldObjectsSafe says that those of these voters who lack cold objects, or do not answer,
// are no majority: every majority then has a member with all objects.
func (p *movePlanner) coldObjectsSafe(voters []string) bool {
	lacking := 0
	for _, id := range voters {
		if m := p.member(id); !m.Reachable || !m.Cold.Complete() {
			lacking++
		}
	}
	return lacking < majority(len(voters))
}

// Bill is what a node has asked of an object store that charges for requests, since the
// node started. It is zero if the store does not.
type Bill struct {
	Gets    int64   `json:"gets,omitempty"`
	Stats   int64   `json:"stats,omitempty"` // of objects' sizes
	Puts    int64   `json:"puts,omitempty"`
	Deletes int64   `json:"deletes,omitempty"`
	Lists   int64   `json:"lists,omitempty"`
	Dollars float64 `json:"dollars,omitempty"` // cost of these requests at list prices
}

// Volume is the file system with a node's data, in bytes. It is zero if that is not known.
type Volume struct {
	Free int64 `json:"free,omitempty"`
	Size int64 `json:"size,omitempty"`
}
