package stream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
)

// resultVersion is the version of the encoding of a Result. The leader uses this encoding to answer
// a node that has forwarded a command. The layout is described in
// docs/internals/formats/forward.md.
const resultVersion = 3

const (
	isCreated = 1 << iota
	isDuplicate
	isClosed
	hasInfo
	hasPending
	hasProducerError
	hasMovedError
	hasMore // the result ends with a second byte of flags and optional fields; see appendMore
)

const (
	hasParts   = 1
	hasRecords = 2
)

// refusals returns the errors that are sent to other nodes as a numeric code. An error's code is
// its index in this list, so add new errors only at the end.
func refusals() []error {
	return []error{
		nil, ErrNotFound, ErrGone, ErrClosed, ErrExists, ErrContentType, ErrSequence, ErrTooManyProducers,
		ErrBeyondTail, ErrFull, ErrPending, ErrForkConflict, ErrMetadataConflict, errIncomplete,
		ErrStaleEpoch, ErrSequenceGap, ErrEpochStart, ErrOffset, ErrForeignOffset, ErrTooManyStreams,
		ErrForkDepth, ErrIncarnations, ErrName, ErrJSON, ErrDeepJSON, ErrEmptyArray,
		ErrMoved, ErrSplitting, ErrIndivisible,
		ErrNoBucket,
		ErrRecordMatch, ErrUncounted,
		ErrTrimmed, ErrRetention, ErrNoSnapshot, ErrSnapshotMatch, ErrSnapshotAhead, ErrSnapshotOld,
		ErrBucketNotEmpty, ErrStaleBucket, ErrBucketFull,
		ErrPrecondition,
		ErrIdentity,
		ErrStaleFold,
	}
}

// codeOther is the code of any error that is not listed in refusals. The receiver gets only the
// text of such an error.
const codeOther = 255

// AppendResult appends the encoding of r to dst.
func AppendResult(dst []byte, r *Result) []byte {
	var refused *ProducerError
	var moved *MovedError
	refusal := r.Err
	switch {
	case errors.As(r.Err, &refused):
		refusal = refused.Err
	case errors.As(r.Err, &moved):
		refusal = ErrMoved
	}
	flags := bit(r.Created, isCreated) | bit(r.Duplicate, isDuplicate) | bit(r.Closed, isClosed) |
		bit(r.Info != nil, hasInfo) | bit(r.Pending != nil, hasPending) | bit(refused != nil, hasProducerError) |
		bit(moved != nil, hasMovedError) | bit(r.Records.Counted || r.Parts != nil, hasMore)
	dst = append(dst, resultVersion, flags)
	dst = appendRefusal(dst, refusal)
	if refused != nil {
		for _, v := range [...]uint64{refused.Epoch, refused.Expected, refused.Received} {
			dst = binary.AppendUvarint(dst, v)
		}
	}
	if moved != nil {
		dst = binary.AppendUvarint(dst, uint64(moved.Group))
	}
	dst = appendOffset(dst, r.Next)
	dst = appendProducer(dst, r.Producer)
	if r.Info != nil {
		dst = appendInfo(dst, r.Info)
	}
	if r.Pending != nil {
		dst = appendFork(dst, r.Pending)
	}
	if flags&hasMore != 0 {
		dst = appendMore(dst, r)
	}
	return dst
}

// appendMore encodes the optional fields Parts and Records of a Result. They are preceded by a
// second byte of flags, which says which of them are present.
func appendMore(dst []byte, r *Result) []byte {
	dst = append(dst, bit(r.Parts != nil, hasParts)|bit(r.Records.Counted, hasRecords))
	if r.Parts != nil {
		dst = appendParts(dst, r.Parts)
	}
	if r.Records.Counted {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, r.Records.From), r.Records.To)
	}
	return dst
}

func (d *Decoder) more(r *Result) {
	flags := d.byte()
	if flags&^(hasParts|hasRecords) != 0 {
		d.Fail()
	}
	if flags&hasParts != 0 {
		r.Parts = d.parts()
	}
	if flags&hasRecords != 0 {
		r.Records = Records{From: d.Uvarint(), To: d.Uvarint(), Counted: true}
	}
}

