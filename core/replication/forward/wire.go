package forward

import (
	"encoding/binary"
	"errors"

	"ursula/core/base/trace"
	"ursula/core/replication/group"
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
	for _, v := range [...]uint64{p.Term, p.Commit, p.Applied} {
		dst = binary.LittleEndian.AppendUint64(dst, v)
	}
	return dst
}

func decodePosition(src []byte) group.Position {
	return group.Position{
		Term: binary.LittleEndian.Uint64(src), Commit: binary.LittleEndian.Uint64(src[8:]),
		Applied: binary.LittleEndian.Uint64(src[16:]),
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
