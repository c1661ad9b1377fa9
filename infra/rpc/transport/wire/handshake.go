package wire

import (
	"encoding/binary"
	"fmt"
	"io"
)

// Lowest and Highest are the versions that this build speaks.
const (
	Lowest  = 2
	Highest = 4
)

// The versions that changed compression: see BlockWriter.
const (
	WithBlocks      = 3 // has a history of 64 KiB
	WithLongHistory = 4 // has one of 1 MiB
)

// Magic begins the first message of each side.
const Magic = "URSN"

const (
	prefix         = 10      // magic, three bytes, a reserved one, a length
	maxHandshake   = 4 << 10 // size limit of what follows the prefix
	maxIdentity    = 255     // size limit of each identity string
	maxReason      = 1 << 10
	statusWelcome  = 0
	statusRejected = 1
	recordOfTLS    = 0x16 // a handshake, followed by the version's first byte
	majorOfTLS     = 3
)

// PeerIdentity identifies the sender of a handshake message.
type PeerIdentity struct {
	Cluster string // "" until the node is part of one
	Node    string
	Disk    string // id of the data directory
}

// Hello opens a connection. The side that dialed sends it.
type Hello struct {
	Lowest, Highest byte // versions that the sender speaks
	Class           byte // connection class
	From            PeerIdentity
}

// Reply is the answer to a Hello. If it refuses, Reason says why, and the connection ends.
type Reply struct {
	Refused         bool
	Version         byte // chosen for the connection
	Lowest, Highest byte
	From            PeerIdentity
	Reason          string
}

// Choose returns the highest version that both sides speak, 0 for none.
func (h Hello) Choose(lowest, highest byte) byte {
	v := min(h.Highest, highest)
	if v < max(h.Lowest, lowest) {
		return 0
	}
	return v
}

// WriteTo implements io.WriterTo with a single write.
func (h Hello) WriteTo(w io.Writer) (int64, error) {
	f := Fields{B: begin(h.Lowest, h.Highest, h.Class)}
	f.identity(&h.From)
	return finish(w, f.B)
}

// ReadHello reads a Hello, and no byte more.
func ReadHello(r io.Reader) (h Hello, err error) {
	head, f, err := readHandshake(r)
	if err != nil {
		return Hello{}, fmt.Errorf("read hello: %w", err)
	}
	h.Lowest, h.Highest, h.Class = head[0], head[1], head[2]
	f.identity(&h.From)
	return h, f.Err
}

// WriteTo implements io.WriterTo with a single write. It shortens a long reason.
func (a Reply) WriteTo(w io.Writer) (int64, error) {
	status := byte(statusWelcome)
	if a.Refused {
		status = statusRejected
	}
	f := Fields{B: begin(a.Lowest, a.Highest, status)}
	a.Reason = a.Reason[:min(len(a.Reason), maxReason)]
	f.reply(&a)
	return finish(w, f.B)
}

// ReadReply reads a Reply, and no byte more.
func ReadReply(r io.Reader) (a Reply, err error) {
	head, f, err := readHandshake(r)
	if err != nil {
		return Reply{}, fmt.Errorf("read answer to hello: %w", err)
	}
	a.Lowest, a.Highest, a.Refused = head[0], head[1], head[2] != statusWelcome
	f.reply(&a)
	return a, f.Err
}

func (f *Fields) reply(a *Reply) {
	f.Byte(&a.Version)
	f.identity(&a.From)
	f.Text(&a.Reason)
}

func (f *Fields) identity(i *PeerIdentity) {
	for _, s := range []*string{&i.Cluster, &i.Node, &i.Disk} {
		f.Text(s)
		if len(*s) > maxIdentity {
			f.Fail("identity")
		}
	}
}

func begin(a, b, c byte) []byte { return append([]byte(Magic), a, b, c, 0, 0, 0) }

func finish(w io.Writer, b []byte) (int64, error) {
	binary.LittleEndian.PutUint16(b[prefix-2:], uint16(len(b)-prefix))
	n, err := w.Write(b)
	return int64(n), err
}

// readHandshake returns the three bytes after the magic, and the fields. A later version may
// have more fields than this one reads.
func readHandshake(r io.Reader) ([]byte, *Fields, error) {
	head := make([]byte, prefix)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, nil, err
	}
	n := int(binary.LittleEndian.Uint16(head[prefix-2:]))
	if head[0] == recordOfTLS && head[1] == majorOfTLS {
		return nil, nil, fmt.Errorf("%w: the peer has TLS enabled", ErrMalformed)
	}
	if string(head[:len(Magic)]) != Magic || n > maxHandshake {
		return nil, nil, fmt.Errorf("%w: this is not the port of a node", ErrMalformed)
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return nil, nil, err
	}
	return head[len(Magic):], &Fields{B: body, Reading: true}, nil
}
