//go:build !linux

package zerocopy

import (
	"errors"
	"syscall"
)

const supported = false

func detach([]byte) error { return errors.ErrUnsupported }

// Pipe exists only on Linux.
type Pipe struct{}

// NewPipe returns errors.ErrUnsupported.
func NewPipe() (*Pipe, error) { return nil, errors.ErrUnsupported }

// Close does nothing.
func (*Pipe) Close() {}

// Send returns errors.ErrUnsupported.
func (*Pipe) Send(syscall.RawConn, []Shared) (int, error) { return 0, errors.ErrUnsupported }
