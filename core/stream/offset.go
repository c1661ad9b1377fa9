package stream

import (
	"errors"
	"fmt"
)

// Offset is a byte position in a stream, together with the incarnation in which the position is valid. Clients see it
// as a token, for example "0000000000000042_0000000000040960": sixteen digits of position, an underscore, and sixteen
// digits that are ten times the incarnation. The last digit is always zero in tokens from the server, and is ignored in
// tokens from clients, because some clients increment a token to skip the data at that offset.
//
// Equal lengths make tokens sort as text the way positions sort as numbers
// (PROTOCOL.md section 8). Migrated streams have other tokens: see LegacyIncarnation.
type Offset struct {
	Position    uint64
	Incarnation uint64
}

const (
	offsetDigits = 16
	tokenLength  = 2*offsetDigits + 1
)

// MaxOffset is the largest position that a token can carry; a stream never
// grows beyond it.
const MaxOffset = 9_999_999_999_999_999

// MaxIncarnation bounds incarnations, so that the second half of a token is exact as a JavaScript number.
const MaxIncarnation = 900_000_000_000_000

// Errors for offset tokens.
var (
	ErrOffset        = errors.New("invalid offset")
	ErrForeignOffset = errors.New("offset is of another stream, such as a deleted one of the same name; " +
		"this one begins at offset -1")
)

// Same reports whether two offsets are equivalent. All offsets at position 0 are, whatever their incarnations.
func (o Offset) Same(other Offset) bool {
	return o == other || o.Position == 0 && other.Position == 0
}

// String returns the offset's token.
func (o Offset) String() string { return string(o.AppendTo(make([]byte, 0, tokenLength))) }

// AppendTo appends the offset's token to dst.
func (o Offset) AppendTo(dst []byte) []byte {
	var token [tokenLength]byte
	first, second := o.Position, o.secondHalf()
	if o.Legacy() {
		first, second = 0, o.Position
	}
	putDigits(token[:offsetDigits], first)
	token[offsetDigits] = '_'
	putDigits(token[offsetDigits+1:], second)
	return append(dst, token[:]...)
}

func putDigits(digits []byte, value uint64) {
	for i := len(digits) - 1; i >= 0; i-- {
		digits[i] = byte('0' + value%10)
		value /= 10
	}
}

// ParseOffset parses a token, or returns an error that wraps ErrOffset. Use Info.Resolve to interpret the result for a
// stream, and Info.Check to validate it. The sentinels "-1" and "now" are not tokens.
func ParseOffset(token string) (Offset, error) {
	if len(token) == tokenLength && token[offsetDigits] == '_' {
		position, ok := digits(token[:offsetDigits])
		incarnation, also := digits(token[offsetDigits+1:])
		if ok && also {
			o := Offset{Position: position, Incarnation: incarnation / 10}
			if position == 0 {
				o.Incarnation |= incarnation % 10 << lastDigitShift
			}
			return o, nil
		}
	}
	return Offset{}, fmt.Errorf("%w: %.40q", ErrOffset, token)
}

func digits(text string) (value uint64, ok bool) {
	for _, c := range []byte(text) {
		if c < '0' || c > '9' {
			return 0, false
		}
		value = value*10 + uint64(c-'0')
	}
	return value, true
}

// Release 0.1 wrote offsets as "0000000000000000_<position>". Streams that were migrated from
// it, and their forks, keep these legacy tokens. A legacy token looks like today's token of
// position 0, so only the stream can tell which one a client means: see Info.Resolve.

// LegacyIncarnation marks the legacy token format in an Offset or an OffsetHistory. It is never the ID of a stream.
const LegacyIncarnation = 1 << 62

// MigratedFloor is where the incarnations of new streams begin in a group with migrated streams. The second
// half of their tokens is then greater than any real position, so it is never that of a legacy token.
const MigratedFloor = 1 << 48

// lastDigitShift is the bit position in Offset.Incarnation at which ParseOffset keeps the last digit of a token that
// may be a legacy one. Nodes of earlier releases forward these bits, and ignore them at position 0.
const lastDigitShift = 56

// LegacyHistory returns the OffsetHistory of a stream whose offsets are all legacy tokens.
func LegacyHistory() *OffsetHistory {
	return &OffsetHistory{To: MaxOffset, Incarnation: LegacyIncarnation}
}

// Legacy reports whether the offset has a legacy token.
func (o Offset) Legacy() bool { return o.Incarnation == LegacyIncarnation }

// AsLegacy interprets a parsed token as a legacy token. ok is false if it cannot be one.
func (o Offset) AsLegacy() (legacy Offset, ok bool) {
	if o.Legacy() || o.Position != 0 {
		return o, o.Legacy()
	}
	return Offset{Position: o.secondHalf(), Incarnation: LegacyIncarnation}, true
}

// secondHalf is the number after the underscore, for an offset that is not Legacy.
func (o Offset) secondHalf() uint64 {
	return o.Incarnation&(1<<lastDigitShift-1)*10 + o.Incarnation>>lastDigitShift
}

// Migrated reports whether a parsed token is a legacy one, given that it comes from a migrated cluster.
func (o Offset) Migrated() bool {
	legacy, ok := o.AsLegacy()
	return ok && legacy.Position < 10*MigratedFloor
}

// Resolve interprets a parsed token for this stream, as a legacy token or a current one. Call it before using the
// position of an offset from a client. If the stream has replaced a migrated stream of the same name, a legacy token
// resolves to an offset that Check refuses, and not to position 0.
func (i *Info) Resolve(o Offset) Offset {
	legacy, ok := o.AsLegacy()
	if !ok {
		return o
	}
	start := i.At(0)
	if start.Legacy() || i.ID >= MigratedFloor && o.Migrated() && legacy.Position/10 != start.Incarnation {
		return legacy
	}
	return o
}

// Legacy reports whether the next bytes of the stream get legacy tokens. After a restore they do not.
func (i *Info) Legacy() bool { return i.At(MaxOffset).Legacy() }

// present returns the incarnation that distinguishes the stream's future bytes from those of other streams with the
// same name. id is the stream's ID, which is used instead of LegacyIncarnation.
func (p *OffsetHistory) present(id uint64) uint64 {
	if incarnation := p.incarnation(id, MaxOffset); incarnation != LegacyIncarnation {
		return incarnation
	}
	return id
}
