package writev

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"

	"ursula/core/base/socket"
	"ursula/core/httpapi/zerocopy"
	"ursula/core/stream/ring"
)

const usualWindow = 128 << 10

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T) (*Conn, net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	must(t, err)
	accepted, err := l.Accept()
	must(t, err)
	t.Cleanup(func() { client.Close(); accepted.Close() })
	c := New(accepted)
	_, err = socket.SendQueue{Socket: c.direct}.SetLimit(usualWindow)
	must(t, err)
	return c, client
}

// mixedParts returns more bytes than a connection holds. Shared parts alternate with copied ones.
func mixedParts() (parts [][]byte, blocks []*ring.Block) {
	var b ring.Buffer
	data, random := make([]byte, 1_000_003), rand.NewChaCha8([32]byte{})
	for range 12 {
		_, _ = random.Read(data)
		parts = append(parts, []byte("copied"), nil, b.Append(data))
	}
	blocks = b.Blocks(0, b.End())
	for _, block := range blocks {
		block.CountRead((zerocopy.Copies + 1) * len(data))
	}
	return parts, blocks
}

func TestSlowClientLeavesItsBurstAndGetsEveryByte(t *testing.T) {
	parts, blocks := mixedParts()
	for name, blocks := range map[string][]*ring.Block{"shared": blocks, "copied": nil} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, client := connect(t)
			got := make(chan []byte, 1)
			read := sync.OnceFunc(func() { go func() { all, _ := io.ReadAll(client); got <- all }() })
			var bursts Bursts
			b := bursts.Begin(c, func(int) error { read(); return nil })
			must(t, b.Send(c, parts[:30], blocks))
			must(t, b.Send(c, parts[30:], blocks))
			if limit, _ := b.queue.SetLimit(usualWindow); limit != usualWindow || bursts.active.Load() != 0 {
				t.Errorf("a window of %d bytes and %d bursts remain", limit, bursts.active.Load())
			}
			b.Close()
			c.Close()
			if !bytes.Equal(<-got, slices.Concat(parts...)) {
				t.Error("the client got wrong bytes")
			}
		})
	}
}

func TestAbortedBurstDiscardsItsBoundedQueue(t *testing.T) {
	t.Parallel()
	c, client := connect(t)
	parts, blocks := mixedParts()
	b := new(Bursts).Begin(c, func(int) error { return io.EOF })
	if err := b.Send(c, parts, blocks); !errors.Is(err, io.EOF) {
		t.Errorf("Send: %v", err)
	}
	// The last packet may exceed the limit.
	if n := b.queue.Len(); n == 0 || n > BurstWindow+usualWindow {
		t.Errorf("%d bytes are queued", n)
	}
	b.Close()
	c.Close()
	if _, err := io.Copy(io.Discard, client); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client: %v, want a reset", err)
	}
}

func TestBurstsAreLimited(t *testing.T) {
	var bursts Bursts
	begin := func() *Burst {
		c, _ := connect(t)
		b := bursts.Begin(c, func(int) error { return nil })
		t.Cleanup(b.Close)
		return b
	}
	if pipe, _ := net.Pipe(); bursts.Begin(nil, nil) != nil || bursts.Begin(New(pipe), nil) != nil {
		t.Error("a burst without a socket")
	}
	ended, closed := begin(), begin()
	for range MaxBursts - 2 {
		begin()
	}
	if begin() != nil {
		t.Error("a burst beyond the limit")
	}
	must(t, ended.End())
	ended.Close()
	closed.Close()
	if first, second, third := begin(), begin(), begin(); first == nil || second == nil || third != nil {
		t.Error("want room for exactly two more bursts")
	}
}
