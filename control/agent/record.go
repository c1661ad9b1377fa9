package agent

import (
	"context"
	"fmt"
	"slices"

	"ursula/core/objstore"
)

// recordKey lies below nodes/, because the machines' role may write there and may neither
// replace nor delete identity.json.
const recordKey = "nodes/recovery/state.json"

// maxReplaced is how many former clusters the record remembers.
const maxReplaced = 100

// Record is the content of nodes/recovery/state.json: the last recovery, and the one under way.
type Record struct {
	// Identity takes the place of identity.json while that names the cluster Overrides.
	Identity  Identity `json:"identity,omitzero"`
	Overrides string   `json:"overrides,omitempty"`
	Source    string   `json:"source,omitempty"` // what the cluster was recovered from
	// Replaced lists former clusters, oldest first. Their data directories are set aside.
	Replaced []string `json:"replaced,omitempty"`
	Pending  Attempt  `json:"pending,omitzero"`
}

// Attempt is a recovery that is under way. All nodes stay stopped until it ends.
type Attempt struct {
	ID   string `json:"id"` // random
	Node string `json:"node"`
	// Store is the object store's identity before the first build, and Retired where the old cluster's
	// objects are moved. An attempt inherits both from the one that it repeats or takes over.
	Store   string `json:"store,omitempty"`
	Retired string `json:"retired,omitempty"`
}

// identity returns the identity in force, given the content of identity.json.
func (r Record) identity(file Identity) Identity {
	if file != (Identity{}) && file.Cluster == r.Overrides {
		return r.Identity
	}
	return file
}

// replaces reports whether a recovery has replaced a cluster.
func (r Record) replaces(cluster string) bool { return slices.Contains(r.Replaced, cluster) }

// replace adds clusters to those that were replaced.
func (r *Record) replace(clusters ...string) {
	for _, cluster := range clusters {
		if cluster != "" && cluster != r.Identity.Cluster && !r.replaces(cluster) {
			r.Replaced = append(r.Replaced, cluster)
		}
	}
	r.Replaced = r.Replaced[max(0, len(r.Replaced)-maxReplaced):]
}

// identity reads the record and the identity in force.
func (o objects) identity(ctx context.Context) (Identity, Record, error) {
	var file Identity
	var r Record
	if _, err := o.read(ctx, identityKey, &file); err != nil {
		return file, r, err
	}
	_, err := o.read(ctx, recordKey, &r)
	return r.identity(file), r, err
}

// maxConflicts bounds the attempts of one update.
const maxConflicts = 10

// updateRecord applies a change to the newest record. change may be called several times, also
// with its own result after a response was lost.
func (o objects) updateRecord(ctx context.Context, change func(*Record) error) error {
	for range maxConflicts {
		var r Record
		version, err := o.read(ctx, recordKey, &r)
		if err != nil {
			return err
		}
		if err := change(&r); err != nil {
			return err
		}
		if err := o.write(ctx, recordKey, version, r); !lost(err) {
			return err
		}
	}
	return fmt.Errorf("%s: %w", recordKey, objstore.ErrConflict)
}
