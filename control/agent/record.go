package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"ursula/control/membership"
	"ursula/core/objstore"
)

// recordKey is the object key of the Record, which describes recoveries. A recovery stores the new
// cluster's identity in this object, because it cannot update identity.json: the machines' IAM role
// may write under nodes/, but may neither replace nor delete that file.
const recordKey = "nodes/recovery/state.json"

// maxReplaced is how many former clusters the record remembers.
const maxReplaced = 100

// Record is the content of nodes/recovery/state.json: the last recovery, and the one under way.
type Record struct {
	// Identity describes the cluster that the last recovery created. Overrides is the cluster id
	// that identity.json contained at that time.
	//
	// A recovery cannot rewrite identity.json. So as long as the file's cluster id equals
	// Overrides, agents ignore the file and use Identity.
	Identity  ClusterIdentity `json:"identity,omitzero"`
	Overrides string          `json:"overrides,omitempty"`
	Source    string          `json:"source,omitempty"` // what the cluster was recovered from
	// Replaced lists the ids of the clusters that recoveries have replaced, oldest first. If a
	// node's data directory belongs to one of these clusters, its agent moves the directory's
	// contents into a subdirectory and starts afresh.
	Replaced []string `json:"replaced,omitempty"`
	Pending  Attempt  `json:"pending,omitzero"`
}

// Attempt is a recovery that is under way. All nodes stay stopped until it ends.
type Attempt struct {
	ID   string `json:"id"` // random
	Node string `json:"node"`
	// Store and Retired show whether the recovery has changed the object store. After such a
	// change, the recovery cannot be undone.
	//
	// Store is what Builder.StoreIdentity returned before the recovery changed anything. If
	// StoreIdentity later returns something else, the object store has a new owner.
	//
	// Retired is the location to which the old cluster's objects were moved, or "" if they were not
	// moved.
	//
	// An attempt that repeats or takes over an earlier attempt inherits its Store and Retired.
	Store   string `json:"store,omitempty"`
	Retired string `json:"retired,omitempty"`
}

// identity returns the current cluster's identity. The file argument is the content of
// identity.json, and is normally the result.
//
// After a recovery, that file is outdated, because the machines have no permission to rewrite it.
// The recovery stores the new identity in r.Identity instead, and the file's old cluster id in
// r.Overrides. As long as the file has that id, the result is r.Identity.
func (r Record) identity(file ClusterIdentity) ClusterIdentity {
	if file != (ClusterIdentity{}) && file.Cluster == r.Overrides {
		return r.Identity
	}
	return file
}

// replaces reports whether a recovery has replaced the cluster with this id by a new cluster.
func (r Record) replaces(cluster string) bool { return slices.Contains(r.Replaced, cluster) }

// replace records that a recovery has replaced the given clusters, by adding their ids to
// r.Replaced. It never adds the id of the new cluster (r.Identity.Cluster). Only the newest
// maxReplaced ids are kept.
func (r *Record) replace(clusters ...string) {
	for _, cluster := range clusters {
		if cluster != "" && cluster != r.Identity.Cluster && !r.replaces(cluster) {
			r.Replaced = append(r.Replaced, cluster)
		}
	}
	r.Replaced = r.Replaced[max(0, len(r.Replaced)-maxReplaced):]
}

// identity returns the current cluster's identity, and the Record that describes recoveries. The
// identity normally comes from identity.json, but after a recovery it may come from the Record (see
// Record.Identity).
func (o objects) identity(ctx context.Context) (ClusterIdentity, Record, error) {
	var file ClusterIdentity
	var r Record
	if _, err := o.read(ctx, identityKey, &file); err != nil {
		return file, r, err
	}
	_, err := o.read(ctx, recordKey, &r)
	return r.identity(file), r, err
}

// maxConflicts is how many times updateRecord tries to write the Record before it gives up because
// of conflicts.
const maxConflicts = 10

