package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"ursula/control/membership"
	"ursula/core/objstore"
)

// Keys of the objects, below the place of cluster.json.
const (
	identityKey = "identity.json"
	leaseKey    = "lease.json"
)

func machineKey(node string) string { return "nodes/" + node + ".json" }

// maxObject is the size in bytes of the largest object that is read.
const maxObject = 1 << 20

// Identity is the content of identity.json: the data directory that begins the cluster.
type Identity struct {
	Node    string `json:"node"`
	Disk    string `json:"disk"`
	Cluster string `json:"cluster"`
}

// Machine is the content of nodes/NAME.json: what the agent of a node tells the others.
type Machine struct {
	Disk    string           `json:"disk"`              // id of the data directory
	Cluster string           `json:"cluster,omitempty"` // that it belongs to; agents of earlier releases leave it out
	Halted  string           `json:"halted,omitempty"`  // the recovery attempt that the node is stopped for
	Begun   bool             `json:"begun,omitempty"`   // it has held streams
	Program string           `json:"program,omitempty"` // SHA-256 of the newest program that it has
	List    uint64           `json:"member_list,omitempty"`
	Members map[string]Place `json:"members,omitempty"` // as of List
}

// Place is a member as the member list has it.
type Place struct {
	Disk  string           `json:"disk,omitempty"`
	State membership.State `json:"state"`
}

// Lease is the content of lease.json: the node that may restart, "" for none.
type Lease struct {
	Holder string `json:"holder"`
	Beat   uint64 `json:"beat"` // grows while the holder lives
}

// objects are those that agents share.
type objects struct{ bucket objstore.Conditional }

// read returns version "" when there is no such object.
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

// write replaces an object of this version, "" for none.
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
