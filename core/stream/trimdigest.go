package stream

import (
	"bytes"
	"crypto/sha256"
)

// A running SHA-256 state holds the input after its last whole block in clear text, up to 63 bytes. Trimmed bytes could
// survive there. So from feature version 3, a trim that removes some of these bytes restarts the digest at the first
// retained byte. In that case all retained bytes are among those in clear text, so the new digest can be computed
// without reading the stream's data.

// DigestRestartLevel is the feature version from which a trim restarts a stream's digest if its hash state still holds
// trimmed bytes in clear text.
const DigestRestartLevel = 3

// clear returns the bytes that the hash state contains in clear text, converted to the form in which the stream stores
// them.
func (d *Digest) clear(json bool) []byte {
	hashed := d.state[sha256.Size:][:d.length()%sha256.BlockSize]
	if json {
		return bytes.ReplaceAll(hashed, []byte("\n"), []byte(",\n"))
	}
	return hashed
}

// clearFrom returns the position of the first byte that the digest has in clear text, or the tail if it has none.
func (s *state) clearFrom() uint64 {
	if s.digest == nil {
		return s.tail
	}
	return s.tail - min(uint64(len(s.digest.clear(s.media.json))), s.tail-s.digest.From)
}

// digestHasTrimmed reports whether the digest has trimmed bytes in clear text.
func (s *state) digestHasTrimmed() bool {
	return s.extra != nil && s.clearFrom() < s.extra.first.Position
}

// trimDigest restarts a stream's digest at the first retained byte, if the hash state holds trimmed bytes in clear
// text.
func (m *Machine) trimDigest(s *state) {
	if m.level < DigestRestartLevel || !s.digestHasTrimmed() {
		return
	}
	first, stored := s.extra.first.Position, s.digest.clear(s.media.json)
	retained := stored[uint64(len(stored))-(s.tail-first):]
	s.digest = newDigest(first).extend(m.hasher(), retained, s.media.json)
}

// EachTrimmedDigest finds the visible streams whose digest still contains bytes that were trimmed before the group
// reached feature version DigestRestartLevel. For each, it calls visit with a trim command that only restarts the
// digest, until visit returns false. It reads all entries. The error wraps ErrIndex.
func (s *Snapshot) EachTrimmedDigest(visit func(*Command) bool) error {
	s.streams.Scan(func(name Name, st *state) bool {
		if !st.isVisible() || !st.digestHasTrimmed() {
			return true
		}
		first := st.extra.first
		return visit(&Command{Op: OpTrim, Name: name, ID: st.id, Position: first.Position, Before: &first.Records, Automatic: true})
	})
	return s.Err()
}

// DigestIsNeeded reports whether the bytes that the hash state of a checkpoint's stream entry holds in clear text are
// all still stored in the stream, that is, neither trimmed nor deleted. A damaged index can also make it return false,
// so check Err in that case.
func (s *Snapshot) DigestIsNeeded(e Entry) bool {
	from := e.state.clearFrom()
	return from == e.state.tail || s.Needs(e.state.name, e.state.id, from)
}
