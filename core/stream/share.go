package stream

import (
	"errors"
	"fmt"

	"ursula/core/stream/slot"
)

// ErrMoved says that the slot of a stream or of a metadata entry belongs to another group. It
// comes as a *MovedError where this group had it before.
var ErrMoved = errors.New("another group has the slot")

// MovedError names the group that a slot went to. That one may have given it away since.
type MovedError struct{ Group uint32 }

func (e *MovedError) Error() string { return fmt.Sprintf("%v: it went to group %d", ErrMoved, e.Group) }

// Unwrap returns ErrMoved.
func (e *MovedError) Unwrap() error { return ErrMoved }

// Given is a share that went to another group.
type Given struct {
	Share slot.Share
	Group uint32
}

// Own sets the slots that the cluster began with for this group. It has no effect on a group that was split or came of a
// split: its state says which ones it has.
func (m *Machine) Own(share slot.Share) {
	if !m.divided() {
		m.share = share
	}
}

// divided reports whether the group was split, or came of a split.
func (m *Machine) divided() bool { return m.lender != m.Group() || len(m.given) > 0 }

// Share returns the slots that the group has. What it does not have is not in its lists.
func (m *Machine) Share() slot.Share { return m.share }

// Claim returns the slots that the group has, or nil if it has those that the cluster began with for it.
func (m *Machine) Claim() *slot.Share {
	if !m.divided() {
		return nil
	}
	return new(m.share)
}

// Given returns the shares that went to other groups, oldest first. It must not be changed.
func (m *Machine) Given() []Given { return m.given }

// CheckName returns an error that wraps ErrMoved if another group has the slot of a stream.
func (m *Machine) CheckName(name Name) error { return m.checkKey(name.Affinity()) }

// CheckHome returns an error that wraps ErrMoved if the metadata entries of a home are in
// another group.
func (m *Machine) CheckHome(home string) error {
	if home == "" {
		return nil
	}
	return m.checkKey(slot.Home(home))
}

// moved returns an error that wraps ErrMoved for a command that another group must carry out.
func (m *Machine) moved(c *Command) error {
	if c.Name != "" {
		return m.checkKey(c.Name.Affinity())
	}
	if c.Metadata != nil && len(c.Metadata.Sets) > 0 { // all entries of a batch have the same home
		return m.CheckHome(HomeOf(c.Metadata.Sets[0].Key))
	}
	return nil
}

func (m *Machine) checkKey(key string) error {
	if m.share.HasKey(key) {
		return nil
	}
	for _, g := range m.given {
		if g.Share.HasKey(key) {
			return &MovedError{g.Group}
		}
	}
	return ErrMoved
}

// find returns a stream, visible to clients or not. It returns ErrNotFound, or an error that
// wraps ErrMoved.
func (m *Machine) find(name Name) (*state, error) {
	if s, ok := m.streams.Get(name); ok {
		return s, nil
	}
	if err := m.checkKey(name.Affinity()); err != nil {
		return nil, err
	}
	return nil, ErrNotFound
}
