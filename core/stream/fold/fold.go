// Package fold compacts the messages of a State stream by type and key.
//
// A fold is a subsequence of the messages. A client that starts with no rows gets the same rows
// from it as from all messages, whether its updates replace a row (MaterializedState) or merge into
// it (StreamDB), and whether it obeys a reset or ignores it. That stays true if more messages
// follow. A fold keeps:
//   - the last write of each row and the last write of each of its fields, unless a later message
//     deletes the row;
//   - the last message of each control;
//   - the last message of each type, and the last one before the reset. StreamDB fails at a reset
//     unless each of its collections had a message before;
//   - every message that it does not understand;
//   - a row's last delete, if a client may apply to that row an earlier message that stays for one
//     of these reasons.
//
// Input and output are in stored form (stream.FrameJSON). The output has no marks of appends
// (stream.MarkAppend). The package does not know streams, positions or storage.
package fold

import (
	"bytes"
	"errors"

	"ursula/core/stream"
)

// Limits bound a fold, and with it the memory that computing one takes.
type Limits struct {
	Bytes  int // total size of the messages
	Fields int // number of fields in all rows together
}

// The limits of a server.
const (
	MaxBytes  = 16 << 20
	MaxFields = 1 << 20
)

// ErrTooLarge means that a fold would exceed its Limits.
var ErrTooLarge = errors.New("the live rows exceed the limit of a fold")

// Source is a sequence of whole messages.
type Source struct {
	Size int64
	// Read fills dst with the bytes from a position on.
	Read func(dst []byte, at int64) error
	// Yield is called before each message, so that a long fold can pause.
	Yield func()
}

// maxPasses bounds how often Fold reads its source for one result.
const maxPasses = 64

// Fold returns the fold of some messages. It reads them from the last to the first, so that it
// knows at each one what has become of its row. The limits therefore apply to the result, however
// many rows there once were.
//
// It must remember the deleted rows. If they are too many, it makes several passes, each for a
// partition of the rows.
func Fold(source Source, limits Limits) ([]byte, error) {
	for passes := uint64(1); passes <= maxPasses; passes *= 2 {
		kept, err := &result{limits: limits}, error(nil)
		for pass := uint64(0); pass < passes && err == nil; pass++ {
			err = source.backwards(limits, newSelection(source, kept, pass, passes).visit)
		}
		if err == nil {
			return kept.join(), nil
		}
		if err != errTooManyDeletes {
			return nil, err
		}
	}
	return nil, ErrTooLarge
}

// blockBytes is the most that is read at a time, unless a message is larger.
const blockBytes = 1 << 20

// backwards visits the messages from the last to the first. Their text is without the separator,
// and valid during the call.
func (s Source) backwards(limits Limits, visit func(text []byte, at int64) error) error {
	var block []byte // the unvisited bytes from start on
	for start := s.Size; start > 0 || len(block) > 0; {
		from := bytes.LastIndexByte(block[:max(len(block)-1, 0)], '\n') + 1
		if from > 0 || start == 0 {
			s.Yield()
			text, _ := stream.CutMessage(block[from:])
			if err := visit(text, start+int64(from)); err != nil {
				return err
			}
			block = block[:from]
			continue
		}
		if len(block) > 2*limits.Bytes {
			return ErrTooLarge
		}
		n := min(start, int64(max(min(blockBytes, limits.Bytes), len(block)/2)))
		block, start = append(make([]byte, n, int(n)+len(block)), block...), start-n
		if err := s.Read(block[:n], start); err != nil {
			return err
		}
	}
	return nil
}

// HasChange reports whether one of some complete messages changes a row. That makes their stream a
// State stream.
func HasChange(stored []byte) bool {
	for line := range bytes.Lines(stored) {
		if text, _ := stream.CutMessage(line); parse(text).namesRow {
			return true
		}
	}
	return false
}