// updateRecord reads the Record, lets the callback change it, and writes it back. After a conflict
// it starts over, so the callback may run several times.
//
// The callback must cope with a Record that already contains its change. If a write succeeds but
// its response is lost, the object store's client repeats the write. The repeated write fails with
// a conflict, so updateRecord starts over.
func (o objects) updateRecord(ctx context.Context, change func(*Record) error) error {
	for range maxConflicts {
		var r Record
		version, err := objects{readTwice{o.bucket}}.read(ctx, recordKey, &r)
		if err != nil {
			return err
		}
		if err := change(&r); err != nil {
			return err
		}
		if err := o.write(ctx, recordKey, version, r); !isConflict(err) {
			return err
		}
	}
	return fmt.Errorf("%s: %w", recordKey, objstore.ErrConflict)
}

// readTwice is a store for objects that have no checksum and are written back, which would make a
// damaged response permanent.
type readTwice struct{ objstore.Conditional }

// Read implements objstore.Versioned.
func (s readTwice) Read(ctx context.Context, key string, limit int64) (text []byte, version objstore.Version, err error) {
	err = objstore.Confirm(key, func() ([]byte, bool, error) {
		text, version, err = s.Conditional.Read(ctx, key, limit)
		return text, err == nil, err
	})
	return text, version, err
}

// Object keys, relative to the prefix that contains cluster.json.
const (
	identityKey = "identity.json"
	leaseKey    = "lease.json"
)

func machineKey(node string) string { return "nodes/" + node + ".json" }

// maxObject is the size in bytes of the largest object that is read.
const maxObject = 1 << 20

// ClusterIdentity is the content of identity.json, an object that all agents share. It records the
// cluster's id, and the node and data directory that were chosen to bootstrap the cluster.
type ClusterIdentity struct {
	Node    string `json:"node"`
	Disk    string `json:"disk"`
	Cluster string `json:"cluster"`
}

// Machine is the content of nodes/NAME.json: the report that a node's agent publishes for the other
// agents.
type Machine struct {
	Disk string `json:"disk"` // id of the data directory
	// Cluster is the directory's cluster; a stored report of an early release lacks it.
	Cluster string `json:"cluster,omitempty"`
	// Halted is the id of the recovery attempt that the node is stopped for.
	Halted  string `json:"halted,omitempty"`
	HasData bool   `json:"begun,omitempty"` // the directory has held streams
	// Program is the SHA-256 of the last binary that the agent downloaded.
	Program string `json:"program,omitempty"`
	List    uint64 `json:"member_list,omitempty"`
	// Members is the member list as this node knows it; List is its version.
	Members map[string]MemberEntry `json:"members,omitempty"`
}

// MemberEntry holds two things that the member list records about a member: its data directory id
// and its state.
type MemberEntry struct {
	Disk  string           `json:"disk,omitempty"`
	State membership.State `json:"state"`
}

// Lease is the content of lease.json, the restart lease. Holder is the only node that may be
// restarted for a new binary or new settings, or "" if the lease is free.
type Lease struct {
	Holder    string `json:"holder"`
	Heartbeat uint64 `json:"beat"` // incremented by every write, including renewals
}

// objects reads and writes the JSON objects that the agents share.
type objects struct{ bucket objstore.Conditional }

// read decodes a JSON object into the given value, and returns the object's version. If the object
// does not exist, it returns the version "" and no error.
func (o objects) read(ctx context.Context, key string, into any) (objstore.Version, error) {
	text, version, err := o.bucket.Read(ctx, key, maxObject)
	if errors.Is(err, objstore.ErrNotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	if err := json.Unmarshal(text, into); err != nil {
		return "", fmt.Errorf("%s: %w", key, err)
	}
	return version, nil
}

// write replaces the given version of an object, or creates the object if the version is "".
func (o objects) write(ctx context.Context, key string, old objstore.Version, value any) error {
	text, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	if old == "" {
		_, err = o.bucket.Create(ctx, key, append(text, '\n'))
	} else {
		_, err = o.bucket.Replace(ctx, key, old, append(text, '\n'))
	}
	return err
}
