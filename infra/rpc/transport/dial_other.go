//go:build !linux

package transport

import "syscall"

// limitUnacknowledged does nothing: pings find a peer that is gone.
func limitUnacknowledged(string, string, syscall.RawConn) error { return nil }
