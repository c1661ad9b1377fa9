package stream

import (
	"bytes"
	"crypto/sha256"
	"testing"

	"ursula/core/base/feature"
)

// The format of a digest's state is ours, and must be that of crypto/sha256 still.
func TestADigestGoesOnFromItsEncoding(t *testing.T) {
	data := bytes.Repeat([]byte("0123456789abcdef!"), 20)
	d, h := newDigest(7), newHasher()
	for from, size := 0, 0; from < len(data); size++ {
		to := min(from+size, len(data))
		d = d.extend(h, data[from:to], false)
		in := Decoder{buf: d.append(nil)}
		if d = in.digest(); in.err != nil || len(in.buf) > 0 {
			t.Fatalf("%d bytes: %v, %d left", to, in.err, len(in.buf))
		}
		if d.Sum() != sha256.Sum256(data[:to]) || d.From != 7 {
			t.Fatalf("%d bytes: the digest differs", to)
		}
		from = to
	}
}

func digestOf(m *Machine, name Name) *Digest {
	s, _ := m.streams.Get(name)
	return s.digest
}

func TestOnlyLargeAppendsAndTheirSuccessorsAreDeferred(t *testing.T) {
	m, large := NewMachine(0), make([]byte, minDeferredBytes)
	var deferred []*Digest
	add := func(data []byte) Command {
		return Command{Op: OpAppend, Name: "work/run/a", ContentType: DefaultContentType, Data: data}
	}
	expect := func(c Command, want int) {
		t.Helper()
		c.Deferred = &deferred
		if r, _ := m.Apply(&c, nil); r.Err != nil || len(deferred) != want {
			t.Fatalf("%d digests are deferred, want %d: %v", len(deferred), want, r.Err)
		}
	}
	expect(Command{Op: OpBucket, Bucket: "work", BucketEpoch: 1, Fence: FenceOpen}, 0)
	expect(Command{Op: OpCreate, Name: "work/run/a", Data: large[1:], Expiry: Forever()}, 0)
	expect(add(large), 1)
	expect(add(large[:1]), 2)
	expect(Command{Op: OpTransaction, Name: "work/run/$transaction", Data: large, Appends: []Command{add(large)}}, 3)
	if _, err := m.ReadPlan("work/run/a", 0, 0, 1); err != nil || deferred[0].pending.Load() == nil {
		t.Fatalf("a command or a read has hashed deferred bytes: %v", err)
	}
	if digestOf(m, "work/run/a").Sum() != sha256.Sum256(make([]byte, 3*minDeferredBytes)) {
		t.Error("the digest differs")
	}
	for i, d := range deferred {
		if d.pending.Load() != nil {
			t.Errorf("digest %d still has its bytes", i)
		}
	}
	expect(add(large[:1]), 3)
}

// A group of an earlier build counts nothing. Its streams have a digest of what comes after the
// upgrade, and no records.
func TestStreamsOfAnEarlierBuild(t *testing.T) {
	m := OldestMachine(0)
	apply := func(c *Command) Result {
		r, _ := m.Apply(c, nil)
		if r.Err != nil {
			t.Fatal(r.Err)
		}
		return r
	}
	one := &Command{Op: OpAppend, Name: "v1/a", ContentType: "application/json", Data: []byte("1,\n")}
	apply(&Command{Op: OpCreate, Name: "v1/a", ContentType: "application/json", Expiry: Forever()})
	apply(one)
	apply(&Command{Op: OpUpgrade, FeatureVersion: feature.Newest})
	if info, err := m.Stat("v1/a", 0); err != nil || info.Digest != nil {
		t.Errorf("after the upgrade: %+v, %v", info, err)
	}
	if r := apply(one); r.Records.Counted {
		t.Errorf("records %+v of a stream that did not count them", r.Records)
	}
	info, _ := m.Stat("v1/a", 0)
	if info.Counted || info.Digest.From != 3 || info.Digest.Sum() != sha256.Sum256([]byte("1\n")) {
		t.Errorf("after an append: %+v", info)
	}
}

// BenchmarkLargeAppend is for how long an append of 32 MiB holds the lock of a group, with and
// without a deferred digest.
func BenchmarkLargeAppend(b *testing.B) {
	data := make([]byte, 32<<20)
	for _, name := range []string{"deferred", "locked"} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				c := &Command{Op: OpCreate, Name: "v1/a", Data: data, Expiry: Forever()}
				if name == "deferred" {
					c.Deferred = new([]*Digest)
				}
				NewMachine(0).Apply(c, nil)
			}
		})
	}
}

// BenchmarkDigest is what the digest costs an append of 256 bytes.
func BenchmarkDigest(b *testing.B) {
	data, d, h := bytes.Repeat([]byte{'x'}, 256), newDigest(0), newHasher()
	b.ReportAllocs()
	for b.Loop() {
		d = d.extend(h, data, false)
	}
}
