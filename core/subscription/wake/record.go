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

// ErrRecord says that a record cannot be read: it is damaged, or a newer
// version of the server wrote it.
var ErrRecord = errors.New("unreadable subscription record")

// The versions of the record formats, documented in docs/internals/formats/subscription.md.
const (
	recordVersion = 1
	markedVersion = 2 // of a subscription with marks, which a reader must not overlook
	bucketVersion = 3 // of a subscription outside the built-in bucket, with or without marks
	linkVersion   = 2
	skipVersion   = 3 // of a link with skipped bytes, whose number follows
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

// The layout of a link record. It is binary because a wake reads one for every
// stream that the subscription follows.
const (
	linkVersionAt = 0
	linkFlagsAt   = 1
	linkStreamAt  = 2
	linkAckedAt   = 10
	linkAckedOfAt = 18
	linkSize      = 26
	skipSize      = linkSize + 8

	flagExplicit = 1 << 0
)

// Encode returns the link as a record. Its path is in the record's key.
func (l Link) Encode() []byte {
	record := make([]byte, linkSize)
	record[linkVersionAt] = linkVersion
	if l.Explicit {
		record[linkFlagsAt] = flagExplicit
	}
	binary.BigEndian.PutUint64(record[linkStreamAt:], l.Stream)
	binary.BigEndian.PutUint64(record[linkAckedAt:], l.Acked.Position)
	binary.BigEndian.PutUint64(record[linkAckedOfAt:], l.Acked.Incarnation)
	if l.Skipped > 0 {
		record[linkVersionAt] = skipVersion
		record = binary.BigEndian.AppendUint64(record, l.Skipped)
	}
	return record
}

// DecodeLink reads what Link.Encode wrote. Errors wrap ErrRecord.
func DecodeLink(path string, record []byte) (Link, error) {
	if err := checkNewer(record, skipVersion); err != nil {
		return Link{}, fmt.Errorf("link of %q: %w", path, err)
	}
	want, skipped := byte(linkVersion), uint64(0)
	if len(record) == skipSize {
		want, skipped = skipVersion, binary.BigEndian.Uint64(record[linkSize:])
	} else if len(record) != linkSize {
		return Link{}, fmt.Errorf("%w: link of %q has %d bytes", ErrRecord, path, len(record))
	}
	if version := record[linkVersionAt]; version != want {
		return Link{}, fmt.Errorf("%w: link of %q has version %d", ErrRecord, path, version)
	}
	if flags := record[linkFlagsAt]; flags&^flagExplicit != 0 {
		return Link{}, fmt.Errorf("%w: link of %q has flags %#x", ErrRecord, path, flags)
	}
	return Link{
		Path:     path,
		Skipped:  skipped,
		Explicit: record[linkFlagsAt]&flagExplicit != 0,
		Stream:   binary.BigEndian.Uint64(record[linkStreamAt:]),
		Acked: stream.Offset{
			Position:    binary.BigEndian.Uint64(record[linkAckedAt:]),
			Incarnation: binary.BigEndian.Uint64(record[linkAckedOfAt:]),
		},
	}, nil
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

// checkNewer refuses a binary record whose first byte is a later version. The error wraps ErrRecord.
func checkNewer(record []byte, newest byte) error {
	if len(record) == 0 || record[0] <= newest {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrRecord, formats.Check("it", record[0], newest))
}
