package streamcopy

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"ursula/core/client"
)

// origin is what is known about where a destination's data came from. Its positions are stored
// ones.
type origin struct {
	created     bool   // this copy created the destination
	incarnation uint64 // the source's incarnation
	birth       uint64 // hash of the source's creation time; see birthOf
	shift       int64  // position in the source minus that in the destination, at end
	// floor is the position before which data is not part of the source's history, and has to be
	// trimmed.
	floor int64
	// fold is the position in the source of the fold with which the destination begins; 0 without
	// one.
	fold    int64
	partial bool // the destination has only the beginning of a fold
	// end is the position up to which the data is known to have come from the source, or 0.
	end   int64
	endAt client.Offset // the destination's offset at end
	// reached is an offset after endAt up to which the data came from the source. Its position in
	// the source is unknown.
	reached client.Offset
	// sent is where the destination ends if the last append was stored although it failed: without
	// marks, and with them.
	sent  [2]int64
	epoch uint64 // epoch of the newest checkpoint
}

// An incarnation below 1<<birthShift leaves bits for a birth (a hash of the creation time) in a
// checkpoint, which hasBirth then marks. Larger ones are those of migrated streams, which no server
// that began empty repeats.
const (
	birthShift = 38
	births     = 1<<12 - 1
	hasBirth   = 1 << 50 // flag bit above stream.MaxIncarnation
)

// birthOf reduces a creation time to a number from 1 to births, and keeps 0 for an unknown one.
func birthOf(created int64) uint64 {
	if created == 0 {
		return 0
	}
	return uint64(created)%births + 1
}

// source packs the incarnation and the birth.
func (o origin) source() uint64 {
	if o.birth == 0 || o.incarnation >= 1<<birthShift {
		return o.incarnation
	}
	return hasBirth | o.birth<<birthShift | o.incarnation
}

// unpackSource reverses origin.source.
func unpackSource(source uint64) (incarnation, birth uint64) {
	if source&hasBirth == 0 {
		return source, 0
	}
	return source & (1<<birthShift - 1), source >> birthShift & births
}

// adopt makes a stream the source of all data. It keeps a known birth of the same incarnation.
func (o *origin) adopt(incarnation, birth uint64) {
	if birth != 0 || incarnation != o.incarnation {
		o.incarnation, o.birth = incarnation, birth
	}
}

// covers reports whether all data of the destination came from the source.
func (o origin) covers(target head) bool {
	return o.endAt != "" && target.Next == o.endAt || o.reached != "" && target.Next == o.reached ||
		target.tail > 0 && slices.Contains(o.sent[:], target.tail)
}

// checkpoints keep an origin in the destination's producer state. That state is written atomically
// with the data, is invisible to readers, and ends with the stream, so it cannot outlive or
// contradict what it describes.
//
// The producer's id identifies the source's URL. Its epoch is twice the source's position after the
// append, plus one for a closure. Its highest sequence number is four times origin.source, plus two
// if the copy created the destination, plus one. The server adds the destination's offset. The
// filler of a gap has a producer of its own, which keeps origin.floor. So has the last append of a
// fold, which keeps origin.fold. Its other appends share one, and count positions in the fold.
type checkpoints struct{ data, filler, fold, part string }

func newCheckpoints(source string) checkpoints {
	sum := sha256.Sum256([]byte(source))
	id := fmt.Sprintf("%s:%x", producer, sum[:16])
	return checkpoints{id, id + ":filler", id + ":fold", id + ":part"}
}

// sequence returns the numbers that record an origin, for an append that ends at a position of the
// source.
func (o origin) sequence(id string, position int64) client.Sequence {
	q := client.Sequence{Producer: id, Epoch: 2 * uint64(position), Last: o.source()<<2 | 1}
	if o.created {
		q.Last |= 2
	}
	return q
}

// read returns the newest checkpoint, or the zero origin.
func (c checkpoints) read(ctx context.Context, target head) (origin, error) {
	data, err := readCheckpoint(ctx, target, c.data)
	if err != nil {
		return origin{}, err
	}
	filler, err := readCheckpoint(ctx, target, c.filler)
	var fold origin
	if err == nil && target.hasOverhead() {
		fold, err = readCheckpoint(ctx, target, c.fold)
	}
	newest := data
	for _, o := range []origin{filler, fold} {
		if o.end > newest.end {
			newest = o
		}
	}
	if err == nil && target.hasOverhead() && newest.endAt == "" {
		newest, err = readCheckpoint(ctx, target, c.part)
		newest.partial = newest.end > 0
	}
	newest.floor, newest.fold, newest.epoch = filler.end, fold.end+fold.shift, data.epoch
	return newest, err
}

// readCheckpoint sends appends with sequence number 1, which the server cannot accept: an unknown
// producer begins at 0, and a known one is past 1. The refusal of a stale epoch has the current
// one, and a duplicate in that epoch gets the rest.
func readCheckpoint(ctx context.Context, target head, id string) (origin, error) {
	for q := (client.Sequence{Producer: id, First: 1, Last: 1}); ; {
		receipt, err := target.of.AppendOnce(ctx, q, target.ContentType, []byte("0"))
		switch {
		case err == nil && receipt.Duplicate:
			end := target.position(receipt.Next)
			incarnation, birth := unpackSource(receipt.Highest >> 2)
			return origin{
				created: receipt.Highest&2 != 0, incarnation: incarnation, birth: birth,
				shift: int64(q.Epoch/2) - end, end: end, endAt: receipt.Next, epoch: q.Epoch,
			}, nil
		case err == nil:
			return origin{}, fmt.Errorf("%w: %s has accepted an append out of sequence", client.ErrProtocol, target.of.URL())
		case errors.Is(err, client.ErrFenced):
			epoch, _ := strconv.ParseUint(refusalOf(err).Epoch, 10, 64)
			if epoch <= q.Epoch {
				return origin{}, fmt.Errorf("%w: %w", client.ErrProtocol, err)
			}
			q.Epoch = epoch
		case errors.Is(err, client.ErrConflict):
			return origin{}, nil
		default:
			return origin{}, fmt.Errorf("read the copy's checkpoint: %w", err)
		}
	}
}

// hasPlainProducer reports whether release 0.3 has copied to an open stream. Neither kind of
// refusal stores anything.
func hasPlainProducer(ctx context.Context, target head) (bool, error) {
	_, err := target.of.AppendOnce(ctx, client.Sequence{Producer: producer, Epoch: 1<<53 - 1, First: 1, Last: 1}, target.ContentType, []byte("0"))
	if isTemporary(err) {
		return false, err
	}
	return hasCode(err, "producer-epoch-start"), nil
}
