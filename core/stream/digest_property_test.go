package stream

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
)

// Deferred digests equal plain SHA-256, and are encoded like those of a twin that hashes at once.
// That holds for any goroutine that resolves them: a concurrent goroutine, a trim, a snapshot or a
// reader.
func TestDeferredDigestsAreThoseOfTheBytes(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			x := &digestRun{T: t, random: rand.New(rand.NewPCG(seed, 0)), machine: NewMachine(0), twin: NewMachine(0)}
			x.contentType = []string{DefaultContentType, "application/json"}[seed%2]
			defer x.background.Wait()
			x.create(nil)
			steps := []func(*digestedStream){x.append, x.append, x.append, x.append, x.trim, x.fork, x.resolve, x.snapshot, x.check}
			for range 150 {
				steps[x.random.IntN(len(steps))](x.streams[x.random.IntN(len(x.streams))])
			}
			for _, s := range x.streams {
				x.check(s)
			}
		})
	}
}

// digestRun is one run of the property test.
type digestRun struct {
	*testing.T
	random        *rand.Rand
	contentType   string
	machine, twin *Machine
	deferred      []*Digest
	background    sync.WaitGroup
	streams       []*digestedStream
}

// digestedStream is the model of a stream.
type digestedStream struct {
	name        Name
	id          uint64
	data        []byte // including inherited bytes
	first, from int    // where the retained bytes and the digest begin
}

// apply spoils the command's data afterwards, as the reuse of an entry's buffer would.
func (x *digestRun) apply(c Command) Result {
	c.ContentType, c.Data = x.contentType, bytes.Clone(c.Data)
	x.twin.Apply(&c, nil)
	c.Deferred = &x.deferred
	r, _ := x.machine.Apply(&c, nil)
	if r.Err != nil {
		x.Fatalf("operation %d on %s: %v", c.Op, c.Name, r.Err)
	}
	clear(c.Data)
	return r
}

// messages returns JSON in stored form, which also serves as the bytes of other streams.
func (x *digestRun) messages() (data []byte) {
	size := []int{1, 100, minDeferredBytes - 20, minDeferredBytes, 2 * minDeferredBytes}[x.random.IntN(5)]
	for len(data) < size {
		data = fmt.Appendf(data, "%d,\n", x.random.Uint64()>>x.random.IntN(64))
	}
	return data
}

// hashed returns the input of a digest that begins at a position.
func (x *digestRun) hashed(s *digestedStream, from int) []byte {
	if IsJSON(x.contentType) {
		return bytes.ReplaceAll(s.data[from:], []byte(",\n"), []byte("\n"))
	}
	return s.data[from:]
}

// create creates a fork at the tail of source, or an ordinary stream if that is nil.
func (x *digestRun) create(source *digestedStream) *digestedStream {
	s := &digestedStream{name: Name(fmt.Sprint("v1/", len(x.streams)))}
	c := Command{Op: OpCreate, Name: s.name, Data: x.messages(), Expiry: Forever()}
	if source != nil {
		s.data, s.first, s.from = slices.Clone(source.data), len(source.data), len(source.data)
		c.Fork = &Fork{Source: source.name, SourceID: source.id, At: uint64(s.from), Depth: 1, Ref: string(s.name)}
		c.Before = new(CountRecords(s.data))
	}
	s.id, s.data = x.apply(c).Info.ID, append(s.data, c.Data...)
	x.streams = append(x.streams, s)
	return s
}

func (x *digestRun) fork(source *digestedStream) {
	if len(x.streams) < 4 {
		s := x.create(source)
		x.apply(Command{Op: OpActivate, Name: s.name, Ref: string(s.name)})
	}
}

func (x *digestRun) append(s *digestedStream) {
	data := x.messages()
	x.apply(Command{Op: OpAppend, Name: s.name, Data: data})
	s.data = append(s.data, data...)
}

// trim stops near the tail, so that it often restarts the digest.
func (x *digestRun) trim(s *digestedStream) {
	s.first = max(s.first, CutJSON(s.data[:max(0, len(s.data)-x.random.IntN(100))]))
	before := CountRecords(s.data[:s.first])
	x.apply(Command{Op: OpTrim, Name: s.name, ID: s.id, Position: uint64(s.first), Before: &before, Automatic: true})
	if len(x.hashed(s, s.from))%sha256.BlockSize > len(x.hashed(s, s.first)) {
		s.from = s.first
	}
}

func (x *digestRun) resolve(*digestedStream) {
	digests := x.deferred
	x.deferred = nil
	x.background.Go(func() {
		for _, d := range digests {
			d.Resolve()
		}
	})
}

// snapshot writes a Raft snapshot, either during further steps, or at once to restore the machine
// from it.
func (x *digestRun) snapshot(*digestedStream) {
	frozen, want := x.machine.Freeze(), snapshotOf(x, x.twin)
	var got bytes.Buffer
	write := func() {
		if _, err := frozen.WriteTo(&got); err != nil || !bytes.Equal(got.Bytes(), want) {
			x.Errorf("the snapshot differs from the twin's: %v", err)
		}
	}
	if x.random.IntN(2) == 0 {
		x.background.Go(write)
		return
	}
	write()
	var err error
	if x.machine, err = ReadSnapshot(&got); err != nil {
		x.Fatal(err)
	}
}

// check compares a stream's digest as another node receives it.
func (x *digestRun) check(s *digestedStream) {
	info, err := x.machine.Stat(s.name, 0)
	if err != nil {
		x.Fatal(err)
	}
	r, err := DecodeResult(AppendResult(nil, &Result{Info: &info}))
	if err != nil {
		x.Fatal(err)
	}
	if d := r.Info.Digest; d.From != uint64(s.from) || d.Sum() != sha256.Sum256(x.hashed(s, s.from)) {
		x.Fatalf("%s has a wrong digest from %d on, want one from %d on", s.name, d.From, s.from)
	}
}
