package stream

import (
	"errors"
	"fmt"
)

// Offset is a byte position in a stream, together with the incarnation in which the position is
// valid. Clients see it as a token, for example "0000000000000042_0000000000040960": sixteen digits
// of position, an underscore, and sixteen digits that are ten times the incarnation.
//
// The factor of ten leaves the last digit spare. The server writes it as zero, and ignores it in
// tokens from clients. This is for clients such as the Yjs server, which add 1 to the second number
// to ask for the data after an offset. Without the spare digit, the resulting token would name
// another incarnation.
//
// All tokens have the same length, so sorting them as text sorts them by position (PROTOCOL.md
// section 8). Streams that were migrated from release 0.1 use another format: see
// LegacyIncarnation.
type Offset struct {
	Position    uint64
	Incarnation uint64
}

const (
	offsetDigits = 16
	tokenLength  = 2*offsetDigits + 1
)

// MaxOffset is the largest position that an offset token can carry; a stream never grows beyond it.
const MaxOffset = 9_999_999_999_999_999

// MaxIncarnation is the upper limit for incarnations. The second number in an offset token is ten
// times the incarnation. Some clients, such as the Yjs server, store that number as a JavaScript
// number. The limit keeps it below 2^53, so that it is not rounded.
const MaxIncarnation = 900_000_000_000_000

// Errors for offset tokens.
var (
	ErrOffset        = errors.New("invalid offset")
	ErrForeignOffset = errors.New("offset is of another stream, such as a deleted one of the same name, or is inside a fold; " +
		"this one begins at offset -1")
)

// Same reports whether two offsets are equivalent. They are if they are equal, or if both are at
// position 0. No bytes come before position 0, so the incarnation does not matter there.
func (o Offset) Same(other Offset) bool {
	return o == other || o.Position == 0 && other.Position == 0
}

// String returns the offset in the text form that clients see.
func (o Offset) String() string { return string(o.AppendTo(make([]byte, 0, tokenLength))) }

// AppendTo appends the offset's text form to dst.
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

// ParseOffset parses an offset token, or returns an error that wraps ErrOffset. Use Info.Resolve to
// interpret the result for a stream, and Info.Check to validate it. It does not accept the special
// values "-1" and "now".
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

// An offset token is the text form of an offset. Release 0.1 wrote tokens as
// "0000000000000000_<position>". Streams that were migrated from that release, and their forks,
// keep this legacy format.
//
// The current format puts the position first, so a legacy token also reads as a current token for
// position 0. Which reading is right depends on the stream: see Info.Resolve.

// LegacyIncarnation, as the incarnation in an Offset or an OffsetHistory, selects the offset format
// of release 0.1. It is never the ID of a stream.
const LegacyIncarnation = 1 << 62

// MigratedFloor is the lowest incarnation that a new stream can get in a group that has streams
// migrated from release 0.1.
//
// This minimum lets the server tell the two offset formats apart by the number after a token's
// underscore. In a legacy token, that number is a position. In a current token, it is ten times the
// incarnation, and so at least 10*MigratedFloor in such a group. In practice, no stream is long
// enough to have so high a position.
const MigratedFloor = 1 << 48

// lastDigitShift is the bit position in Offset.Incarnation at which ParseOffset saves the last
// digit of an offset token.
//
// Normally that digit is ignored. But a token whose first half is zero may be a legacy offset. Its
// second half is then a position, and every digit of it matters. So ParseOffset saves the digit for
// such tokens only.
const lastDigitShift = 56

// LegacyHistory returns the OffsetHistory of a stream whose offsets all have the format of release
// 0.1.
func LegacyHistory() *OffsetHistory {
	return &OffsetHistory{To: MaxOffset, Incarnation: LegacyIncarnation}
}

// Legacy reports whether the offset is written in the format of release 0.1.
func (o Offset) Legacy() bool { return o.Incarnation == LegacyIncarnation }

// AsLegacy takes an offset that ParseOffset has returned, and returns what the same token means in
// the format of release 0.1. ok is false if the token cannot have that format, because the number
// before its underscore is not zero.
func (o Offset) AsLegacy() (legacy Offset, ok bool) {
	if o.Legacy() || o.Position != 0 {
		return o, o.Legacy()
	}
	return Offset{Position: o.secondHalf(), Incarnation: LegacyIncarnation}, true
}

// secondHalf returns the number after the underscore in the offset's token, for an offset in the
// current format.
func (o Offset) secondHalf() uint64 {
	return o.Incarnation&(1<<lastDigitShift-1)*10 + o.Incarnation>>lastDigitShift
}

// Migrated reports whether o, a result of ParseOffset, looks like a legacy offset. It decides
// without knowing the stream, by the size of the number after the token's underscore (see
// MigratedFloor).
//
// The answer is reliable only in a cluster that was migrated from release 0.1. In other clusters, a
// token for position 0 in the current format can look like a legacy offset.
func (o Offset) Migrated() bool {
	legacy, ok := o.AsLegacy()
	return ok && legacy.Position < 10*MigratedFloor
}

// Resolve decides which format a client's offset has, and returns the offset as read in that
// format. Call it before using the position of a result of ParseOffset.
//
// A token whose first half is zero is ambiguous. In the current format it means position 0. In the
// legacy format of release 0.1, its second half is the position. Resolve chooses the legacy format
// in two cases:
//   - This stream uses legacy offsets.
//   - This stream uses the current format, but the token seems to come from an earlier, migrated
//     stream of the same name. Such a token must be refused, and Check does that if it is read in
//     the legacy format. If it were read in the current format, the client would silently read the
//     wrong stream from position 0.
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

// Legacy reports whether newly appended bytes get offsets in the format of release 0.1. That holds
// for a stream that was migrated from that release, and for its forks, until a restore. Bytes that
// are appended after a restore get offsets in the current format.
func (i *Info) Legacy() bool { return i.At(MaxOffset).Legacy() }

// currentIncarnation returns the incarnation that the offsets of newly appended bytes carry. id is
// the stream's ID.
//
// If the stream uses legacy offsets, it returns id instead of LegacyIncarnation. Callers use the
// result to tell streams of the same name apart, and LegacyIncarnation is the same for all migrated
// streams.
func (p *OffsetHistory) currentIncarnation(id uint64) uint64 {
	if incarnation := p.incarnation(id, MaxOffset); incarnation != LegacyIncarnation {
		return incarnation
	}
	return id
}
