package stream

import (
	"encoding/binary"
	"fmt"

	"ursula/core/base/feature"
	"ursula/core/base/formats"
)

// A command is encoded as its op and, for each field that is not zero, the
// field's tag and value. Tags are never reused; a reader refuses a tag that it
// does not know, because skipping a part of a command would let replicas differ.
const (
	tagEnd         = 0
	tagNow         = 1
	tagName        = 2
	tagContentType = 3
	tagData        = 4
	tagClose       = 5
	tagSeq         = 6
	tagProducer    = 7
	tagLimits      = 8
	tagExpiry      = 9
	tagFork        = 10
	tagRef         = 11
	tagID          = 12
	tagAt          = 13
	tagOutbox      = 14
	tagFlush       = 15
	tagObjects     = 16
	tagMetadata    = 17
	tagHistory     = 18
	tagConfirm     = 19
	tagGrace       = 20
	tagGroup       = 21
	tagAll         = 22
	tagVoters      = 23
	tagEnds        = 24
	tagMatch       = 25
	tagBefore      = 26
	tagAttributes  = 32
	tagAppends     = 33

	tagFirst    = 28
	tagSnapshot = 29
	tagReplaces = 30
	tagBucket   = 36
	tagFence    = 37

	tagCondition = 40

	// tagFeatureVersion encodes the feature version in an OpUpgrade, if that version is 2 or
	// higher. Lower versions are encoded under tagAt.
	//
	// The separate tag makes replicas of release 0.2, which cannot run version 2, refuse the
	// command: they do not know the tag. If the version were encoded under tagAt, they would accept
	// the upgrade. They would then apply the rest of the log by their old rules, and diverge from
	// the other replicas.
	tagFeatureVersion = 50

	tagSeqSpan = 55

	tagIdentity = 60

	tagFold = 70

	tagDivisions = 80 // follows tagFlush

	tagMore = 90 // follows tagFlush
)

// AppendCommand appends the encoding of c to dst.
func AppendCommand(dst []byte, c *Command) []byte {
	dst = append(dst, byte(c.Op))
	dst = appendTagged(dst, tagName, string(c.Name))
	if c.Now != 0 {
		dst = binary.AppendVarint(append(dst, tagNow), c.Now)
	}
	dst = appendTagged(dst, tagContentType, c.ContentType)
	dst = appendTagged(dst, tagData, c.Data)
	if c.Close {
		dst = append(dst, tagClose)
	}
	dst = appendTagged(dst, tagSeq, c.Seq)
	if c.Producer.ID != "" {
		dst = appendProducer(append(dst, tagProducer), c.Producer)
	}
	if c.Limits.Producers > 0 {
		dst = binary.AppendUvarint(append(dst, tagLimits), uint64(c.Limits.Producers))
	}
	if c.Op == OpCreate || c.Op == OpImport {
		dst = appendExpiry(append(dst, tagExpiry), c.Expiry)
	}
	return append(appendOptional(dst, c), tagEnd)
}

