package stream

import (
	"bytes"
	"crypto/sha256"

	"ursula/core/base/feature"
)

// SHA-256 processes its input in blocks of 64 bytes. A running hash state buffers the last partial
// block, up to 63 bytes, in clear text. A trim must erase bytes completely, so they must not
// survive in that buffer of a stream's digest.
//
// From feature version 3, a trim that removes some of the buffered bytes therefore restarts the
// digest at the first untrimmed byte. The buffer holds the stream's last bytes, so if the trim
// reaches into it, every untrimmed byte is in the buffer too. The new digest is computed from the
// buffer, without reading the stream's data.

// buffered returns the stream bytes that the digest holds in clear text: the last partial block,
// which SHA-256 buffers. The result is in stored form (see FrameJSON). The digest hashes JSON
// messages without the comma after each, so it puts these commas back.
func (d *Digest) buffered(json bool) []byte {
	hashed := d.resolved()[sha256.Size:][:d.length()%sha256.BlockSize]
	if json {
		return bytes.ReplaceAll(hashed, []byte("\n"), []byte(",\n"))
	}
	return hashed
}

// bufferedFrom returns the position of the first byte that the stream's digest buffers, or the tail
// if there is no such byte or no digest.
func (s *state) bufferedFrom() uint64 {
	if s.digest == nil {
		return s.tail
	}
	return s.tail - min(uint64(len(s.digest.buffered(s.media.json))), s.tail-s.digest.From)
}

// digestHasTrimmed reports whether the digest buffers trimmed bytes.
func (s *state) digestHasTrimmed() bool {
	return s.extra != nil && s.buffersBefore(s.extra.first)
}

// buffersBefore reports whether the digest holds bytes from before a mark in clear text. It counts
// JSON messages where it can, because the digest lacks their marks (see MarkAppend), so that
// bufferedFrom may be too high.
func (s *state) buffersBefore(m Mark) bool {
	if s.counted && s.digest != nil {
		return s.records-CountRecords(s.digest.buffered(true)) < m.Records && s.bufferedFrom() < s.tail
	}
	return s.bufferedFrom() < m.Position
}

// trimDigest restarts a stream's digest at the first untrimmed byte, if it buffers trimmed bytes.
func (m *Machine) trimDigest(s *state) {
	if m.featureVersion < feature.Identity || !s.digestHasTrimmed() {
		return
	}
	first, stored := s.extra.first, s.digest.buffered(s.media.json)
	trimmed := len(stored) - int(s.tail-first.Position)
	if s.counted {
		trimmed, _ = SkipJSON(stored, CountRecords(stored)-(s.records-first.Records))
	}
	s.digest = newDigest(first.Position).extend(m.hasher(), stored[trimmed:], s.media.json)
}

// EachTrimmedDigest finds the visible streams whose digest still contains trimmed bytes. SHA-256
// buffers its last partial block in clear text, and trims below feature.Identity did not erase that
// buffer.
//
// For each such stream, it calls visit with an OpTrim that erases those bytes. The command repeats
// the stream's last trim, so its only effect is to restart the digest. EachTrimmedDigest stops when
// visit returns false. It reads all stream entries. The error wraps ErrIndex.
func (s *Snapshot) EachTrimmedDigest(visit func(*Command) bool) error {
	s.streams.Scan(func(name Name, st *state) bool {
		if !st.isLive() || !st.digestHasTrimmed() {
			return true
		}
		first := st.extra.first
		return visit(&Command{Op: OpTrim, Name: name, ID: st.id, Position: first.Position, Before: &first.Records, Automatic: true})
	})
	return s.Err()
}

// DigestIsNeeded reports whether the digest in e, a stream entry of a checkpoint, may stay in the
// object store. The digest contains up to 63 of the stream's last bytes in clear text, because
// SHA-256 buffers its last partial block. If these bytes were trimmed or deleted after e was
// written, they must not survive in the checkpoint.
//
// The result is true if the digest has no such bytes, or if the stream still stores them according
// to the snapshot s. It is false if they have since been trimmed or deleted. It can also be false
// because the index is damaged, so check Err whenever it is false.
func (s *Snapshot) DigestIsNeeded(e Entry) bool {
	from := e.state.bufferedFrom()
	if from == e.state.tail {
		return true
	}
	now, ok := s.streams.Get(e.state.name)
	return ok && now.id == e.state.id && !e.state.buffersBefore(now.readExtra().start)
}
