package wire_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"ursula/infra/rpc/transport/wire"
)

// chats returns frames with so many appends each, which go to the streams in about the same order
// in each round. The names, producers and chunks are like those of the SDK's chatHandler.
func chats(streams, rounds, perFrame int) (frames [][]byte) {
	r := rand.New(rand.NewPCG(1, 0))
	letters := func(n int) []byte {
		b := noise(r, n)
		for i := range b {
			b[i] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"[b[i]%62]
		}
		return b
	}
	heads := make([]string, streams)
	for i := range heads {
		heads[i] = fmt.Sprintf("v1/app/chats/%x-%x-%x-%x-%x/%s/answers/%x\x10application/json\x0b%.11x",
			noise(r, 4), noise(r, 2), noise(r, 2), noise(r, 2), noise(r, 6), letters(16), noise(r, 16), string(noise(r, 5)))
	}
	var body []byte
	for n := range streams * rounds {
		round := n / streams
		body = binary.AppendUvarint(append(body, 0, 7), uint64(100_000+n))
		body = append(body, heads[(n+r.IntN(8))%streams]...)
		body = binary.AppendUvarint(binary.AppendUvarint(body, uint64(round)), uint64(1_800_000_000_000+n/10))
		for i := range 3 {
			body = fmt.Appendf(body, `{"type":"text-delta","id":"txt-0","delta":" %s","seq":%d}`, letters(8), n%streams+3*round+i)
		}
		if n%perFrame == perFrame-1 {
			frames = append(frames, frame(wire.Header{Kind: wire.Call, Channel: 27, ID: uint64(n)}, string(body)))
			body = body[:0]
		}
	}
	return frames
}

// noisy returns about total bytes in writes of count appends, each with size random bytes.
func noisy(total, count, size int) (writes [][]byte) {
	r := rand.New(rand.NewPCG(1, 0))
	for n := 0; total > 0; {
		var write []byte
		for range count {
			write = append(append(write, token(n)[:wire.HeaderSize+60]...), noise(r, size)...)
			n++
		}
		writes = append(writes, write)
		total -= len(write)
	}
	return writes
}

// send writes all, and returns their bytes, those of their blocks, and those that were packed.
func (l *link) send(writes [][]byte) (plain, sent, packed int) {
	for _, b := range writes {
		l.sent.Reset()
		plain, sent = plain+len(b), sent+l.cost(b)
		if l.sent.Bytes()[0]&1 != 0 {
			packed += len(b)
		}
	}
	return plain, sent, packed
}

func TestALongHistoryKnowsAThousandChats(t *testing.T) {
	frames := chats(1000, 20, 8)
	plain, short, _ := newLink(wire.WithBlocks).send(frames)
	_, long, _ := newLink(wire.WithLongHistory).send(frames)
	t.Logf("an append of %d bytes takes %d with the short history, and %d with the long one", plain/20_000, short/20_000, long/20_000)
	if short > plain/2 || long > short*6/10 {
		t.Errorf("%d bytes became %d with the short history, and %d with the long one", plain, short, long)
	}
}

func TestWhatDoesNotHalveIsStillPacked(t *testing.T) {
	eachVersion(t, func(t *testing.T, version byte) {
		if plain, sent, packed := newLink(version).send(noisy(1<<20, 10, 64)); packed != plain || sent < plain/2 {
			t.Errorf("%d of %d bytes were packed, and %d sent", packed, plain, sent)
		}
	})
}

func TestRandomDataIsHardlyPacked(t *testing.T) {
	eachVersion(t, func(t *testing.T, version byte) {
		for _, size := range []int{256, 1000, 15 << 10} {
			l, writes := newLink(version), noisy(4<<20, 1, size)
			l.send(writes) // until the rests have their full length
			if plain, _, packed := l.send(writes); packed > plain/40 {
				t.Errorf("appends of %d bytes: %d of %d bytes were packed", size, packed, plain)
			}
		}
	})
}

func TestARestIsNoLongerThanItsCause(t *testing.T) {
	frames := chats(30, 300, 8)
	for _, burst := range []int{20 << 10, 100 << 10, 1 << 20, 8 << 20} {
		l := newLink(wire.Highest)
		l.send(noisy(burst, 1, 1000))
		if plain, _, packed := l.send(frames); plain-packed > min(burst, 2<<20)+wire.MaxPacked {
			t.Errorf("after %d random bytes, %d others were stored", burst, plain-packed)
		}
	}
}

// BenchmarkBlocks measures both sides of one write. Each load is longer than a history.
func BenchmarkBlocks(b *testing.B) {
	for _, load := range []struct {
		name   string
		writes [][]byte
	}{
		{"1 append of 30 chats", chats(30, 400, 1)},
		{"1 append of 1000 chats", chats(1000, 12, 1)},
		{"8 appends of 1000 chats", chats(1000, 12, 8)},
		{"64 random bytes", noisy(4<<20, 1, 64)},
		{"10 times 256 random bytes", noisy(4<<20, 10, 256)},
		{"15 KiB", noisy(4<<20, 1, 15<<10)},
		{"16 KiB", noisy(4<<20, 1, 16<<10)},
	} {
		for version := byte(wire.WithBlocks); version <= wire.Highest; version++ {
			b.Run(fmt.Sprint(load.name, "/version ", version), func(b *testing.B) {
				l, n, sent, got := newLink(version), 0, 0, make([]byte, 32<<10)
				reader := wire.NewBlockReader(&l.sent, version)
				for ; b.Loop(); n++ {
					write := load.writes[n%len(load.writes)]
					sent += l.cost(write)
					if _, err := io.ReadFull(reader, got[:len(write)]); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(len(load.writes[0])), "plain-B/op")
				b.ReportMetric(float64(sent)/float64(n), "sent-B/op")
			})
		}
	}
}
