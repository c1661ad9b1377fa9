package stream

import (
	"bytes"
	"crypto/sha256"
	"testing"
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

// What is hashed before a command is applied gives the same digest, and nothing else counts.
func TestDataIsHashedAhead(t *testing.T) {
	long := bytes.Repeat([]byte("\"x\",\n"), hashAheadBytes/5+1)
	add := func(name Name) *Command {
		return &Command{Op: OpAppend, Name: name, ContentType: "application/json", Data: long}
	}
	entry := BeginBatch(nil)
	for _, c := range []*Command{
		{Op: OpCreate, Name: "v1/a", ContentType: "application/json", Data: long, Expiry: Forever()},
		{Op: OpCreate, Name: "v1/b", ContentType: "application/json", Expiry: Forever()},
		add("v1/a"), add("v1/b"), add("v1/b"), add("v1/none"),
	} {
		entry = AppendToBatch(entry, c)
	}
	plain, ahead := NewMachine(0), NewMachine(0)
	for range 2 { // the second time, the streams are there
		hashed, i := HashAhead(entry, ahead.Digest), 0
		if err := EachInBatch(entry, func(c *Command) {
			plain.Apply(c, nil)
			c.Hashed = hashed[i]
			ahead.Apply(c, nil)
			i++
		}); err != nil {
			t.Fatal(err)
		}
		if len(hashed) == 0 || !bytes.Equal(snapshotOf(t, plain), snapshotOf(t, ahead)) {
			t.Errorf("%d commands were hashed ahead, and the states are not equal", len(hashed))
		}
	}
}

// A group of an earlier build counts nothing. Its streams have a digest of what comes after the upgrade, and no records.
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
	apply(&Command{Op: OpUpgrade, FeatureVersion: Level})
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

// BenchmarkLargeAppend is for how long an append of 32 MiB holds the lock of a group, with and without a digest that was
// computed before.
func BenchmarkLargeAppend(b *testing.B) {
	entry := AppendToBatch(BeginBatch(nil), &Command{Op: OpAppend, Name: "v1/a", ContentType: "text/plain", Data: make([]byte, 32<<20)})
	for _, ahead := range []bool{true, false} {
		b.Run(map[bool]string{true: "ahead", false: "locked"}[ahead], func(b *testing.B) {
			for range b.N {
				b.StopTimer()
				m := NewMachine(0)
				m.Apply(&Command{Op: OpCreate, Name: "v1/a", ContentType: "text/plain", Expiry: Forever()}, nil)
				var hashed map[int]*Hashed
				if ahead {
					hashed = HashAhead(entry, m.Digest)
				}
				b.StartTimer()
				_ = EachInBatch(entry, func(c *Command) {
					c.Hashed = hashed[0]
					m.Apply(c, nil)
				})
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
