package replica

import (
	"errors"
	"fmt"

	"ursula/core/cold"
	"ursula/core/objstore"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/store"
	"ursula/core/stream"
)

var (
	// ErrNotHere makes the calling node ask another one.
	ErrNotHere = fmt.Errorf("%w here: the node does not serve the group", group.ErrNoLeader)
	// ErrDiskStalled reports that a request has given up on a read of the node's disk.
	ErrDiskStalled = errors.New("the disk has stalled")
	// ErrEarlierVersion is the cause of NeedsUpgrade.
	ErrEarlierVersion = errors.New("some members of the cluster run an earlier version, which does not know this operation")

	errNoMemberList = store.Unavailable("this node has no member list yet")
)

// NeedsUpgrade returns the refusal of an operation that some member does not support yet.
func NeedsUpgrade() error { return refusal(ErrEarlierVersion, ErrEarlierVersion) }

// Answer combines the error of a proposal and the refusal of its command into one error for
// clients.
func Answer(r stream.Result, err error) (stream.Result, error) {
	if err != nil {
		return r, Unavailable(err)
	}
	return r, r.Err
}

// Unavailable wraps the errors after which a client should retry in store.ErrUnavailable.
func Unavailable(err error) error {
	for _, transient := range []error{
		group.ErrUnknownOutcome, cold.ErrOverBudget, group.ErrOverloaded, group.ErrNoSpace, forward.ErrExcluded,
		group.ErrNoLeader, group.ErrShutdown, objstore.ErrUnavailable, stream.ErrIndex, ErrDiskStalled,
	} {
		if errors.Is(err, transient) {
			return refusal(transient, err)
		}
	}
	return err
}

// refusal returns a store.ErrUnavailable that tells clients the reason, but not the files and
// addresses that the cause may name.
func refusal(reason, cause error) error {
	public := store.Unavailable(reason.Error())
	if store.Public(cause).Error() == public.Error() {
		return cause
	}
	return fmt.Errorf("%w (%w)", public, cause)
}
