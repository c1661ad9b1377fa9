package transport

import (
	"errors"
	"fmt"

	"ursula/core/base/rpc"
)

// Errors of requests.
var (
	// ErrUnreachable: the request was certainly not carried out, and will not be.
	ErrUnreachable = rpc.ErrUnreachable
	// ErrBusy is wrapped beside ErrUnreachable if the peer had no room.
	ErrBusy = errors.New("peer is busy")
	// ErrRefused is wrapped beside ErrUnreachable, with the reason, if one of the two nodes
	// does not admit the other.
	ErrRefused = errors.New("connection was refused")
	// ErrLost: the request may have been carried out, or may still be. Its connection broke,
	// or the caller stopped waiting.
	ErrLost = errors.New("no answer")
	// ErrTooLarge is wrapped beside ErrUnreachable if the payload is beyond MaxCall.
	ErrTooLarge = errors.New("message is too large")
	// ErrClosed is wrapped if the transport was closed.
	ErrClosed = errors.New("transport is closed")
)

// RemoteError is the error of a peer's handler.
type RemoteError struct{ Peer, Text string }

// Error implements error.
func (e *RemoteError) Error() string { return fmt.Sprintf("node %s: %s", e.Peer, e.Text) }

func unreachable(cause error) error { return fmt.Errorf("%w: %w", ErrUnreachable, cause) }

func lost(cause error) error { return fmt.Errorf("%w: %w", ErrLost, cause) }

func refused(reason string) error { return fmt.Errorf("%w: %s", ErrRefused, reason) }
