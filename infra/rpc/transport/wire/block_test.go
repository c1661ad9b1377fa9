package wire_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"ursula/infra/rpc/transport/wire"
)

// token returns a frame like that of a small append to one of 30 streams.
func token(n int) []byte {
	id := uint64(n%30+1) * 0x9e3779b97f4a7c15
	return frame(wire.Header{Kind: wire.Call, Channel: 27, ID: uint64(n)},
		fmt.Sprintf(`v1/chats/%x%x application/json {"type":"text-delta","id":"txt-0","delta":" %x"} %x %d`, id, id*3, n*n%4093, id*7, n/30))
}

func noise(r *rand.Rand, n int) []byte {
	b := make([]byte, n+8)
	for i := 0; i < n; i += 8 {
		binary.LittleEndian.PutUint64(b[i:], r.Uint64())
	}
	return b[:n]
}

// link is a BlockWriter whose blocks the test looks at.
type link struct {
	*wire.BlockWriter
	sent bytes.Buffer
}

func newLink(version byte) *link {
	l := new(link)
	l.BlockWriter = wire.NewBlockWriter(&l.sent, version, nil)
	return l
}

// windows has the size of the window of each version with blocks.
func windows() map[byte]int {
	return map[byte]int{wire.WithBlocks: 1 << 16, wire.WithLongHistory: 1 << 20}
}

func eachVersion(t *testing.T, test func(t *testing.T, version byte)) {
	for version := range windows() {
		t.Run(fmt.Sprint("version ", version), func(t *testing.T) { test(t, version) })
	}
}

// cost writes b, and returns the size of its block.
func (l *link) cost(b []byte) int {
	before := l.sent.Len()
	_, _ = l.Write(b)
	return l.sent.Len() - before
}

// The writes go round the window many times, and repeat parts of all ages, themselves included.
func TestEachWriteCanBeReadAtOnce(t *testing.T) {
	eachVersion(t, func(t *testing.T, version byte) {
		for seed := range uint64(5) {
			r, l := rand.New(rand.NewPCG(seed, 0)), newLink(version)
			reader, all := wire.NewBlockReader(&l.sent, version), noise(r, 8)
			for len(all) < 1<<20+4*windows()[version] {
				start := len(all)
				size := []int{1, 5, 200, 3000, wire.MaxPacked, wire.MaxPacked + 1}[r.IntN(6)]
				for len(all) < start+size {
					from := len(all) - 1 - r.IntN(min(len(all), 4*windows()[version]>>r.IntN(19)))
					for i := range r.IntN(1 << r.IntN(11)) {
						all = append(all, all[from+i])
					}
					all = append(all, noise(r, r.IntN(10))...)
				}
				all = all[:start+size]
				write := l.Write
				if r.IntN(20) == 0 {
					write = l.Store
				}
				if n, err := write(all[start:]); n != size || err != nil {
					t.Fatalf("wrote %d of %d bytes: %v", n, size, err)
				}
				if got, err := io.ReadAll(reader); err != nil || !bytes.Equal(got, all[start:]) {
					t.Fatalf("seed %d: %d bytes at %d became %d others: %v", seed, size, start, len(got), err)
				}
			}
		}
	})
}

func TestBlocksOfTheGreatestSizes(t *testing.T) {
	eachVersion(t, func(t *testing.T, version byte) {
		r := rand.New(rand.NewPCG(1, 0))
		var grows []byte
		for len(grows) < wire.MaxPacked {
			grows = append(append(grows, noise(r, 135)...), "same"...)
		}
		for _, b := range [][]byte{grows[:wire.MaxPacked], noise(r, wire.MaxPacked), make([]byte, wire.MaxPacked), make([]byte, 3<<20)} {
			l := newLink(version)
			l.cost(b)
			if got, err := io.ReadAll(wire.NewBlockReader(&l.sent, version)); err != nil || !bytes.Equal(got, b) {
				t.Errorf("%d bytes became %d others: %v", len(b), len(got), err)
			}
		}
	})
}

