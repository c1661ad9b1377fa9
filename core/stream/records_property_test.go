package stream

import (
	"crypto/sha256"

	"pgregory.net/rapid"
)

// What the experiment of machine_property_test.go checks of records and digests.

// checkRecords compares the records of an answer to an append. A repeated one gets those that it
// had at first.
func (x *experiment) checkRecords(t *rapid.T, c *Command, r Result) {
	s := x.model.streams[c.Name]
	if r.Err != nil || s == nil {
		return
	}
	to := CountRecords(s.data)
	want := Records{From: to - CountRecords(c.Data), To: to, Counted: true}
	if r.Duplicate {
		want = s.answers[c.Producer]
	}
	if !IsJSON(x.contentType) {
		want = Records{}
	}
	if r.Records != want {
		t.Fatalf("%+v (duplicate: %v) got records %+v, want %+v", c, r.Duplicate, r.Records, want)
	}
}

func (x *experiment) checkHistory(t *rapid.T, info *Info, s *modelStream) {
	if IsJSON(x.contentType) {
		if n := CountRecords(s.data); !info.Counted || info.Records != n {
			t.Fatalf("%s has %d records (counted: %v), want %d", info.Name, info.Records, info.Counted, n)
		}
	}
	if got, want := info.Digest.Sum(), sha256.Sum256(s.digested(s.hashed, IsJSON(x.contentType))); got != want || info.Digest.From != uint64(s.hashed) {
		t.Fatalf("%s: digest %x from %d on, want %x from %d on", info.Name, got, info.Digest.From, want, s.hashed)
	}
}

// checkSeek looks for a record and for a position. The marks around each must be right, also those
// of sources.
func (x *experiment) checkSeek(t *rapid.T, side side, name Name, s *modelStream) {
	if !IsJSON(x.contentType) {
		return
	}
	ends := AppendMessageEnds([]uint64{0}, 0, s.data)
	record := rapid.IntRange(int(CountRecords(s.data[:s.start])), len(ends)-1).Draw(t, "record")
	position := rapid.IntRange(s.start, len(s.data)).Draw(t, "position")
	want := Mark{uint64(position), CountRecords(s.data[:position])}
	x.checkMarks(t, side, name, s, Seek{Number: uint64(record)}, Mark{ends[record], uint64(record)})
	x.checkMarks(t, side, name, s, Seek{Number: uint64(position), ByPosition: true}, want)
}

func (x *experiment) checkMarks(t *rapid.T, side side, name Name, s *modelStream, at Seek, want Mark) {
	id := s.id
	for {
		f, err := side(x.groupOf(t, &Command{Name: name})).Seek(name, id, at)
		agree(t, err, nil)
		if f.Source != nil {
			name, id = f.Source.Source, f.Source.SourceID
			continue
		}
		exact := f.From == f.To && f.From == want
		between := f.From.Position < want.Position && want.Position <= f.To.Position
		right := CountRecords(s.data[:f.From.Position]) == f.From.Records && f.To.Records == CountRecords(s.data[:min(f.To.Position, uint64(len(s.data)))])
		if !exact && !(between && (right || id != s.id)) {
			t.Fatalf("%+v in %s, incarnation %d: found %+v, want %+v", at, name, id, f, want)
		}
		return
	}
}