// appendOptional encodes the less common fields of c. It writes nothing for a plain OpAppend.
func appendOptional(dst []byte, c *Command) []byte {
	if c.Fork != nil {
		dst = appendFork(append(dst, tagFork), c.Fork)
	}
	if c.History != nil {
		dst = appendOffsetHistory(append(dst, tagHistory), c.History)
	}
	if c.Confirm {
		dst = append(dst, tagConfirm)
	}
	dst = appendTagged(dst, tagRef, c.Ref)
	dst = appendTaggedUint(dst, tagID, c.ID)
	if c.Op == OpUpgrade && c.FeatureVersion >= feature.Index {
		dst = appendTaggedUint(dst, tagFeatureVersion, c.FeatureVersion)
	} else {
		dst = appendTaggedUint(dst, tagAt, *c.atField())
	}
	if c.Grace != 0 {
		dst = binary.AppendVarint(append(dst, tagGrace), c.Grace)
	}
	dst = appendTaggedUint(dst, tagOutbox, c.Outbox)
	if c.Flush != nil {
		dst = appendFlush(append(dst, tagFlush), c.Flush)
		if len(c.Flush.Divisions) > 0 {
			dst = appendDivisions(append(dst, tagDivisions), c.Flush.Divisions)
		}
		if c.Flush.More {
			dst = append(dst, tagMore)
		}
	}
	if len(c.Objects) > 0 {
		dst = appendUints(append(dst, tagObjects), c.Objects)
	}
	if c.Metadata != nil {
		dst = appendMetadata(append(dst, tagMetadata), c.Metadata)
	}
	dst = appendTaggedUint(dst, tagGroup, uint64(c.Group))
	if all := c.allField(); all != nil && *all {
		dst = append(dst, tagAll)
	}
	if len(c.Voters) > 0 {
		dst = appendStrings(append(dst, tagVoters), c.Voters)
	}
	if len(c.Ends) > 0 {
		dst = appendUints(append(dst, tagEnds), c.Ends)
	}
	dst = appendNumber(dst, tagMatch, c.Match)
	dst = appendNumber(dst, tagBefore, c.Before)
	dst = appendTagged(dst, tagAttributes, c.Attributes)
	if len(c.Appends) > 0 {
		dst = appendAppends(append(dst, tagAppends), c.Appends)
	}
	if c.First != (Mark{}) {
		dst = appendMark(append(dst, tagFirst), c.First)
	}
	if c.Snapshot != nil {
		dst = appendPublished(append(dst, tagSnapshot), c.Snapshot)
	}
	dst = appendTagged(dst, tagReplaces, c.Replaces)
	dst = appendTagged(dst, tagBucket, c.Bucket)
	dst = appendTaggedUint(dst, tagFence, uint64(c.Fence))
	if c.If != nil {
		dst = appendCondition(append(dst, tagCondition), c.If)
	}
	dst = appendTagged(dst, tagIdentity, c.Identity)
	dst = appendTaggedUint(dst, tagSeqSpan, c.SeqSpan)
	if c.Fold != nil {
		dst = appendFold(append(dst, tagFold), c.Fold)
	}
	return dst
}

// atField returns the field that tagAt encodes for c.Op.
func (c *Command) atField() *uint64 {
	switch c.Op {
	case OpUpgrade:
		return &c.FeatureVersion
	case OpBucket:
		return &c.BucketEpoch
	}
	return &c.Position
}

// allField returns the field that tagAll encodes for c.Op, or nil.
func (c *Command) allField() *bool {
	switch c.Op {
	case OpSplit:
		return &c.AllSlots
	case OpTrim:
		return &c.Automatic
	case OpExpire:
		return &c.SkipGrace
	}
	return nil
}

// DecodeCommand decodes buf, which must hold exactly one command. The command's strings and data
// alias buf, so buf must not be modified afterwards.
func DecodeCommand(buf []byte) (Command, error) {
	if len(buf) == 0 {
		return Command{}, fmt.Errorf("command: %w", ErrCodec)
	}
	c := Command{Op: Op(buf[0])}
	d := Decoder{buf: buf[1:]}
	for {
		tag := d.Uvarint()
		if tag == tagEnd || d.err != nil {
			break
		}
		c.decodeField(tag, &d)
		if c.Op == OpUpgrade { // under either tag, and before a field that only a newer build knows
			d.failWith(checkFeatureVersion(c.FeatureVersion))
		}
	}
	if err := d.end(); err != nil {
		return Command{}, fmt.Errorf("command: %w", err)
	}
	return c, nil
}

func (c *Command) decodeField(tag uint64, d *Decoder) {
	switch tag {
	case tagNow:
		c.Now = d.Varint()
	case tagName:
		c.Name = Name(d.string())
	case tagContentType:
		c.ContentType = d.string()
	case tagData:
		c.Data = d.Bytes()
	case tagClose:
		c.Close = true
	case tagSeq:
		c.Seq = d.string()
	case tagProducer:
		c.Producer = d.producer()
	case tagLimits:
		c.Limits.Producers = int(d.Uvarint() & (1<<31 - 1))
	case tagExpiry:
		c.Expiry = d.expiry()
	default:
		c.decodeOptional(tag, d)
	}
}

