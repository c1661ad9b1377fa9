package wire_test

import (
	"bytes"
	"testing"

	"ursula/infra/rpc/transport/wire"
)

// FuzzFrame: what is taken for a frame is one, to the byte.
func FuzzFrame(f *testing.F) {
	f.Add(frame(wire.Header{Kind: wire.Call, Flags: wire.More, Channel: 3, ID: 1 << 50}, "body"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) < wire.HeaderSize {
			return
		}
		h, err := wire.Parse(b)
		if err != nil || h.Length != len(b)-wire.HeaderSize {
			return
		}
		body, err := h.Body(b)
		if err != nil {
			return
		}
		again := frame(wire.Header{Kind: h.Kind, Flags: h.Flags, Channel: h.Channel, ID: h.ID}, string(body))
		if !bytes.Equal(again, b) {
			t.Errorf("%x became %x", b, again)
		}
	})
}

// FuzzHandshake reads what a stranger may send to the port.
func FuzzHandshake(f *testing.F) {
	var b bytes.Buffer
	_, _ = hello().WriteTo(&b)
	f.Add(bytes.Clone(b.Bytes()))
	b.Reset()
	_, _ = reply().WriteTo(&b)
	f.Add(bytes.Clone(b.Bytes()))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = wire.ReadHello(bytes.NewReader(b))
		_, _ = wire.ReadReply(bytes.NewReader(b))
	})
}
