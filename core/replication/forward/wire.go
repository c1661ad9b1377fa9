package forward

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"ursula/core/base/trace"
	"ursula/core/replication/group"
	"ursula/core/store"
	"ursula/core/stream"
)

// errWire says that a call is not what this version sends.
var errWire = errors.New("malformed call between nodes")

// proposeHead goes in front of a command: the group's number.
func proposeHead(id uint32) []byte { return binary.LittleEndian.AppendUint32(nil, id) }

// proposal is a command for a group, and its place in a trace, if it is traced.
type proposal struct {
	group   uint32
	trace   *trace.Context
	command stream.Command
}

func decodePropose(payload []byte) (p proposal, err error) {
	if p.group, p.trace, payload, err = cutGroup(payload); err != nil {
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

// joinParts returns parts as one payload, each behind its length.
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

// wireErrors lists the errors that keep their identity between nodes. The first byte of an
// answer is the error's place in this list, 0 for none (docs/internals/formats/forward.md). An error
// that is several of them travels as the first: a command that may have taken effect must
// not be sent again, whatever else the error says. All other errors are refusals: they travel
// in the result, where core/stream has a code for each of its own.
func wireErrors() []error {
	return []error{
		nil, group.ErrUnknownOutcome, group.ErrNoLeader, group.ErrOverloaded, group.ErrNoSpace, group.ErrShutdown,
		store.ErrTooManyRequests, store.ErrUnavailable, context.DeadlineExceeded, context.Canceled,
	}
}

// statusAnswer is that of an answer without a result, to a question.
const statusAnswer = 255

// statusOf returns the place of an error in the list, 0 for a refusal.
func statusOf(err error) byte {
	for status, known := range wireErrors() {
		if known != nil && errors.Is(err, known) {
			return byte(status)
		}
	}
	return 0
}

// encodeOutcome encodes the outcome of a call. After an error the result is left out, unless
// the error is a refusal.
func encodeOutcome(r *stream.Result, err error) []byte {
	if err != nil {
		if status := statusOf(err); status != 0 {
			return append([]byte{status}, err.Error()...)
		}
		r.Err = err
	}
	return stream.AppendResult([]byte{0}, r)
}

// decodeOutcome returns the outcome of a call to another node.
func decodeOutcome(peer string, answer []byte) (stream.Result, error) {
	known := wireErrors()
	switch {
	case len(answer) == 0 || int(answer[0]) >= len(known):
		return stream.Result{}, fmt.Errorf("%w: %w: answer of node %s", group.ErrUnknownOutcome, errWire, peer)
	case answer[0] != 0:
		return stream.Result{}, &remoteError{peer: peer, text: string(answer[1:]), kind: known[answer[0]]}
	}
	r, err := stream.DecodeResult(answer[1:])
	if err != nil {
		return r, fmt.Errorf("%w: %w", group.ErrUnknownOutcome, err)
	}
	return r, nil
}

// remoteError is an error that another node answered with.
type remoteError struct {
	peer, text string
	kind       error
}

func (e *remoteError) Error() string { return "node " + e.peer + ": " + e.text }

// Unwrap returns the error of the list that it travelled as.
func (e *remoteError) Unwrap() error { return e.kind }
