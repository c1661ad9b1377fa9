//go:build !linux

package socket

import (
	"errors"
	"syscall"
)

// SendQueue is the kernel's queue of the bytes that a TCP socket has not sent yet. It is accessible
// only on Linux.
type SendQueue struct{ Socket syscall.RawConn }

// SetLimit returns errors.ErrUnsupported.
func (SendQueue) SetLimit(int) (previous int, err error) { return 0, errors.ErrUnsupported }

// Len returns 0.
func (SendQueue) Len() int { return 0 }

// Wait returns errors.ErrUnsupported.
func (SendQueue) Wait() error { return errors.ErrUnsupported }
