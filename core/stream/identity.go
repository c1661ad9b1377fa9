package stream

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// A stream's identity distinguishes it from earlier and later streams of the same name. Unlike an incarnation, it is
// not reused by a rebuilt cluster, and no restore changes it.
//
// Most streams do not store their identity: it is derived from the name and the creation time. The incarnation is not
// an input, because recovery from a damaged index (see Salvage) may have to guess it. A stream stores an identity if
// its creator supplied one, or if an earlier stream of the same name may have had the same creation time.

// IdentityLevel is the feature version from which commands may have an identity.
const IdentityLevel = 3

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

// deriveIdentity computes a stream's identity. The formula must never change: it is a rule of the state machine, and
// clients store its results.
func deriveIdentity(name Name, created int64, salt uint64) string {
	input := binary.BigEndian.AppendUint64(make([]byte, 0, 256), uint64(created))
	input = binary.BigEndian.AppendUint64(input, salt)
	sum := sha256.Sum256(append(input, name...))
	return hex.EncodeToString(sum[:16])
}

// assignIdentity decides the identity of a new stream. Most streams store none, and derive it from their name and
// creation time. The stream stores an identity in two cases: the creator supplied one, or a removed stream may have had
// the same derived identity.
func (m *Machine) assignIdentity(s *state, c *Command) {
	switch {
	case c.Identity != "":
		s.editExtra().identity = strings.Clone(c.Identity)
	case m.removed != 0 && s.created <= m.removed: // created in the same millisecond as a removed stream, or the clock was set back
		s.editExtra().identity = deriveIdentity(s.name, s.created, s.id)
	}
}

// retireIdentity keeps the identity of a removed stream from being reused. A later stream with the same name and
// creation time would derive the same identity. So m.removed records the latest creation time of the removed streams
// that had a derived identity. assignIdentity gives a different identity to a stream that is not newer than that.
func (m *Machine) retireIdentity(s *state) {
	if m.level >= IdentityLevel && s.storedIdentity() == "" && !s.name.IsSnapshot() && !s.name.isForkCopy() {
		m.removed = max(m.removed, s.created)
	}
}

// checkIdentity returns an error that wraps ErrIdentity if the command is for a stream with another identity.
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
