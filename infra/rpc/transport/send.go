package transport

import (
	"fmt"

	"ursula/infra/rpc/transport/wire"
)

// Send queues a message, whose body encode appends to a buffer, and has it written. With Wait
// it waits for room until stop is closed or the connection ends. If it returns an error, the
// message is not sent.
func (c *Conn) Send(h wire.Header, m Mode, encode func([]byte) ([]byte, error), stop <-chan struct{}) error {
	large, err := c.encode(h, m, encode, stop)
	if err == nil && !large {
		c.flush(m&Wait != 0)
	}
	return err
}

// Answer queues an answer on the goroutine that reads the connection. That writes it, with
// its other answers, before it waits for the next frame.
func (c *Conn) Answer(h wire.Header, encode func([]byte) ([]byte, error)) error {
	c.answered = true
	_, err := c.encode(h, Urgent, encode, nil)
	return err
}

func (c *Conn) encode(h wire.Header, m Mode, encode func([]byte) ([]byte, error), stop <-chan struct{}) (large bool, err error) {
	b := wire.Begin(c.out.buffers.Get(0), h)
	if encode != nil {
		if b, err = encode(b); err != nil {
			return false, err
		}
	}
	if n := len(b) - wire.HeaderSize; n > wire.MaxMessage {
		return false, fmt.Errorf("%w: %d bytes", ErrTooLarge, n)
	} else if n > wire.MaxBody {
		return true, c.out.putLarge(newLarge(h, m, [][]byte{b[wire.HeaderSize:]}), stop)
	}
	return false, c.putFrame(b, h.Channel, m, stop)
}

// sendParts is Send with a body that is made of parts. It does not copy a large one, but
// returns it: the parts belong to the connection until they are sent or dropped.
func (c *Conn) sendParts(h wire.Header, m Mode, parts [][]byte, stop <-chan struct{}) (*large, error) {
	l, err := c.queueParts(h, m, parts, stop)
	if l == nil && err == nil {
		c.flush(m&Wait != 0)
	}
	return l, err
}

func (c *Conn) queueParts(h wire.Header, m Mode, parts [][]byte, stop <-chan struct{}) (*large, error) {
	if size(parts) > wire.MaxBody {
		l := newLarge(h, m, parts)
		return l, c.out.putLarge(l, stop)
	}
	b := wire.Begin(c.out.buffers.Get(0), h)
	for _, p := range parts {
		b = append(b, p...)
	}
	return nil, c.putFrame(b, h.Channel, m, stop)
}

// putFrame completes the frame b, queues a copy, and gives the buffer back.
func (c *Conn) putFrame(b []byte, channel uint32, m Mode, stop <-chan struct{}) error {
	wire.Finish(b)
	err := c.out.put(b, m, channel, stop)
	c.out.buffers.Put(b)
	return err
}

// Refuse answers the request h with the text of an error, or with wire.Busy. It is for the
// goroutine that reads the connection.
func (c *Conn) Refuse(h wire.Header, flags wire.Flags, text string) error {
	return c.Answer(h.Answer(flags), Text(text))
}

// Text encodes a body that is text.
func Text(text string) func([]byte) ([]byte, error) {
	return func(b []byte) ([]byte, error) { return append(b, text...), nil }
}
