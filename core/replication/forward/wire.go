package forward

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"ursula/core/base/formats"
	"ursula/core/base/trace"
	"ursula/core/replication/group"
	"ursula/core/store"
	"ursula/core/stream"
)

// errWire reports a payload that this version cannot decode.
var errWire = errors.New("malformed call between nodes")

// proposeHead returns the header of a call, which is the group id.
func proposeHead(id uint32) []byte { return binary.LittleEndian.AppendUint32(nil, id) }

// proposal is a decoded rpc.Propose call. trace is nil unless the command is traced.
type proposal struct {
	group   uint32
	trace   *trace.Context
	command stream.Command
}

func decodePropose(payload []byte) (p proposal, err error) {
	p.group, p.trace, payload, err = cutGroup(payload)
	if err != nil {
		return p, err
	}
	p.command, err = stream.DecodeCommand(payload)
	return p, err
}

const positionBytes = 24

func appendPosition(dst []byte, p group.Position) []byte {
	for _, v := range [...]uint64{p.Term, p.Commit, p.ReadIndex} {
		dst = binary.LittleEndian.AppendUint64(dst, v)
	}
	return dst
}

func decodePosition(src []byte) group.Position {
	return group.Position{
		Term: binary.LittleEndian.Uint64(src), Commit: binary.LittleEndian.Uint64(src[8:]),
		ReadIndex: binary.LittleEndian.Uint64(src[16:]),
	}
}

// joinParts concatenates parts into one payload, each prefixed with its length.
func joinParts(parts [][]byte) []byte {
	size := 0
	for _, part := range parts {
		size += 4 + len(part)
	}
	joined := make([]byte, 0, size)
	for _, part := range parts {
		joined = append(binary.LittleEndian.AppendUint32(joined, uint32(len(part))), part...)
	}
	return joined
}

// appendPart appends what encode appends, prefixed with its length as in joinParts.
func appendPart(dst []byte, encode func([]byte) []byte) []byte {
	start := len(dst)
	dst = encode(append(dst, 0, 0, 0, 0))
	binary.LittleEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

// cutParts returns the parts that joinParts has joined. They share the payload's memory.
func cutParts(payload []byte) (parts [][]byte, err error) {
	for len(payload) > 0 {
		if len(payload) < 4 || uint64(len(payload)-4) < uint64(binary.LittleEndian.Uint32(payload)) {
			return nil, errWire
		}
		end := 4 + int(binary.LittleEndian.Uint32(payload))
		parts = append(parts, payload[4:end:end])
		payload = payload[end:]
	}
	return parts, nil
}

// wireErrors lists the errors that errors.Is still recognizes after they were sent to another node.
// Such an error is sent as its index in this list, in the first byte of the response
// (docs/internals/formats/forward.md).
//
// The order matters, because an error that matches several list items is sent as the first of them.
// ErrUnknownOutcome comes first, so that a command that may have taken effect never looks safe to
// resend.
//
// If the first byte is 0, a stream.Result follows. An error that is not listed here is sent in
// Result.Err, with the error codes of core/stream, as if the state machine had refused the command.
func wireErrors() []error {
	return []error{
		nil, group.ErrUnknownOutcome, group.ErrNoLeader, group.ErrOverloaded, group.ErrNoSpace, group.ErrShutdown,
		store.ErrTooManyRequests, store.ErrUnavailable, context.DeadlineExceeded, context.Canceled,
	}
}

// statusAnswer is the first byte of a successful response to a read-only request. It is followed by
// the response's body instead of a stream.Result.
const statusAnswer = 255

// statusOf returns the index of err in wireErrors, or 0 if it is not listed there.
func statusOf(err error) byte {
	if errors.Is(err, formats.ErrNewer) { // it has no status of its own
		err = store.ErrUnavailable
	}
	for status, known := range wireErrors() {
		if known != nil && errors.Is(err, known) {
			return byte(status)
		}
	}
	return 0
}

// encodeOutcome encodes the result or error of a call as a response. If err is listed in
// wireErrors, the response has the error's status byte and text, and no result. Any other error is
// stored in r.Err, and sent as part of the result.
func encodeOutcome(r *stream.Result, err error) []byte { return appendOutcome(nil, r, err) }

func appendOutcome(dst []byte, r *stream.Result, err error) []byte {
	if err != nil {
		if status := statusOf(err); status != 0 {
			if wireErrors()[status] == store.ErrUnavailable {
				// The other node shows this text to its client.
				err = store.Public(err)
			}
			return append(append(dst, status), err.Error()...)
		}
		r.Err = err
	}
	return stream.AppendResult(append(dst, 0), r)
}

// decodeOutcome decodes the output of encodeOutcome. For a malformed response it returns
// group.ErrUnknownOutcome, because the command may have been executed.
func decodeOutcome(peer string, answer []byte) (stream.Result, error) {
	known := wireErrors()
	switch {
	case len(answer) == 0 || int(answer[0]) >= len(known):
		return stream.Result{}, fmt.Errorf("%w: %w: answer of node %s", group.ErrUnknownOutcome, errWire, peer)
	case answer[0] != 0:
		remote := &remoteError{peer: peer, text: string(answer[1:]), kind: known[answer[0]]}
		if reason, ok := strings.CutPrefix(remote.text, store.ErrUnavailable.Error()+": "); ok && remote.kind == store.ErrUnavailable {
			remote.kind = store.Unavailable(reason)
		}
		return stream.Result{}, remote
	}
	r, err := stream.DecodeResult(answer[1:])
	if err != nil {
		return r, fmt.Errorf("%w: %w", group.ErrUnknownOutcome, err)
	}
	return r, nil
}

// remoteError is an error that another node returned.
type remoteError struct {
	peer, text string
	kind       error
}

func (e *remoteError) Error() string { return "node " + e.peer + ": " + e.text }

// Unwrap returns the matching error from wireErrors.
func (e *remoteError) Unwrap() error { return e.kind }
