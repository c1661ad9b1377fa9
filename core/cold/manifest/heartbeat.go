package manifest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"ursula/core/objstore"
	"ursula/core/stream/slot"
)

// HeartbeatKey is the key of the Heartbeat in a store.
const HeartbeatKey = "heartbeat.json"

// HeartbeatEvery is the usual time between two heartbeats. Writers and readers must agree on it.
// Readers use it to decide when to fetch a new heartbeat, and a restore uses it to decide that the
// cluster has stopped.
const HeartbeatEvery = 10 * time.Second

// HeartbeatTimeout bounds one write of the heartbeat. No age includes the time that the write
// takes, so a status may be this much older than it appears.
const HeartbeatTimeout = 5 * time.Second

// MaxHeartbeat bounds an encoded heartbeat, in bytes.
const MaxHeartbeat = 4 << 20

// Heartbeat holds the latest status that each group's leader has confirmed. The leader of group 0
// rewrites it every few seconds.
type Heartbeat struct {
	Store string `json:"store"`
	Epoch uint64 `json:"epoch"`
	Term  uint64 `json:"term"` // term in which the writer leads group 0
	// Nonce is random. It lets a writer recognize its own heartbeat after a lost response.
	Nonce  string        `json:"nonce"`
	Groups []GroupStatus `json:"groups"` // indexed by group number

	// FeatureVersion is the cluster's feature version; 0 if release 0.3 or earlier wrote the
	// heartbeat.
	FeatureVersion uint64 `json:"level,omitempty"`

	// Buckets has the settings that change what reads return (namespace.Reading), for every bucket
	// by name. It is absent below feature version 4.
	Buckets map[string]uint8 `json:"buckets,omitempty"`
}

// GroupStatus is the status of a group, as confirmed by its leader.
type GroupStatus struct {
	Term    uint64 `json:"term"`    // current root's term; 0 if the status is unknown
	Applied uint64 `json:"applied"` // log index of the current root
	// Age is the time in milliseconds from the leader's report to the write's start. It may be too
	// high.
	Age int64 `json:"age"`
	// New means that the group may have streams that the root's checkpoint lacks.
	New bool `json:"new,omitempty"`
	// Ended lists the streams of the root that have since been deleted or changed.
	Ended []Ended `json:"ended,omitempty"`

	Share *slot.Share `json:"share,omitempty"` // the group's slots; see StoreIdentity.ShareOf

	// Confirmed is the log index up to which the leader had applied commands when it reported this
	// status. A starting node uses it to detect a disk rollback: if the group's current log ends
	// before this index, commands were lost. The root alone cannot reveal the loss of commands that
	// are newer than the last checkpoint.
	Confirmed uint64 `json:"confirmed,omitempty"`
	// Saved means that the root had all changes up to Confirmed, because the later entries of the
	// log were bookkeeping. Releases up to 0.7 never set it.
	Saved bool `json:"saved,omitempty"`
}

// Ended tells readers not to rely on a stream's entry in a checkpoint. Usually the reason is that
// the stream has ended, that is, it was deleted or has expired. The other reason is that a live
// stream's entry is outdated; see the Again field.
//
// If the stream has ended (see Deleted), ID is the newest incarnation of the name that has ended. A
// recreated stream always gets a higher incarnation. So if a reader finds the name in a checkpoint
// with an incarnation of at most ID, that stream has ended. This holds for any checkpoint of the
// same StoreIdentity.Epoch, whether it is older or newer than the heartbeat.
//
// If only the entry is outdated, ID is the incarnation of the live stream.
type Ended struct {
	Name string `json:"name"`
	ID   uint64 `json:"id"` // an incarnation; see above
	// Kept means that the stream is soft-deleted: forks still read the stream, so its name cannot
	// be reused.
	Kept bool `json:"kept,omitempty"`
	// Again means that the name has a new stream, or the root's entry is outdated; readers must ask
	// a node.
	Again bool `json:"again,omitempty"`

	// Replaced distinguishes the two cases in which the Again field is true:
	//   - If Replaced is true, the incarnation was deleted or has expired, and a new stream has the
	//     same name.
	//   - If Replaced is false, the stream still exists, and only its entry in the checkpoint is
	//     outdated.
	Replaced bool `json:"replaced,omitempty"`
}

// Deleted reports whether the incarnation is known to be deleted or expired. It returns false for a
// live stream that is listed only because its entry in the checkpoint is outdated, for example
// after a trim or a new stream snapshot.
func (e Ended) Deleted() bool { return !e.Again || e.Replaced }

// ReadHeartbeat returns the current heartbeat and its age by the store's clock. The error wraps
// objstore.ErrNotFound if there is none, and ErrDamaged if it fails validation.
func ReadHeartbeat(ctx context.Context, b objstore.Conditional) (*Heartbeat, time.Duration, error) {
	h, _, age, err := readHeartbeat(ctx, b)
	return h, age, err
}

