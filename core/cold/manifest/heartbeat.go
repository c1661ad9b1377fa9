package manifest

import (
	"context"
	"fmt"
	"time"

	"ursula/core/objstore"
	"ursula/core/stream/slot"
)

const heartbeatKey = "heartbeat.json"

// HeartbeatEvery is the usual time between two heartbeats. Writers and readers must agree on it.
const HeartbeatEvery = 10 * time.Second

// MaxHeartbeat bounds an encoded heartbeat, in bytes.
const MaxHeartbeat = 4 << 20

// Heartbeat says what the leaders of a store's groups have confirmed. One node replaces it
// every few seconds.
type Heartbeat struct {
	Store  string        `json:"store"`
	Epoch  uint64        `json:"epoch"`
	Term   uint64        `json:"term"`   // in which the writer leads group 0
	Nonce  string        `json:"nonce"`  // random: tells a writer its own heartbeat after a lost answer
	Groups []GroupStatus `json:"groups"` // by number
}

// GroupStatus is what the leader of a group has confirmed.
type GroupStatus struct {
	Term    uint64  `json:"term"`            // of the present root; 0 if nothing is known of the group
	Applied uint64  `json:"applied"`         // of the present root
	Age     int64   `json:"age"`             // milliseconds from before the confirmation to before the heartbeat was written
	New     bool    `json:"new,omitempty"`   // the group has streams that are newer than the root
	Ended   []Ended `json:"ended,omitempty"` // streams that the root has and the group has no more, or not like that

	Share *slot.Share `json:"share,omitempty"` // the slots that the group has; see ShareOf

	// Confirmed is the leader's applied log index. It reveals a disk rollback that no checkpoint does yet.
	Confirmed uint64 `json:"confirmed,omitempty"`
}

// Ended names a stream that clients cannot see any more. Incarnations rise, so it is true of every root of the
// epoch: this incarnation of the name and all earlier ones have ended.
type Ended struct {
	Name  string `json:"name"`
	ID    uint64 `json:"id"`              // the newest incarnation that has ended
	Kept  bool   `json:"kept,omitempty"`  // forks read it, so the name is not free
	Again bool   `json:"again,omitempty"` // the name has a new stream, or the root is wrong about this one: ask a node

	// Replaced tells the two cases of Again apart: the incarnation has ended, and the name has a new stream.
	Replaced bool `json:"replaced,omitempty"`
}

// Deleted reports whether the incarnation is known to be deleted or expired. Otherwise it may be a
// live stream that was trimmed or got a snapshot.
func (e Ended) Deleted() bool { return !e.Again || e.Replaced }

// ReadHeartbeat returns the present heartbeat, and how long ago it was written, by the clock of
// the store. The error wraps objstore.ErrNotFound when there is none, and ErrDamaged for one that
// cannot be trusted.
func ReadHeartbeat(ctx context.Context, b objstore.Conditional) (*Heartbeat, time.Duration, error) {
	data, _, age, err := b.ReadAged(ctx, heartbeatKey, MaxHeartbeat)
	if err != nil {
		return nil, 0, err
	}
	h := new(Heartbeat)
	return h, age, open(heartbeatKey, data, h)
}

func (h *Heartbeat) encode() ([]byte, error) {
	data, err := seal(h)
	if err == nil && len(data) > MaxHeartbeat {
		err = fmt.Errorf("it has %d bytes, and %d are allowed", len(data), MaxHeartbeat)
	}
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", heartbeatKey, err)
	}
	return data, nil
}
