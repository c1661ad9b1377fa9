//go:build !linux

package socket

import (
	"errors"
	"syscall"
)

// Hangups can watch no connection on this system.
type Hangups struct{}

// Hangup is a connection that is watched.
type Hangup struct{}

// Watch returns errors.ErrUnsupported.
func (*Hangups) Watch(syscall.RawConn, func()) (*Hangup, error) { return nil, errors.ErrUnsupported }

// Forget does nothing.
func (*Hangup) Forget() {}
