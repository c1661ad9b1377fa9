package repair

import (
	"context"
	"errors"

	"ursula/core/cold/manifest"
	"ursula/core/cold/search"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// Cluster is the servers' side of a repair. Package leader implements it for the groups that one
// node leads, and the client of the admin API for a whole cluster.
//
// Methods may be called concurrently, and every call may be repeated, also after an unknown
// outcome. An error that wraps none of this package's errors is temporary, such as an election.
// Describe, the listings and the reads change nothing, except that Objects and Ranges add what they
// find to the list of damage before they return.
//
// A repair calls Describe and Reclaim, and then for each group:
//  1. Objects, and Put for each that has a whole copy. This is repeated while it puts something,
//     because a backup's part names its tables, and those name further objects.
//  2. Salvage for each object that is still damaged, and that streams need.
//  3. Ranges, and Replace for the bytes that it finds.
//
// It ends with Finish, even if nothing was lacking. Objects and Ranges then list what is left.
type Cluster interface {
	// Describe describes the cluster and its stores.
	Describe(ctx context.Context) (Description, error)
	// Check returns the progress of each member that keeps objects on its own disk.
	Check(ctx context.Context, c Check) ([]Checked, error)
	// Reclaim writes the cluster's identity to a store that has lost it, and otherwise does
	// nothing. It refuses a store that has an identity, a root or a heartbeat of another cluster.
	Reclaim(ctx context.Context) error
	// Objects returns a page of the objects that a group needs, and that are missing or damaged.
	Objects(ctx context.Context, q Query) (ObjectPage, error)
	// Ranges returns a page of the stream bytes that are in those objects.
	Ranges(ctx context.Context, q Query) (RangePage, error)
	// Read reads a part of a stored object, without verifying it. The error wraps
	// objstore.ErrNotFound if there is none.
	Read(ctx context.Context, r Read) (Part, error)
	// List returns a page of the cold objects and backups' parts in a store.
	List(ctx context.Context, l Listing) (ListingPage, error)
	// ReadStream is a search.ReadFunc.
	ReadStream(ctx context.Context, s *search.Stream, from, to uint64) ([]byte, error)
	// Put stores a whole object under its key, or a backup's part. It refuses one that fails
	// verification, or does not fit what the group knows of it. The caller must have proof that the
	// copy is from the cluster's own history.
	Put(ctx context.Context, group uint32, key string, content []byte) (Outcome, error)
	// Salvage moves the bytes that are still readable in a damaged object to new objects, and
	// returns their number.
	Salvage(ctx context.Context, group uint32, key string) (int64, error)
	// Replace stores stream bytes in a new object, and returns an outcome for each replacement.
	// Their Size adds up to at most MaxReplace, and they do not overlap. The caller must have proof
	// that the bytes are those of the stream.
	Replace(ctx context.Context, group uint32, with []Replacement) ([]Outcome, error)
	// Finish has each group write a checkpoint, with all tables anew if its root needs something
	// that is lost. It returns once the store has these and a heartbeat, and the nodes have checked
	// their holds and their damage again.
	Finish(ctx context.Context) error
}

// Errors that repeating a call does not cure.
var (
	// ErrRefused says that a request is invalid or unsafe, and has changed nothing.
	ErrRefused = errors.New("the repair is refused")
	// ErrUnsupported says that a server has no routes for repairs.
	ErrUnsupported = errors.New("the server does not serve repairs")
)

// Limits of a request, in bytes.
const (
	MaxObject  = 96 << 20 // size limit for Put, in bytes
	MaxReplace = 16 << 20 // see Replacement.Size; a longer range is sent in parts, in order
	MaxRead    = 8 << 20
)

// MaxSuspects limits Query.Suspects.
const MaxSuspects = 500

// Description describes a cluster.
type Description struct {
	Groups   int                    `json:"groups"`
	Identity manifest.StoreIdentity `json:"identity"`
	// Cluster and Disks are the IDs in the node.json of the members that answer. A standalone node
	// has no Cluster.
	Cluster string   `json:"cluster,omitempty"`
	Disks   []string `json:"disks,omitempty"`
	// Store is the current store of the node that answers. It has no URL if it is in the data
	// directory.
	Store objstore.Location `json:"store"`
	// Manifest is true if that store has checkpoints, and Unclaimed if it then lacks the identity.
	Manifest  bool `json:"manifest,omitempty"`
	Unclaimed bool `json:"unclaimed,omitempty"`
	// Copies are the other places in which nodes may have objects: their own disks, and their
	// former stores.
	Copies []Copy `json:"copies,omitempty"`
	// Caches has the nodes whose cache is a Copy with CacheURL.
	Caches []string `json:"caches,omitempty"`
	// Unreachable has the members that did not answer, so that their copies are not listed.
	Unreachable []string `json:"unreachable,omitempty"`
}

// Copy is a store that one node can read.
type Copy struct {
	Node   string            `json:"node"`
	Store  objstore.Location `json:"store"`
	Former bool              `json:"former,omitempty"`
}

// CacheURL stands for a node's cache of its current store in a Copy. What the cache lacks of an
// object reads as zeros, which fail their checksums.
const CacheURL = "cache:"

// Query asks for a page. A query without After lists the store anew, and so takes longer.
type Query struct {
	Group uint32 `json:"group"`
	After string `json:"after,omitempty"` // Next of the previous page
	// Suspects are keys of objects that the caller has found damaged. The leader checks those that
	// the group needs, like those on the list of damage. Pass the same ones for each page. A
	// private object's prefix is optional.
	Suspects []string `json:"suspects,omitempty"`
	// DryRun keeps the leader from adding what it finds to the list of damage.
	DryRun bool `json:"dry_run,omitempty"`
}

// ObjectPage lists objects in the order of their keys.
type ObjectPage struct {
	Objects []Object       `json:"objects"`
	Next    string         `json:"next,omitempty"` // "" on the last page
	Origin  *search.Origin `json:"origin"`         // origin of the group's state
	// RootLost is true if the group's root is missing. Finish writes a new one.
	RootLost bool `json:"root_lost,omitempty"`
	// Needed has those of the query's suspects that the group needs, whether or not they are
	// intact.
	Needed []string `json:"needed,omitempty"`
	// Archived has the first keys of the needed objects that are in an archive. They are not among
	// Objects, because nothing may replace them.
	Archived []string `json:"archived,omitempty"`
	// Unchecked has the first of the other things that the leader could not read.
	Unchecked []UncheckedObject `json:"unchecked,omitempty"`
}

// UncheckedObject is a needed object or document whose condition is unknown, for example because
// access to it is denied. For a root or a backup's part, the objects that it needs are unknown too.
type UncheckedObject struct {
	Key    string `json:"key"`
	Backup string `json:"backup,omitempty"` // the name, if Key is that of a backup's part
	Reason string `json:"reason"`
}

// Object is a cold object, an object with metadata entries, or a backup's part. After a split,
// several groups may list it.
type Object struct {
	Key     string `json:"key"`
	Size    int64  `json:"size,omitempty"`    // size as written; 0 if the state does not know it
	Damaged bool   `json:"damaged,omitempty"` // false means that the object is missing
	// Unreachable says that a member which does not answer may still have a good copy.
	Unreachable bool `json:"unreachable,omitempty"`

	// The remaining fields say what needs the object.
	Bytes int64 `json:"bytes,omitempty"` // bytes of the group's streams
	// Root means that the object has tables or metadata entries of the root, which Finish can
	// rewrite.
	Root    bool     `json:"root,omitempty"`
	Backups []string `json:"backups,omitempty"` // names
	// Hides means that the object has tables of a backup, whose further needs are unknown until
	// the object is back.
	Hides bool `json:"hides,omitempty"`
}

// RangePage lists ranges by stream and position. A stream's ranges are all on one page.
type RangePage struct {
	Ranges []Range        `json:"ranges"`
	Origin *search.Origin `json:"origin"`         // shared by all ranges, which omit their own
	Next   string         `json:"next,omitempty"` // "" on the last page
}

// Wants returns the page's ranges as a search takes them.
func (p *RangePage) Wants() []search.Want {
	wants := make([]search.Want, len(p.Ranges))
	for i := range p.Ranges {
		wants[i] = p.Ranges[i].Want
		wants[i].Origin = p.Origin
	}
	return wants
}

// Range is the bytes [From, To) of a stream that a missing or damaged object has. It need not begin
// or end with a record.
type Range struct {
	search.Want
	Key         string `json:"key"`                   // the object's key
	Unreachable bool   `json:"unreachable,omitempty"` // see Object

	// FromOffset and ToOffset are the same positions as clients know them.
	FromOffset string `json:"from_offset"`
	ToOffset   string `json:"to_offset"`
}

// Read names a part of an object.
type Read struct {
	// Copy is from Description.Copies. If it is nil, the object is read as the leader of Group
	// reads it for clients.
	Copy   *Copy  `json:"copy,omitempty"`
	Group  uint32 `json:"group,omitempty"`
	Key    string `json:"key"`
	Offset int64  `json:"offset,omitempty"`
	Length int    `json:"length,omitempty"` // at most MaxRead; 0 asks only for the size
}

// Part is the result of a Read.
type Part struct {
	Size int64  `json:"size"`           // size of the whole object
	Data []byte `json:"data,omitempty"` // shorter than asked at the object's end
}

// Listing asks for a page of a store's keys.
type Listing struct {
	Copy   *Copy  `json:"copy,omitempty"` // nil for the current store
	Prefix string `json:"prefix,omitempty"`
	After  string `json:"after,omitempty"` // Next of the previous page
}

// ListingPage lists objects in the order of their keys. It sets only their Key and Size.
type ListingPage struct {
	Objects []Object `json:"objects"`
	Next    string   `json:"next,omitempty"` // "" on the last page
}

// StreamRead has the arguments of ReadStream that a server uses.
type StreamRead struct {
	Group uint32      `json:"group"`
	Name  stream.Name `json:"name"`
	ID    uint64      `json:"id"`
	From  uint64      `json:"from"`
	To    uint64      `json:"to"`
}

// Stream returns the stream to read.
func (r StreamRead) Stream() *search.Stream {
	return &search.Stream{Group: r.Group, Name: r.Name, ID: r.ID}
}

// Replacement has bytes of a stream, beginning at From. They may be any part of a Range, or of
// adjacent ones.
type Replacement struct {
	Name string `json:"name"`
	ID   uint64 `json:"id"`
	From uint64 `json:"from"`
	Data []byte `json:"data"`
	// Ends lists the positions in (From, From+len(Data)] at which records end, ascending.
	Ends []uint64 `json:"ends,omitempty"`
}

// Size returns how much of MaxReplace a replacement takes.
func (r *Replacement) Size() int { return len(r.Name) + len(r.Data) + 16*len(r.Ends) + 64 }

// Outcome says what became of an object or a replacement.
type Outcome string

// The outcomes.
const (
	Stored Outcome = "stored"
	// Unneeded means that the group does not lack it, or not any more: it is intact, or was
	// deleted, trimmed or moved. After a split, another group may lack it.
	Unneeded Outcome = "unneeded"
	// Unplaced is for a part from the middle of a JSON stream's range, whose record numbers are
	// unknown. It can be stored after the bytes before or after it.
	Unplaced Outcome = "unplaced"
	// Mismatch means that a replacement contradicts the state, for example in its number of
	// records.
	Mismatch Outcome = "mismatch"
)
