package manifest

import (
	"encoding/json"
	"errors"
	"hash/crc32"
	"regexp"
	"strconv"

	"ursula/core/base/bitflip"
)

// maxFrame is the maximum length of the JSON envelope that precedes a document's content.
const maxFrame = len(`{"version":1,"checksum":4294967295,"content":`)

// CorrectFlip tries to repair a damaged document in place by flipping one bit, and reports whether
// it succeeded. It succeeds if the result is valid JSON and matches its checksum. Otherwise the
// document stays unchanged. CorrectFlip does not try to repair a document with an unknown version,
// because a later release may have written it.
func CorrectFlip(data []byte) (corrected bool) {
	check := func() error { return open("", data, new(json.RawMessage)) }
	if len(data) <= maxFrame || !errors.Is(check(), ErrDamaged) {
		return false
	}
	valid := func() bool { return check() == nil }
	if flip, found := contentFlip(data); found {
		flip.Flip(data)
		if valid() {
			return true
		}
		flip.Flip(data)
	}
	for _, frame := range [][]byte{data[:maxFrame], data[len(data)-1:]} {
		if flip, found := bitflip.Try(frame, valid); found {
			flip.Flip(frame)
			return true
		}
	}
	return false
}

// contentFlip uses a document's checksum to locate a flipped bit in its "content" field. It does
// not parse that field, which may no longer be valid JSON.
func contentFlip(data []byte) (_ bitflip.Bit, found bool) {
	frame := regexp.MustCompile(`^\{"version":\d,"checksum":(\d+),"content":`).FindSubmatch(data[:maxFrame])
	if frame == nil {
		return 0, false
	}
	stored, err := strconv.ParseUint(string(frame[1]), 10, 32)
	content := data[len(frame[0]) : len(data)-1]
	flip, found := bitflip.Locate(uint32(stored), crc32.Checksum(content, castagnoli), len(content))
	return flip.From(int64(len(frame[0]))), found && err == nil
}
