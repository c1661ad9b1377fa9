//go:build !linux

package socket

import (
	"errors"
	"syscall"
)

// Poller exists only on Linux.
type Poller struct{}

// NewPoller returns errors.ErrUnsupported.
func NewPoller() (*Poller, error) { return nil, errors.ErrUnsupported }

// Add returns errors.ErrUnsupported.
func (*Poller) Add(syscall.RawConn, uint32) error { return errors.ErrUnsupported }

// Remove does nothing.
func (*Poller) Remove(syscall.RawConn) {}

// Poll returns no events.
func (*Poller) Poll() []Event { return nil }

// Wait returns no events.
func (*Poller) Wait() []Event { return nil }

// Wake does nothing.
func (*Poller) Wake() {}

// Close does nothing.
func (*Poller) Close() {}
