package writev

import (
	"net"

	"ursula/core/httpapi/pace"
)

// Large is the size in bytes from which a write might not fit into the socket's send buffer. The
// kernel may accept only a part of such a write, and the process could die before it writes the
// rest. So before WriteWhole starts a write of this size, it sets the socket to send a TCP reset
// when it is closed.
const Large = 64 << 10

// WriteWhole writes p, which is something that the client must get completely or not at all, such
// as an SSE event.
//
// Use it for responses that end by closing the connection. There, a normal close in the middle of p
// would look like the proper end of the response. So if the connection ends before all of p is
// written, the client gets a TCP reset instead. That can happen if the client reads too slowly, or
// if this process dies.
func (c *Conn) WriteWhole(p []byte) error {
	if len(p) >= Large { // the process may die after the kernel has accepted only part of p
		c.markPartial()
	}
	n, err := c.tryWrite(p)
	if err != nil || n == len(p) && !c.partial {
		return err
	}
	if err = c.WritePartial(p[n:]); err == nil {
		c.partial = false
		c.resetAtEnd(false)
	}
	return err
}

// WritePartial writes the first bytes of something that the client must get completely, such as an
// SSE event. The next WriteWhole writes the rest. If the connection ends before that, the client
// gets a TCP reset.
func (c *Conn) WritePartial(p []byte) error {
	c.markPartial()
	_, err := pace.Send(c.Conn, net.Buffers{p})
	return err
}

func (c *Conn) markPartial() {
	if !c.partial {
		c.partial = true
		c.resetAtEnd(true)
	}
}

func (c *Conn) resetAtEnd(reset bool) {
	seconds := -1 // on close, the kernel sends the buffered bytes and then a FIN
	if reset {
		seconds = 0
	}
	if socket, ok := innermost(c.Conn).(interface{ SetLinger(int) error }); ok {
		_ = socket.SetLinger(seconds) // fails only if the connection is closed
	}
}

// Close closes the connection. If WritePartial or WriteWhole has left something incomplete, such as
// an SSE event, Close closes the TCP connection directly and skips the TLS shutdown. That shutdown
// would send a close_notify alert, which tells the client that it has received everything.
func (c *Conn) Close() error {
	if c.partial {
		return innermost(c.Conn).Close()
	}
	return c.Conn.Close()
}

// innermost removes all wrappers from conn, including TLS, and returns the connection underneath.
func innermost(conn net.Conn) net.Conn {
	for {
		wrapper, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			return conn
		}
		conn = wrapper.NetConn()
	}
}
