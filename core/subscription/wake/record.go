package wake

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"ursula/core/base/formats"
	"ursula/core/stream"
)

// ErrRecord says that a record cannot be read: it is damaged, or a newer version of the server
// wrote it.
var ErrRecord = errors.New("unreadable subscription record")

// The versions of the record formats, documented in docs/internals/formats/subscription.md.
const (
	recordVersion = 1
	markedVersion = 2 // a subscription with marks, which a reader must not overlook
	bucketVersion = 3 // a subscription outside the built-in bucket, with or without marks
	linkVersion   = 2
	skipVersion   = 3 // a link with skipped bytes, whose number follows
	workVersion   = 4 // a link with an acknowledged close, a time or an attempt
	blockVersion  = 1
)

type subscriptionRecord struct {
	Version int `json:"v"`
	Subscription
}

// Encode returns the subscription as a record.
func (s Subscription) Encode() ([]byte, error) {
	return json.Marshal(subscriptionRecord{s.version(), s})
}

func (s Subscription) version() int {
	switch {
	case s.BucketCreated != 0:
		return bucketVersion
	case s.Blocks > 0:
		return markedVersion
	}
	return recordVersion
}

// DecodeSubscription reads what Encode wrote. Errors wrap ErrRecord.
func DecodeSubscription(record []byte) (Subscription, error) {
	var r subscriptionRecord
	err := json.Unmarshal(record, &r)
	if err = cmp.Or(formats.Check("it", r.Version, bucketVersion), err); err != nil {
		return Subscription{}, fmt.Errorf("%w: %w", ErrRecord, err)
	}
	if r.Version != r.version() {
		return Subscription{}, fmt.Errorf("%w: version %d", ErrRecord, r.Version)
	}
	return r.Subscription, nil
}

// The layout of a link record. It is binary because a wake reads one for every stream that the
// subscription follows.
const (
	linkVersionAt = 0
	linkFlagsAt   = 1
	linkStreamAt  = 2
	linkAckedAt   = 10
	linkAckedOfAt = 18
	linkSize      = 26
	skipSize      = linkSize + 8
	linkSinceAt   = skipSize
	linkCountAt   = 42
	linkCrashesAt = 46
	linkRetryAt   = 50
	workSize      = 58 // the attempt's error follows

	flagExplicit   = 1 << 0
	flagCloseAcked = 1 << 1
	flagRunning    = 1 << 2
)

// format returns the lowest version that can hold the link, and the size of that record.
func (l Link) format() (version byte, size int) {
	switch {
	case l.CloseAcked || l.Since != 0 || l.Attempt != Attempt{}:
		return workVersion, workSize + len(l.Attempt.Error)
	case l.Skipped > 0:
		return skipVersion, skipSize
	}
	return linkVersion, linkSize
}

func (l Link) flags() (flags byte) {
	if l.Explicit {
		flags |= flagExplicit
	}
	if l.CloseAcked {
		flags |= flagCloseAcked
	}
	if l.Attempt.Running {
		flags |= flagRunning
	}
	return flags
}

// Encode returns the link as a record. Its path is in the record's key. Each version is a prefix of
// the next.
func (l Link) Encode() []byte {
	version, size := l.format()
	record := make([]byte, max(size, workSize))
	record[linkVersionAt], record[linkFlagsAt] = version, l.flags()
	binary.BigEndian.PutUint64(record[linkStreamAt:], l.Stream)
	binary.BigEndian.PutUint64(record[linkAckedAt:], l.Acked.Position)
	binary.BigEndian.PutUint64(record[linkAckedOfAt:], l.Acked.Incarnation)
	binary.BigEndian.PutUint64(record[linkSize:], l.Skipped)
	binary.BigEndian.PutUint64(record[linkSinceAt:], uint64(l.Since))
	binary.BigEndian.PutUint32(record[linkCountAt:], l.Attempt.Count)
	binary.BigEndian.PutUint32(record[linkCrashesAt:], l.Attempt.Crashes)
	binary.BigEndian.PutUint64(record[linkRetryAt:], uint64(l.Attempt.RetryAt))
	copy(record[workSize:], l.Attempt.Error)
	return bytes.Clone(record[:size]) // the state machine may keep it
}

// DecodeLink reads what Link.Encode wrote. Errors wrap ErrRecord.
func DecodeLink(path string, record []byte) (Link, error) {
	if err := checkNewer(record, workVersion); err != nil {
		return Link{}, fmt.Errorf("link of %q: %w", path, err)
	}
	var fixed [workSize]byte
	text := record[copy(fixed[:], record):]
	flags := fixed[linkFlagsAt]
	l := Link{
		Path:     path,
		Explicit: flags&flagExplicit != 0,
		Stream:   binary.BigEndian.Uint64(fixed[linkStreamAt:]),
		Acked: stream.Offset{
			Position:    binary.BigEndian.Uint64(fixed[linkAckedAt:]),
			Incarnation: binary.BigEndian.Uint64(fixed[linkAckedOfAt:]),
		},
		Skipped:    binary.BigEndian.Uint64(fixed[linkSize:]),
		CloseAcked: flags&flagCloseAcked != 0,
		Since:      int64(binary.BigEndian.Uint64(fixed[linkSinceAt:])),
		Attempt: Attempt{
			Count:   binary.BigEndian.Uint32(fixed[linkCountAt:]),
			Crashes: binary.BigEndian.Uint32(fixed[linkCrashesAt:]),
			Running: flags&flagRunning != 0,
			RetryAt: int64(binary.BigEndian.Uint64(fixed[linkRetryAt:])),
			Error:   string(text),
		},
	}
	if version, size := l.format(); version != fixed[linkVersionAt] || size != len(record) || flags != l.flags() {
		return Link{}, fmt.Errorf("%w: link of %q has version %d, flags %#x and %d bytes", ErrRecord, path, fixed[linkVersionAt], flags, len(record))
	}
	return l, nil
}

// Encode returns a block that has marks as a record. Its number is in the record's key.
func (b Block) Encode() []byte {
	return bytes.TrimRight(append([]byte{blockVersion}, b[:]...), "\x00")
}

// DecodeBlock reads what Block.Encode wrote. Errors wrap ErrRecord.
func DecodeBlock(record []byte) (b Block, err error) {
	if err := checkNewer(record, blockVersion); err != nil {
		return b, fmt.Errorf("block: %w", err)
	}
	if len(record) < 2 || len(record) > 1+len(b) {
		return b, fmt.Errorf("%w: block has %d bytes", ErrRecord, len(record))
	}
	if record[0] != blockVersion {
		return b, fmt.Errorf("%w: block has version %d", ErrRecord, record[0])
	}
	copy(b[:], record[1:])
	return b, nil
}

// checkNewer refuses a binary record whose first byte is a later version. The error wraps
// ErrRecord.
func checkNewer(record []byte, newest byte) error {
	if len(record) == 0 || record[0] <= newest {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrRecord, formats.Check("it", record[0], newest))
}
