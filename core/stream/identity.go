package stream

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"ursula/core/base/feature"
)

// A stream's identity distinguishes it from earlier and later streams of the same name. An
// incarnation does that too, but less reliably. A cluster that is created anew may use the same
// incarnations again, and a restore may change a stream's incarnation. An identity is not reused,
// and does not change.
//
// Most streams do not store their identity: it is a hash of the name and the creation time. The
// hash leaves out the incarnation, because recovery from a damaged index (see Salvage) may have to
// guess the incarnation. A stream stores an identity if its creator supplied one, or if an earlier
// stream of the same name may have had the same creation time.

// MaxIdentity bounds the length of an identity.
const MaxIdentity = 64

// ErrIdentity means that a command is for a stream with another identity.
var ErrIdentity = errors.New("stream has another identity")

// IsIdentity reports whether text has 1 to MaxIdentity characters of A-Z, a-z, 0-9, "_" and "-".
func IsIdentity(text string) bool {
	for _, c := range []byte(text) {
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '_' && c != '-' {
			return false
		}
	}
	return text != "" && len(text) <= MaxIdentity
}

// Identity returns the stream's identity.
func (i *Info) Identity() string {
	if i.StoredIdentity != "" {
		return i.StoredIdentity
	}
	return deriveIdentity(i.Name, i.Created, 0)
}

func (s *state) identity() string {
	if stored := s.storedIdentity(); stored != "" {
		return stored
	}
	return deriveIdentity(s.name, s.created, 0)
}

func (s *state) storedIdentity() string {
	if s.extra == nil {
		return ""
	}
	return s.extra.identity
}

// deriveIdentity computes a stream's identity. The formula must never change: it is a rule of the
// state machine, and clients store its results.
func deriveIdentity(name Name, created int64, salt uint64) string {
	input := binary.BigEndian.AppendUint64(make([]byte, 0, 256), uint64(created))
	input = binary.BigEndian.AppendUint64(input, salt)
	sum := sha256.Sum256(append(input, name...))
	return hex.EncodeToString(sum[:16])
}

// assignIdentity sets the identity of a new stream. Usually it has nothing to do, because the
// identity is computed on demand from the stream's name and creation time. It stores an identity in
// the stream in two cases:
//   - The creator supplied one.
//   - A removed stream may have had the same name and creation time, and so the same computed
//     identity. The new stream then gets a different one, by also hashing its incarnation.
func (m *Machine) assignIdentity(s *state, c *Command) {
	switch {
	case c.Identity != "":
		s.editExtra().identity = strings.Clone(c.Identity)
	case m.removed != 0 && s.created <= m.removed:
		// The stream was created in the same millisecond as a removed stream, or the clock was set
		// back.
		s.editExtra().identity = deriveIdentity(s.name, s.created, s.id)
	}
}

// retireIdentity keeps the identity of the removed stream s from being reused. Most identities are
// derived from the name and the creation time, so a later stream with the same name and creation
// time would get the same identity.
//
// To prevent that, retireIdentity keeps in m.removed the latest creation time of all removed
// streams whose identity was derived in this way. If the creation time of a new stream is not later
// than m.removed, assignIdentity also hashes the new stream's incarnation. That makes its identity
// unique.
func (m *Machine) retireIdentity(s *state) {
	if m.featureVersion >= feature.Identity && s.storedIdentity() == "" && !s.name.isInternal() {
		m.removed = max(m.removed, s.created)
	}
}

// checkIdentity returns an error that wraps ErrIdentity if the command is for a stream with another
// identity.
func (s *state) checkIdentity(c *Command) error {
	if c.Identity == "" || c.Identity == s.identity() {
		return nil
	}
	return fmt.Errorf("%w: %s, not %s", ErrIdentity, s.identity(), c.Identity)
}

// hasIdentity reports whether the command, or an append in it, has an identity.
func (c *Command) hasIdentity() bool {
	for i := range c.Appends {
		if c.Appends[i].Identity != "" {
			return true
		}
	}
	return c.Identity != ""
}