// A copy of four bytes from far away costs more than it saves. The packer finds such copies where
// the next round of the window has changed only the end of a name.
func TestABlockOfCostlyCopiesCanBeRead(t *testing.T) {
	eachVersion(t, func(t *testing.T, version byte) {
		const name, names = 8, wire.MaxPacked / 16
		r, l := rand.New(rand.NewPCG(1, 0)), newLink(version)
		var want []byte
		write := func(b []byte, size int) {
			for part := range slices.Chunk(b, size) {
				l.cost(part)
			}
			want = append(want, b...)
		}
		first := noise(r, names*name)
		second, costly := bytes.Clone(first), []byte(nil)
		for at := 0; at < len(first); at += name {
			second[at+4]++
			costly = slices.Concat(costly, first[at:at+name], noise(r, name))
		}
		write(first, name)
		write(make([]byte, windows()[version]-len(first)), wire.MaxPacked)
		write(second, name)
		write(make([]byte, 2*wire.MaxPacked), wire.MaxPacked)
		write(costly, wire.MaxPacked)
		write(costly[:100], wire.MaxPacked) // both ends still have the same history
		if got, err := io.ReadAll(wire.NewBlockReader(&l.sent, version)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("read %d of %d bytes: %v", len(got), len(want), err)
		}
	})
}

func TestTokensShrinkToAThird(t *testing.T) {
	eachVersion(t, func(t *testing.T, version byte) {
		l, plain := newLink(version), 0
		for n := range 3000 {
			plain += len(token(n))
			l.cost(token(n))
		}
		if l.sent.Len() > plain/3 {
			t.Errorf("%d bytes became %d", plain, l.sent.Len())
		}
	})
}

func TestAGuessAtStoredBytesIsNoShorter(t *testing.T) {
	eachVersion(t, func(t *testing.T, version byte) {
		const secret = "0f1e2d3c4b5a69788796a5b4c3d2e1f0"
		cost := func(guess string) int {
			l := newLink(version)
			l.cost([]byte(guess))
			_, _ = l.Store([]byte(secret))
			l.cost([]byte(guess[:16] + "."))
			return l.sent.Len()
		}
		if right, wrong := cost(secret), cost(strings.ToUpper(secret)); right != wrong {
			t.Errorf("%d bytes with the right guess, %d with a wrong one", right, wrong)
		}
	})
}

// A damaged length can turn a copy into a whole earlier frame, whose own checksum is right.
func TestNoDamagedPackedBlockIsRead(t *testing.T) {
	eachVersion(t, func(t *testing.T, version byte) {
		l := newLink(version)
		l.cost(token(0))
		intact := l.sent.Len()
		l.cost(token(30))
		for at := intact + 1; at < l.sent.Len(); at++ {
			for bit := range 8 {
				damaged := bytes.Clone(l.sent.Bytes())
				damaged[at] ^= 1 << bit
				r := wire.NewBlockReader(bytes.NewReader(damaged), version)
				got, err := io.ReadAll(r)
				if err == nil && bytes.Equal(got, append(token(0), token(30)...)) {
					continue // an unused bit, or a copy of the same bytes from elsewhere
				}
				if _, again := r.Read(got); !bytes.Equal(got, token(0)) || !errors.Is(err, wire.ErrMalformed) || again != err {
					t.Fatalf("bit %d of byte %d: read %q, %v, then %v", bit, at, got, err, again)
				}
			}
		}
	})
}

// packed returns a packed block with a wrong checksum.
func packed(sequences string) string {
	return string(binary.AppendUvarint(nil, uint64(4+len(sequences))<<1|1)) + "sum." + sequences
}

func malformedBlocks() map[string]string {
	return map[string]string{
		"length of a block: empty":            "\x00",
		"length of a block: long header":      "\x80\x80\x80\x01",
		"length of a block: large":            "\xff\xff\x7f",
		"length of a block: no checksum":      "\x03x",
		"literals of a block: missing":        packed("\x60ab"),
		"literals of a block: huge":           packed("\xe0\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"),
		"distance in a block: cut":            packed("\x20a\x01"),
		"copy in a block: of itself":          packed("\x30a"),
		"copy in a block: beyond the content": packed("\x2fa\xff\x7f\x02\x00"),
		"checksum of a block: wrong":          packed("\x20a"),
	}
}

func TestMalformedBlocks(t *testing.T) {
	eachVersion(t, func(t *testing.T, version byte) {
		for name, b := range malformedBlocks() {
			text, _, _ := strings.Cut(name, ":")
			got, err := io.ReadAll(wire.NewBlockReader(strings.NewReader(b), version))
			if len(got) > 0 || !errors.Is(err, wire.ErrMalformed) || !strings.Contains(err.Error(), text) {
				t.Errorf("%s: read %q, %v", name, got, err)
			}
		}
	})
}

