package transport

import (
	"bytes"
	"errors"
	"net"
	"slices"
	"testing"

	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport/wire"
)

// recorder is a connection that keeps each write.
type recorder struct {
	net.Conn
	writes [][]byte
}

func (r *recorder) Write(b []byte) (int, error) {
	r.writes = append(r.writes, bytes.Clone(b))
	return len(b), nil
}

// TLS numbers its records, so one that its Read has written must precede later ones, even if the
// socket takes a byte at a time.
func TestRecordsFromReadKeepTheirPlace(t *testing.T) {
	c := newConn(newOpened(&recorder{}), 1, nil)
	var sent []byte
	oneByte := func(_ *baseConn, b []byte) (int, error) {
		sent = append(sent, b[0])
		return 1, nil
	}
	for _, frame := range []string{"first ", "second"} {
		if err := c.out.put([]byte(frame), 0, 0, nil); err != nil {
			t.Fatal(err)
		}
		for c.takeBatch(); !c.batch.done(); {
			if err := c.advance(oneByte); err != nil {
				t.Fatal(err)
			}
			if string(sent) == "fi" {
				_, _ = c.base.Write([]byte("key "))
			}
		}
	}
	if string(sent) != "first key second" {
		t.Errorf("sent %q", sent)
	}
}

func TestALineHoldsNoMoreThanItsBound(t *testing.T) {
	l := newBaseConn(&recorder{})
	l.startBuffering()
	if _, err := l.Write(make([]byte, maxBuffered)); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Write([]byte{0}); !errors.Is(err, errBufferFull) {
		t.Errorf("got %v", err)
	}
}

func TestAFrameOfYamuxIsOneWrite(t *testing.T) {
	header := func(kind byte, length int) []byte {
		return []byte{0, kind, 0, 0, 0, 0, 0, 1, 0, 0, byte(length >> 8), byte(length)}
	}
	const ping = 2
	likeHeader, large := header(yamuxData, 1), make([]byte, maxCoalesced)
	r := &recorder{}
	j := &coalescingConn{opened: newOpened(r)}
	for _, b := range [][]byte{
		header(ping, 7), header(yamuxData, 0), header(yamuxData, yamuxHeader), likeHeader, header(yamuxData, maxCoalesced), large,
	} {
		if n, err := j.Write(b); n != len(b) || err != nil {
			t.Fatalf("wrote %d of %d bytes: %v", n, len(b), err)
		}
	}
	want := [][]byte{
		header(ping, 7), header(yamuxData, 0), append(header(yamuxData, yamuxHeader), likeHeader...), header(yamuxData, maxCoalesced), large,
	}
	if !slices.EqualFunc(r.writes, want, bytes.Equal) {
		t.Errorf("got %.24x", r.writes)
	}
}

func TestAStreamToAPeerOfVersionTwoHasNoBlocks(t *testing.T) {
	r := &recorder{}
	s := &session{t: &Transport{}, opened: &opened{version: 2}}
	if _, err := s.wrap(r, s.offerFor(rpc.ServiceTails, wire.Highest)).Write([]byte("event")); err != nil || string(r.writes[0]) != "event" {
		t.Errorf("wrote %q, %v", r.writes, err)
	}
}

func TestOneFrameKeepsAWholeWriteFromCompression(t *testing.T) {
	o := newOutbox()
	for _, modes := range [][]Mode{{Compressed, 0, Compressed}, {Compressed, Compressed}} {
		for _, m := range modes {
			_ = o.put([]byte("frame"), m, 0, nil)
		}
		if _, compressed := o.take(nil); compressed == slices.Contains(modes, 0) {
			t.Errorf("modes %v: compressed is %v", modes, compressed)
		}
	}
}
