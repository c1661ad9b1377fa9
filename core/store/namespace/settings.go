package namespace

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"

	"ursula/core/stream"
)

// ErrSettings means that settings are invalid.
var ErrSettings = errors.New("invalid settings")

// Settings configure the streams of a bucket. The zero value disables all settings.
type Settings struct {
	TTL        Number `json:"ttl_seconds,omitzero"` // default for streams created without an expiry
	KeepBytes  Number `json:"keep_bytes,omitzero"`  // per stream; earlier bytes are trimmed
	KeepDays   Number `json:"keep_days,omitzero"`   // per stream; older bytes are trimmed
	MaxStreams Number `json:"max_streams,omitzero"` // limit on the streams in the bucket
	MaxBytes   Number `json:"max_bytes,omitzero"`   // stored in the bucket
	PublicRead Switch `json:"public_read,omitzero"` // reading its streams takes no credential

	// MessageOffsets means that reads add headers.offset to State messages.
	MessageOffsets Switch `json:"message_offsets,omitzero"`
	// CompactState means that State streams are folded by type and key.
	CompactState Switch `json:"compact_state,omitzero"`
	// Yjs means that binary streams are documents of the Yjs protocol.
	Yjs Switch `json:"yjs,omitzero"`
}

// Merge applies a JSON merge patch (RFC 7396). The error wraps ErrSettings if the patch has unknown
// members or invalid values.
func (s Settings) Merge(patch []byte) (Settings, error) {
	if !bytes.HasPrefix(bytes.TrimLeft(patch, " \t\r\n"), []byte("{")) {
		return s, fmt.Errorf("%w: they are a JSON object", ErrSettings)
	}
	d := json.NewDecoder(bytes.NewReader(patch))
	d.DisallowUnknownFields()
	err := d.Decode(&s) // Number and Switch handle null
	if err == nil {
		if _, err = d.Token(); err == io.EOF {
			return s, nil
		}
		err = errors.New("more than one JSON value")
	}
	return s, fmt.Errorf("%w: %v", ErrSettings, err)
}

// Number is a positive integer, or 0 for none, which is null in JSON.
type Number int64

// maxNumber is the greatest integer that all JSON clients represent exactly.
const maxNumber = 1<<53 - 1

// UnmarshalJSON implements json.Unmarshaler.
func (n *Number) UnmarshalJSON(text []byte) error {
	if string(text) == "null" {
		*n = 0
		return nil
	}
	value, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil || value < 1 || value > maxNumber {
		return fmt.Errorf("%.40s is neither an integer from 1 to 2^53-1 nor null, which is none", text)
	}
	*n = Number(value)
	return nil
}

// Switch is a boolean that null turns off.
type Switch bool

// UnmarshalJSON implements json.Unmarshaler.
func (s *Switch) UnmarshalJSON(text []byte) error {
	*s = false
	return json.Unmarshal(text, (*bool)(s))
}

// HasRetention reports whether the bucket has retention by size or age.
func (s Settings) HasRetention() bool { return s.KeepBytes > 0 || s.KeepDays > 0 }

// Deletes reports whether the settings make nodes delete data by themselves.
func (s Settings) Deletes() bool { return s.HasRetention() || s.TTL > 0 || bool(s.CompactState) }

// Retention may keep 1/slackDivisor more than configured, so that not every append needs a trim or
// a timestamp.
const slackDivisor = 8

const (
	day     = 24 * 3600 * 1000 // milliseconds
	maxDays = 1_000_000
)

// age returns for how many milliseconds bytes are kept, 0 for ever.
func (s Settings) age() int64 { return min(int64(s.KeepDays), maxDays) * day }

// TrimPosition returns the position up to which retention trims a stream, and whether a trim is
// due. It never passes the stream's snapshot, because new readers need all messages after that.
func (s Settings) TrimPosition(i *stream.Info, now int64) (before uint64, due bool) {
	if keep := uint64(s.KeepBytes); keep > 0 && i.Tail-i.First > keep+keep/slackDivisor {
		before = i.Tail - keep
	}
	if s.KeepDays > 0 {
		before = max(before, olderThan(i, now-s.age()))
	}
	if i.Snapshot != nil {
		before = min(before, i.Snapshot.At)
	} else if bool(s.Yjs) && IsDocument(i.ContentType) { // each update may be needed
		return 0, false
	}
	return before, before > i.First
}

// olderThan returns the position before which all bytes of a stream are known to be from before a
// time.
func olderThan(i *stream.Info, time int64) (before uint64) {
	if i.Touched <= time {
		return i.Tail
	}
	for _, d := range i.Dates {
		if d.Time <= time {
			before = d.Tail
		}
	}
	return before
}

// NeedsDate reports whether a stream needs an OpDate, which records its current tail for retention
// by age.
func (s Settings) NeedsDate(i *stream.Info, now int64) bool {
	if s.KeepDays == 0 {
		return false
	}
	last := stream.Dated{Tail: i.First}
	if len(i.Dates) > 0 {
		last = i.Dates[len(i.Dates)-1]
	}
	return i.Tail > last.Tail && now-last.Time >= s.age()/slackDivisor
}