func bit(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

// appendRefusal encodes an error's code, and its text if that differs from the text of the code's
// sentinel error.
func appendRefusal(dst []byte, err error) []byte {
	if err == nil {
		return append(dst, 0)
	}
	for code, known := range refusals() {
		if code > 0 && errors.Is(err, known) {
			dst = append(dst, byte(code))
			if err.Error() == known.Error() {
				return append(dst, 0)
			}
			return appendBytes(dst, err.Error())
		}
	}
	return appendBytes(append(dst, codeOther), err.Error())
}

// refusal wraps a sentinel error, and replaces its text with a more detailed message.
type refusal struct {
	error
	text string
}

func (r *refusal) Error() string { return r.text }

func (r *refusal) Unwrap() error { return r.error }

// DecodeResult decodes buf, which must hold exactly one result. The result aliases buf, which must
// not be modified afterwards.
func DecodeResult(buf []byte) (r Result, err error) {
	if len(buf) < 3 || buf[0] != resultVersion {
		return r, fmt.Errorf("result: %w", ErrCodec)
	}
	flags, d := buf[1], Decoder{buf: buf[2:]}
	r.Created, r.Duplicate, r.Closed = flags&isCreated != 0, flags&isDuplicate != 0, flags&isClosed != 0
	r.Err = d.refusal()
	if flags&hasProducerError != 0 {
		r.Err = &ProducerError{Epoch: d.Uvarint(), Expected: d.Uvarint(), Received: d.Uvarint(), Err: r.Err}
	}
	if flags&hasMovedError != 0 {
		r.Err = &MovedError{d.uint32()}
	}
	r.Next = d.offset()
	r.Producer = d.producer()
	if flags&hasInfo != 0 {
		r.Info = d.info()
	}
	if flags&hasPending != 0 {
		r.Pending = d.fork()
	}
	if flags&hasMore != 0 {
		d.more(&r)
	}
	if d.err != nil || len(d.buf) > 0 {
		return Result{}, fmt.Errorf("result: %w", ErrCodec)
	}
	return r, nil
}

func (d *Decoder) refusal() error {
	code := d.byte()
	if code == 0 {
		return nil
	}
	text, known := d.string(), refusals()
	switch {
	case code == codeOther:
		return errors.New(text)
	case int(code) >= len(known):
		d.Fail()
		return nil
	case text == "":
		return known[code]
	case text == ErrIncompleteFork.Error():
		return ErrIncompleteFork
	case text == ErrTooManyTemporaryProducers.Error():
		return ErrTooManyTemporaryProducers
	case known[code] == ErrTooManyProducers && strings.Contains(text, ErrTooManyTemporaryProducers.Error()):
		return &refusal{ErrTooManyTemporaryProducers, text}
	}
	return &refusal{known[code], text}
}

func (d *Decoder) byte() byte {
	if len(d.buf) == 0 {
		d.Fail()
		return 0
	}
	b := d.buf[0]
	d.buf = d.buf[1:]
	return b
}

func appendInfo(dst []byte, i *Info) []byte {
	dst = appendBytes(dst, i.Name)
	dst = binary.AppendUvarint(dst, i.ID)
	dst = appendBytes(dst, i.ContentType)
	dst = appendBool(appendBool(dst, i.JSON), i.Closed)
	dst = binary.AppendUvarint(dst, i.Base)
	dst = binary.AppendUvarint(dst, i.Tail)
	dst = binary.AppendVarint(dst, i.Created)
	dst = appendExpiry(dst, i.Expiry)
	dst = appendOffsetHistory(dst, i.History)
	dst = append(dst, bit(i.Fork != nil, infoFork)|bit(i.First > 0, infoFirst)|bit(i.Snapshot != nil, infoSnapshot)|
		bit(i.Counted, infoRecords)|bit(i.Digest != nil, infoDigest)|bit(i.Attributes != "", infoAttributes)|
		bit(i.StoredIdentity != "", infoIdentity)|bit(i.Touched != 0, infoTouched))
	if i.Fork != nil {
		dst = appendFork(dst, i.Fork)
	}
	dst = i.appendRetained(dst)
	if i.Counted {
		dst = binary.AppendUvarint(dst, i.Records)
	}
	if i.Digest != nil {
		dst = i.Digest.append(dst)
	}
	if i.Attributes != "" {
		dst = appendBytes(dst, i.Attributes)
	}
	if i.StoredIdentity != "" {
		dst = appendBytes(dst, i.StoredIdentity)
	}
	if i.Touched != 0 {
		dst = binary.AppendVarint(dst, i.Touched)
	}
	return dst
}

// Flags for the optional fields of an Info, in the order in which the fields are encoded.
const (
	infoFork = 1 << iota
	infoFirst
	infoSnapshot
	infoRecords
	infoDigest
	infoAttributes
	infoIdentity
	infoTouched // sent only if the receiver asked for it
)

func (d *Decoder) info() *Info {
	i := &Info{
		Name:        Name(d.string()),
		ID:          d.Uvarint(),
		ContentType: d.string(),
		JSON:        d.bool(),
		Closed:      d.bool(),
		Base:        d.Uvarint(),
		Tail:        d.Uvarint(),
		Created:     d.Varint(),
		Expiry:      d.expiry(),
		History:     d.offsetHistory(),
	}
	flags := d.byte()
	if flags&infoFork != 0 {
		i.Fork = d.fork()
	}
	i.decodeRetained(d, flags)
	i.Counted = flags&infoRecords != 0
	if i.Counted {
		i.Records = d.Uvarint()
	}
	if flags&infoDigest != 0 {
		i.Digest = d.digest()
	}
	if flags&infoAttributes != 0 {
		i.Attributes = d.string()
	}
	if flags&infoIdentity != 0 {
		i.StoredIdentity = d.string()
	}
	if flags&infoTouched != 0 {
		i.Touched = d.Varint()
	}
	return i
}