// readHeartbeat also returns the version and the age of a damaged heartbeat.
func readHeartbeat(ctx context.Context, b objstore.Conditional) (h *Heartbeat, version objstore.Version, age time.Duration, err error) {
	h = new(Heartbeat)
	err = load(HeartbeatKey, h, func() (data []byte, err error) {
		data, version, age, err = b.ReadAged(ctx, HeartbeatKey, MaxHeartbeat)
		return data, err
	})
	if err != nil {
		h = nil
	}
	return h, version, age, err
}

func (h *Heartbeat) encode() ([]byte, error) {
	data, err := seal(h)
	if err == nil && len(data) > MaxHeartbeat {
		err = fmt.Errorf("it has %d bytes, and %d are allowed", len(data), MaxHeartbeat)
	}
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", HeartbeatKey, err)
	}
	return data, nil
}

// HeartbeatWriter rewrites a store's heartbeat while its node leads group 0. It is not safe for
// concurrent use.
type HeartbeatWriter struct {
	FeatureVersion uint64           // the feature version to put in the next heartbeat
	Buckets        map[string]uint8 // buckets of the next heartbeat; nil repeats the previous ones

	objects objstore.Conditional
	store   StoreIdentity
	term    uint64 // Raft term passed to the last call of Write

	stored  Heartbeat // the heartbeat last seen in the object store
	version objstore.Version
	written time.Time // lower bound on the time at which w.stored was written
}

// NewHeartbeatWriter returns a writer of the heartbeat in the object store of a cluster.
func NewHeartbeatWriter(b objstore.Conditional, store StoreIdentity) *HeartbeatWriter {
	return &HeartbeatWriter{objects: b, store: store}
}

// Write replaces the heartbeat. The caller must lead group 0 in the given term. The groups argument
// has each group's status, indexed by group number. If a group's status is zero or missing, Write
// repeats the group's previous status with a higher Age.
//
// askedAt is the time at which the caller began to ask the leaders for these statuses. Write
// measures each Age from that time, so every status must have been confirmed at or after it.
// Otherwise its Age would be too low.
//
// The error wraps ErrFenced or ErrForeign if another node now writes the heartbeat. After an error
// of the object store, Write can be retried.
func (w *HeartbeatWriter) Write(ctx context.Context, term uint64, groups []GroupStatus, askedAt time.Time) error {
	if w.term != term || w.version == "" {
		w.term = term
		if err := w.reload(ctx); err != nil {
			return err
		}
	}
	var h Heartbeat
	var now time.Time
	next := replacement{
		nonce:  rand.Text(),
		put:    func(data []byte) error { return w.put(ctx, h, now, data) },
		reload: func() (string, error) { err := w.reload(ctx); return w.stored.Nonce, err },
	}
	next.encode = func() ([]byte, error) {
		now = time.Now()
		h = Heartbeat{Store: w.store.Store, Epoch: w.store.Epoch, Term: term, Nonce: next.nonce, FeatureVersion: w.FeatureVersion, Groups: w.complete(groups, askedAt, now)}
		h.Buckets = w.Buckets
		if h.Buckets == nil {
			h.Buckets = w.stored.Buckets
		}
		return h.encode()
	}
	return next.run()
}

// complete returns the statuses for the next heartbeat, and sets their Age fields. A group keeps
// its status from the previous heartbeat in two cases:
//   - The groups argument has no status for it.
//   - The group has split, and the heartbeat does not list the child yet (see
//     StoreIdentity.replaces).
func (w *HeartbeatWriter) complete(groups []GroupStatus, askedAt, now time.Time) []GroupStatus {
	all := make([]GroupStatus, max(len(groups), len(w.stored.Groups)))
	copy(all, groups)
	for i, g := range slices.Backward(all) {
		var before GroupStatus
		if i < len(w.stored.Groups) {
			before = w.stored.Groups[i]
		}
		if g.Term != 0 && w.store.replaces(uint32(i), &g, &before, all[i+1:]) {
			all[i].Age = now.Sub(askedAt).Milliseconds()
		} else if before.Term != 0 {
			all[i] = before
			all[i].Age += now.Sub(w.written).Milliseconds()
		}
	}
	return all
}

func (w *HeartbeatWriter) put(ctx context.Context, h Heartbeat, now time.Time, data []byte) error {
	version, err := putNext(ctx, w.objects, HeartbeatKey, w.version, data)
	if err == nil {
		w.stored, w.version, w.written = h, version, now
	}
	return err
}

// reload reads the stored heartbeat, and returns an error if this writer may not replace it. A
// damaged heartbeat may be replaced.
func (w *HeartbeatWriter) reload(ctx context.Context) error {
	w.stored, w.version = Heartbeat{}, ""
	asked := time.Now()
	h, version, age, err := readHeartbeat(ctx, w.objects)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return nil
	case errors.Is(err, ErrDamaged):
		h = &Heartbeat{Store: w.store.Store}
	case err != nil:
		return err
	}
	if err := w.store.mayReplace(HeartbeatKey, w.term, h.Store, h.Epoch, h.Term); err != nil {
		return err
	}
	if h.Epoch < w.store.Epoch {
		h.Groups = nil // these statuses describe the roots of an earlier epoch
	}
	w.stored, w.version, w.written = *h, version, asked.Add(-age)
	return nil
}