// hesitant times out before each read.
type hesitant struct {
	io.Reader
	ready bool
}

func (h *hesitant) Read(b []byte) (int, error) {
	h.ready = !h.ready
	if h.ready {
		return 0, os.ErrDeadlineExceeded
	}
	return h.Reader.Read(b)
}

func TestReadingGoesOnAfterATimeout(t *testing.T) {
	eachVersion(t, func(t *testing.T, version byte) {
		l := newLink(version)
		l.cost(token(0))
		_, _ = l.Store(token(1))
		l.cost(token(30))
		r := wire.NewBlockReader(&hesitant{Reader: iotest.OneByteReader(&l.sent)}, version)
		var got bytes.Buffer
		_, err := got.ReadFrom(r)
		for errors.Is(err, os.ErrDeadlineExceeded) {
			_, err = got.ReadFrom(r)
		}
		if want := bytes.Join([][]byte{token(0), token(1), token(30)}, nil); err != nil || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("read %q, %v", got.Bytes(), err)
		}
	})
}

type failsOnce struct{ calls int }

func (f *failsOnce) Write(b []byte) (int, error) {
	f.calls++
	if f.calls == 1 {
		return 0, os.ErrDeadlineExceeded
	}
	return len(b), nil
}

func TestNoBlockFollowsOneThatWasNotSent(t *testing.T) {
	var to failsOnce
	w := wire.NewBlockWriter(&to, wire.Highest, nil)
	for _, write := range []func([]byte) (int, error){w.Write, w.Write, w.Store} {
		if n, err := write(token(0)); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) || to.calls != 1 {
			t.Errorf("wrote %d bytes in call %d: %v", n, to.calls, err)
		}
	}
}

func TestMalformedLongDistances(t *testing.T) {
	for name, distance := range map[string]string{"cut": "\x01\x00", "beyond the window": "\x01\x00\x20"} {
		got, err := io.ReadAll(wire.NewBlockReader(strings.NewReader(packed("\x20a"+distance)), wire.WithLongHistory))
		if len(got) > 0 || !errors.Is(err, wire.ErrMalformed) || !strings.Contains(err.Error(), "distance") {
			t.Errorf("%s: read %q, %v", name, got, err)
		}
	}
}

// filled returns a link that has packed so many bytes, and those bytes.
func filled(version byte, n int) (*link, []byte) {
	l, content := newLink(version), bytes.Repeat([]byte("history"), n/7+1)[:n]
	for part := range slices.Chunk(content, wire.MaxPacked) {
		l.cost(part)
	}
	return l, content
}

// FuzzBlockReader reads the input at the start of each version's window and at its end.
func FuzzBlockReader(f *testing.F) {
	for _, b := range malformedBlocks() {
		f.Add([]byte(b))
	}
	f.Add([]byte(packed("\x2fa\x7f\xff\xff\x1f")))
	almostFull := map[byte][]byte{}
	for version, window := range windows() {
		l := newLink(version)
		l.cost(token(0))
		l.cost(token(30))
		f.Add(l.sent.Bytes())
		l, _ = filled(version, window-1)
		almostFull[version] = l.sent.Bytes()
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for version := range windows() {
			for _, before := range [][]byte{nil, almostFull[version]} {
				r := wire.NewBlockReader(io.MultiReader(bytes.NewReader(before), bytes.NewReader(b)), version)
				if _, err := io.Copy(io.Discard, r); err != nil && !errors.Is(err, wire.ErrMalformed) {
					t.Error(err)
				}
			}
		}
	})
}

// FuzzBlockWriter writes the input's lines when so many bytes of the window are left.
func FuzzBlockWriter(f *testing.F) {
	f.Add(uint16(36), bytes.Join([][]byte{token(0), token(30), token(60)}, []byte("\n")))
	f.Fuzz(func(t *testing.T, left uint16, b []byte) {
		for version, window := range windows() {
			l, want := filled(version, window-int(left))
			for line := range bytes.Lines(b) {
				l.cost(line)
			}
			if got, err := io.ReadAll(wire.NewBlockReader(&l.sent, version)); err != nil || !bytes.Equal(got, append(want, b...)) {
				t.Errorf("version %d: read %d bytes, %v", version, len(got), err)
			}
		}
	})
}
