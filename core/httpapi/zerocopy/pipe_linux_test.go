package zerocopy

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"syscall"
	"testing"
	"unsafe"

	"ursula/core/stream/ring"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T) (pipe *Pipe, server syscall.RawConn, client net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	client, err = net.Dial("tcp", l.Addr().String())
	must(t, err)
	accepted, err := l.Accept()
	must(t, err)
	server, err = accepted.(syscall.Conn).SyscallConn()
	must(t, err)
	pipe, err = NewPipe()
	must(t, err)
	t.Cleanup(func() { pipe.Close(); client.Close(); accepted.Close() })
	return pipe, server, client
}

// share appends size random bytes to b, and reads them until they are shared. It also returns a
// copy.
func share(t *testing.T, b *ring.Buffer, size int) (Shared, []byte) {
	if os.Getpagesize() > 8<<10 {
		t.Skip("the system's pages are larger than the heap's")
	}
	want := make([]byte, size)
	var seed [32]byte // differs for each part of a buffer
	binary.LittleEndian.PutUint64(seed[:], uint64(b.End()))
	_, _ = rand.NewChaCha8(seed).Read(want)
	stored := b.Append(want)
	blocks := b.Blocks(0, b.End())
	for read := range Copies {
		if CountCopy([][]byte{stored}, blocks) {
			t.Fatalf("shared at read %d", read)
		}
	}
	if _, ok := Share(want, blocks); ok {
		t.Fatal("shared memory outside the blocks")
	}
	shared, ok := Share(stored, blocks)
	if !ok || !CountCopy([][]byte{stored, want}, blocks) {
		t.Fatal("not shared")
	}
	return shared, want
}

func expect(t *testing.T, client net.Conn, want []byte) {
	got := make([]byte, len(want))
	if _, err := io.ReadFull(client, got); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the client got wrong bytes: %v", err)
	}
}

func TestQueuedBytesSurviveTheReuseOfTheirMemory(t *testing.T) {
	for name, remove := range map[string]func(*ring.Buffer){
		"evicted": func(b *ring.Buffer) { b.Drop(b.End()) },
		"deleted": func(b *ring.Buffer) { b.Reset(0) },
	} {
		t.Run(name, func(t *testing.T) {
			pipe, server, client := connect(t)
			for range 100 { // the runtime may give the memory to something else
				var b ring.Buffer
				shared, want := share(t, &b, ring.MaxChunk)
				middle := uintptr(unsafe.Pointer(&shared.bytes[ring.MaxChunk/2]))
				_, err := pipe.Send(server, []Shared{shared})
				must(t, err)
				remove(&b)
				reused := overwrite(middle)
				if expect(t, client, want); reused {
					return
				}
			}
			t.Fatal("no stream reused the memory")
		})
	}
}

// overwrite fills other streams until one of them is stored at the address, and reports whether one
// is.
func overwrite(address uintptr) bool {
	other := bytes.Repeat([]byte{'!'}, 8<<10)
	for range 5 {
		runtime.GC()
		streams := make([]ring.Buffer, 2000)
		for i := range streams {
			if address-uintptr(unsafe.Pointer(&streams[i].Append(other)[0])) < uintptr(len(other)) {
				return true
			}
		}
	}
	return false
}

func TestSendMoreThanPipeAndSocketHold(t *testing.T) {
	pipe, server, client := connect(t)
	var b ring.Buffer
	var parts []Shared
	var want []byte
	for _, size := range []int{64 << 10, 8 << 20, 72 << 10} {
		shared, data := share(t, &b, size)
		parts, want = append(parts, Shared{shared.bytes[7 : size-3]}), append(want, data[7:size-3]...)
	}
	read := make(chan struct{})
	go func() { defer close(read); expect(t, client, want) }()
	if n, err := pipe.Send(server, parts); n != len(want) || err != nil {
		t.Errorf("sent %d of %d bytes: %v", n, len(want), err)
		client.Close()
	}
	<-read
}

// BenchmarkDetach measures what sharing adds to the reuse of memory, which is the reason for
// Copies.
func BenchmarkDetach(b *testing.B) {
	chunk := new(ring.Buffer).Append(make([]byte, ring.MaxChunk))
	b.SetBytes(ring.MaxChunk)
	for b.Loop() {
		must(b, detach(chunk))
		clear(chunk)
	}
}