func (c *Command) decodeOptional(tag uint64, d *Decoder) {
	switch tag {
	case tagFork:
		c.Fork = d.fork()
	case tagHistory:
		c.History = d.offsetHistory()
	case tagConfirm:
		c.Confirm = true
	case tagRef:
		c.Ref = d.string()
	case tagID:
		c.ID = d.Uvarint()
	case tagAt:
		*c.atField() = d.Uvarint()
	case tagFeatureVersion:
		c.FeatureVersion = d.Uvarint()
		if c.Op != OpUpgrade {
			d.Fail()
		}
	case tagGrace:
		c.Grace = d.Varint()
	case tagOutbox:
		c.Outbox = d.Uvarint()
	case tagFlush:
		c.Flush = d.flush()
	case tagDivisions:
		d.divisions(c.Flush)
	case tagMore:
		d.moreRanges(c.Flush)
	case tagObjects:
		c.Objects = d.uints()
	case tagMetadata:
		c.Metadata = d.metadata()
	case tagGroup:
		c.Group = d.uint32()
	case tagAll:
		if all := c.allField(); all != nil {
			*all = true
		}
	case tagVoters:
		c.Voters = d.strings()
	case tagEnds:
		c.Ends = d.uints()
	case tagMatch:
		c.Match = new(d.Uvarint())
	case tagBefore:
		c.Before = new(d.Uvarint())
	case tagAttributes:
		c.Attributes = d.Bytes()
	case tagAppends:
		c.decodeAppends(d)
	case tagFirst:
		c.First = d.mark()
	case tagSnapshot:
		c.Snapshot = d.published()
	case tagReplaces:
		c.Replaces = d.string()
	case tagBucket:
		c.Bucket = d.string()
	case tagSeqSpan:
		c.SeqSpan = d.Uvarint()
	case tagIdentity:
		c.Identity = d.string()
	case tagFold:
		c.Fold = d.fold()
	case tagCondition:
		c.If = d.condition()
	case tagFence:
		c.Fence = FenceState(d.Uvarint())
	default:
		d.Fail()
	}
}

func appendTagged[T ~string | ~[]byte](dst []byte, tag byte, v T) []byte {
	if len(v) == 0 {
		return dst
	}
	return appendBytes(append(dst, tag), v)
}

// appendNumber encodes the tag and *v, or nothing if v is nil. Unlike appendTaggedUint, it does not
// omit the value 0.
func appendNumber(dst []byte, tag byte, v *uint64) []byte {
	if v == nil {
		return dst
	}
	return binary.AppendUvarint(append(dst, tag), *v)
}

func appendTaggedUint(dst []byte, tag byte, v uint64) []byte {
	if v == 0 {
		return dst
	}
	return binary.AppendUvarint(append(dst, tag), v)
}

// batchVersion is the first byte of a batch, which is the content of one log entry. The commands
// follow that byte, each prefixed by its length (docs/internals/formats/command.md).
const batchVersion = 2

// migratedBatchVersion replaces batchVersion in a batch that was migrated from release 0.1, and so
// may contain OpImport and OpImportProducer. The layout is the same. Release 0.2 does not know
// these operations, and would skip them. The separate version makes it refuse the batch instead.
const migratedBatchVersion = 3

// BeginMigratedBatch is BeginBatch for a batch that may have OpImport and OpImportProducer.
func BeginMigratedBatch(dst []byte) []byte { return append(dst[:0], migratedBatchVersion) }

// BeginBatch starts the encoding of a batch in dst, which it empties.
func BeginBatch(dst []byte) []byte { return append(dst[:0], batchVersion) }

// AppendToBatch adds a command to a batch.
func AppendToBatch(dst []byte, c *Command) []byte {
	// The length precedes the body, but is known only after encoding it. Reserving four bytes for
	// it avoids moving the body afterwards.
	at := len(dst)
	dst = AppendCommand(append(dst, 0, 0, 0, 0), c)
	binary.LittleEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	return dst
}

// CommandsIn counts the commands in a batch without decoding them. Use it only to size buffers: it
// does not validate the batch.
func CommandsIn(entry []byte) (n int) {
	for rest := entry[min(1, len(entry)):]; len(rest) >= 4; n++ {
		size := uint64(binary.LittleEndian.Uint32(rest)) + 4
		rest = rest[min(size, uint64(len(rest))):]
	}
	return n
}

// EachInBatch decodes a batch and calls fn with each command in order. A command is valid until fn
// returns. Its strings and data alias entry, which must not be modified while they are in use.
func EachInBatch(entry []byte, fn func(*Command)) error {
	if len(entry) == 0 || entry[0] < batchVersion {
		return fmt.Errorf("batch version: %w", ErrCodec)
	}
	if err := formats.Check("the log entry", entry[0], migratedBatchVersion); err != nil {
		return err
	}
	var c Command // reused, so that a batch costs one allocation
	for rest := entry[1:]; len(rest) > 0; {
		if len(rest) < 4 {
			return fmt.Errorf("batch: %w", ErrCodec)
		}
		n := uint64(binary.LittleEndian.Uint32(rest))
		if n > uint64(len(rest)-4) {
			return fmt.Errorf("batch: %w", ErrCodec)
		}
		var err error
		if c, err = DecodeCommand(rest[4 : 4+n]); err != nil {
			return err
		}
		fn(&c)
		rest = rest[4+n:]
	}
	return nil
}
