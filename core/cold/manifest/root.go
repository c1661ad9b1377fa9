package manifest

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream/slot"
)

// MaxRoot bounds an encoded root, in bytes.
const MaxRoot = 16 << 20

// Root describes one group at one cut. A Writer fills in Store, Epoch, Group, Term and
// Nonce.
type Root struct {
	Store    string  `json:"store"`
	Epoch    uint64  `json:"epoch"`
	Group    uint32  `json:"group"`
	Term     uint64  `json:"term"`     // of the leader that wrote the root
	Nonce    string  `json:"nonce"`    // random: tells a writer its own root after a lost answer
	Applied  uint64  `json:"applied"`  // log index of the cut; 0 for a group without a checkpoint in this epoch
	Cut      int64   `json:"cut"`      // when that was, in Unix milliseconds
	State    []byte  `json:"state"`    // what the group has beside its streams
	Metadata uint64  `json:"metadata"` // number of the object with metadata entries, 0 for none
	Tables   []Table `json:"tables"`   // a full one, then what changed, oldest first
	Streams  int     `json:"streams"`  // for reports

	Share *slot.Share `json:"share,omitempty"` // the slots that the group had at the cut; see ShareOf

	// Lineage is the writer's when it wrote the root, which may be later than the cut. A Writer
	// fills it in. Releases without lineages ignore it, and drop it when they claim the root.
	Lineage Lineage `json:"lineage,omitempty"`
	// Stopped marks the final checkpoint of a leader that stopped cleanly and knew of no successor.
	// The next claim clears it.
	Stopped bool `json:"stopped,omitempty"`
	// Earlier is set while the checkpoint is still that of an earlier epoch.
	Earlier *Checkpoint `json:"earlier,omitempty"`
}

// Checkpoint is the fields of a Root that place its state in a log.
type Checkpoint struct {
	Epoch   uint64  `json:"epoch"`
	Term    uint64  `json:"term"`
	Applied uint64  `json:"applied"`
	Lineage Lineage `json:"lineage,omitempty"`
}

// AsCheckpointed returns the root as it was in the epoch of its checkpoint, before any takeover.
func (r *Root) AsCheckpointed() *Root {
	if r.Earlier == nil {
		return r
	}
	was := *r
	was.Epoch, was.Term, was.Applied, was.Lineage, was.Earlier = r.Earlier.Epoch, r.Earlier.Term, r.Earlier.Applied, r.Earlier.Lineage, nil
	return &was
}

func rootKey(group uint32) string { return coldobject.Prefix(group) + "root.json" }

// ParseRootKey returns the group whose root lies under a key, or false when the key is not a root's.
func ParseRootKey(key string) (group uint32, ok bool) {
	number, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimPrefix(key, "g"), "/root.json"), 10, 32)
	return uint32(number), err == nil && rootKey(uint32(number)) == key
}

// ReadRoot returns the present root of a group. The error wraps objstore.ErrNotFound when
// there is none, and ErrDamaged for one that cannot be trusted.
func ReadRoot(ctx context.Context, b objstore.Conditional, group uint32) (*Root, error) {
	r, _, err := readRoot(ctx, b, group)
	return r, err
}

func readRoot(ctx context.Context, b objstore.Conditional, group uint32) (*Root, objstore.Version, error) {
	data, version, err := b.Read(ctx, rootKey(group), MaxRoot)
	if err != nil {
		return nil, "", err
	}
	r := new(Root)
	if err := open(rootKey(group), data, r); err != nil {
		return nil, "", err
	}
	if r.Group != group {
		return nil, "", fmt.Errorf("%w: %s is the root of group %d", ErrDamaged, rootKey(group), r.Group)
	}
	return r, version, nil
}

func (r *Root) encode() ([]byte, error) {
	data, err := seal(r)
	if err == nil && len(data) > MaxRoot {
		err = fmt.Errorf("it has %d bytes, and %d are allowed", len(data), MaxRoot)
	}
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", rootKey(r.Group), err)
	}
	return data, nil
}

// Keys lists the objects that have the root's tables and metadata entries.
func (r *Root) Keys() (keys []string) {
	var last uint64
	for _, t := range r.Tables {
		for _, b := range t.Blocks {
			if b.Object != last {
				last = b.Object
				keys = append(keys, coldobject.ID{Group: r.Group, Object: last}.Key())
			}
		}
	}
	if r.Metadata != 0 {
		keys = append(keys, coldobject.ID{Group: r.Group, Object: r.Metadata}.PrivateKey())
	}
	return keys
}
