package sim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport/wire"
)

// message describes a request or an answer on its way: a frame between servers, or one write on a
// connection without frames.
type message struct {
	kind string // such as "call 16" or "answer to raft 18"
	// alone is set if later messages of the connection may overtake it. In a real process, the
	// goroutine that handles it is not scheduled for a while.
	alone bool
	// unreliable is set if the sender has a timeout or expects no answer, and the receiver must
	// cope with a repetition. That holds for Raft's messages and for notices. Calls are delivered
	// at most once.
	unreliable bool

	from           netip.Addr
	betweenServers bool
}

// fate is what happens to a message. The zero value lets it pass.
type fate struct {
	drop   bool          // dropping a reliable message resets its connection
	delay  time.Duration // added to the latency
	repeat time.Duration // if not 0, an unreliable message arrives again so much later
}

// intercept lets decide choose the fate of each message until remove is called. It is called with
// the network's lock.
func (n *network) intercept(decide func(message) fate) (remove func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.interceptors = append(n.interceptors, &decide)
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.interceptors = slices.DeleteFunc(n.interceptors, func(other *func(message) fate) bool { return other == &decide })
	}
}

// framing is what one end of a connection between servers has written so far. See
// docs/internals/formats/transport.md.
type framing struct {
	greeted bool              // the handshake is complete
	framed  bool              // frames follow it
	blocks  *wire.BlockReader // reads written, if the frames are in blocks
	written bytes.Buffer
	partial []byte          // the beginning of the next frame
	large   map[uint64]bool // messages of which a fragment was sent
}

const (
	helloHeader = 10
	classBulk   = 3
)

// transmit sends what was written, message by message.
func (c *conn) transmit(p []byte) {
	f := &c.framing
	server := c.local.Port() == clusterPort
	switch {
	case !f.framed && f.greeted && c.pending() != nil: // the rest of a yamux frame: see segment
		c.deliver(p, 0)
		return
	case !server && c.remote.Port() != clusterPort:
		c.dispatch(p, func() message {
			return message{kind: fmt.Sprint("bytes from port ", min(c.local.Port(), 1<<15), " to ", min(c.remote.Port(), 1<<15))}
		})
		return
	case !f.greeted: // a handshake is one write
		if len(p) < helloHeader || len(p) != helloHeader+int(binary.LittleEndian.Uint16(p[8:])) {
			panic(fmt.Sprintf("sim: %x is not a handshake", p))
		}
		f.greeted = true
		if !server {
			f.framed, c.peer.framing.framed = p[6] != classBulk, p[6] != classBulk
		} else if f.framed && p[helloHeader] >= wire.WithBlocks {
			version := p[helloHeader]
			f.blocks, c.peer.framing.blocks = wire.NewBlockReader(&f.written, version), wire.NewBlockReader(&c.peer.framing.written, version)
		}
		c.dispatch(p, func() message { return message{kind: "handshake"} })
		return
	case !f.framed:
		c.dispatch(p, func() message { return message{kind: fmt.Sprint("bulk bytes, answer: ", server)} })
		return
	}
	p = f.unpack(p)
	if len(f.partial) > 0 {
		p = append(f.partial, p...)
	}
	for len(p) >= wire.HeaderSize {
		h, err := wire.Parse(p)
		if err != nil {
			panic(err)
		}
		size := wire.HeaderSize + h.Length
		if len(p) < size {
			break
		}
		whole := f.isWhole(h)
		if whole && c.host.sent != nil {
			c.host.sent(c.host.ip, h, p[wire.HeaderSize:size])
		}
		c.dispatch(f.store(p[:size]), func() message { return describe(h, whole) })
		p = p[size:]
	}
	f.partial = slices.Clone(p)
}

// unpack returns the frames in what was written. Blocks refer to earlier ones, so only frames can
// be dropped or reordered.
func (f *framing) unpack(p []byte) []byte {
	if f.blocks == nil {
		return p
	}
	f.written.Write(p)
	frames, err := io.ReadAll(f.blocks)
	if err != nil {
		panic(err)
	}
	return frames
}

// store returns a frame as the receiver expects it, in a block that refers to no other.
func (f *framing) store(frame []byte) []byte {
	if f.blocks == nil {
		return frame
	}
	var block bytes.Buffer
	_, _ = wire.NewBlockWriter(&block, wire.WithBlocks, nil).Store(frame) // as in all versions
	return block.Bytes()
}

// isWhole reports whether a frame is not a fragment.
func (f *framing) isWhole(h wire.Header) bool {
	if h.Flags&wire.More != 0 {
		if f.large == nil {
			f.large = make(map[uint64]bool)
		}
		f.large[h.ID] = true
		return false
	}
	last := f.large[h.ID]
	delete(f.large, h.ID)
	return !last
}

func describe(h wire.Header, whole bool) message {
	request := h.Kind &^ wire.Kind(0).Answer()
	raft := request >= wire.FirstRaw && request < wire.Call
	m := message{kind: fmt.Sprint("frame ", request), alone: whole, unreliable: whole && (raft || request == wire.Notice)}
	if request == wire.Call || request == wire.Notice {
		m.kind = fmt.Sprint("call ", rpc.Method(h.Channel))
	}
	if h.Kind.IsAnswer() {
		m.kind = "answer to " + m.kind
	}
	return m
}

// dispatch sends one message, as the interceptors decide.
func (c *conn) dispatch(data []byte, describe func() message) {
	var m message
	var f fate
	for i, decide := range c.host.interceptors {
		if i == 0 {
			m = describe()
			m.from, m.betweenServers = c.host.ip, c.local.Port() == clusterPort || c.remote.Port() == clusterPort
		}
		one := (*decide)(m)
		f = fate{f.drop || one.drop, f.delay + one.delay, max(f.repeat, one.repeat)}
	}
	later := func(after time.Duration) {
		data := slices.Clone(data)
		time.AfterFunc(after, func() {
			c.host.mu.Lock()
			defer c.host.mu.Unlock()
			if c.err == nil {
				c.deliver(data, 0)
			}
		})
	}
	switch {
	case c.err != nil, f.drop && m.unreliable:
		return
	case f.drop:
		// What was sent before this message still arrives, and each end learns of the reset in its
		// own time.
		c.send(segment{sent: time.Now(), end: syscall.ECONNRESET}, f.delay)
		c.abort()
		return
	case f.delay > 0 && m.alone:
		later(f.delay)
	default:
		c.deliver(data, f.delay)
	}
	if f.repeat > 0 && m.unreliable {
		later(f.repeat)
	}
}
