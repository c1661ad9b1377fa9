package streamcopy

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"ursula/core/client"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// destination creates, keeps and deletes the stream at the destination's URL. What it knows is
// about one incarnation of that.
type destination struct {
	lineage
	exists      bool   // the stream has been seen
	incarnation uint64 // last incarnation seen
	// createdAt is the stream's first offset, if it was created and has not been seen since.
	createdAt       client.Offset
	attributes      [][sha256.Size]byte // hashes of attributes that may be from the source
	renewAt         time.Time           // when the TTL has to be renewed; zero without one
	fold            foldSum             // fold that the stream should begin with
	snapshotRefused cachedError
}

// open inspects the destination, and creates it if it is missing.
func (d *destination) open(ctx context.Context, source head) (head, error) {
	target, err := d.to.inspect(ctx)
	switch {
	case errors.Is(err, client.ErrNotFound):
		return d.create(ctx, source)
	case errors.Is(err, client.ErrGone):
		return target, failuref("the destination is deleted, but forks keep its name in use: %w", err)
	case err != nil:
		return target, d.to.explain(ctx, err)
	}
	d.identify(target)
	return target, nil
}

// identify forgets what was known of the destination if that is another stream now.
func (d *destination) identify(target head) {
	if d.exists && target.incarnation == d.incarnation {
		return
	}
	created := d.createdAt
	d.forget()
	d.exists, d.incarnation = true, target.incarnation
	if created != "" && target.Next == created {
		d.origin = origin{created: true, endAt: created}
	}
}

func (d *destination) forget() {
	*d = destination{task: d.task, generation: d.generation, incarnation: d.incarnation}
	d.to.created = 0
	if !d.state.sourceless() {
		d.enter(unaligned)
	}
}

func (d *destination) create(ctx context.Context, source head) (head, error) {
	o, err := source.createOptions()
	if err != nil {
		return head{}, failuref("the source's expiry: %w", err)
	}
	var retried atomic.Bool
	to, err := d.to.location.open(d.to.name, func() { retried.Store(true) })
	if err != nil {
		return head{}, err
	}
	d.permit(creates)
	info, created, err := to.Create(ctx, o)
	switch {
	case hasCode(err, "stream-exists"):
		return head{}, fmt.Errorf("%w: %w", errChanged, err)
	case hasCode(err, bucketNotFound):
		return head{}, errNoBucket
	case err != nil:
		return head{}, err
	case created || retried.Load() && isNewAndEmpty(info, d.incarnation):
		// The first response was lost.
		if d.exists {
			d.report.warn("the destination was deleted or has expired, and is copied again")
		}
		d.forget()
		d.createdAt, d.generation = info.Next, d.continuity.generation.Load()
	}
	target, err := d.to.inspect(ctx)
	if err == nil {
		d.identify(target)
		// Record this even if this attempt gets no further.
		d.inherited = d.inherited || sameIdentity(source, target)
	}
	return target, err
}

// isNewAndEmpty reports whether a create has found an empty stream of Ursula that is not a known
// incarnation. The offsets of other servers do not show that.
func isNewAndEmpty(info client.Info, known uint64) bool {
	tail, err := stream.ParseOffset(string(info.Next))
	return err == nil && tail.Position == 0 && tail.Incarnation != known && strings.HasSuffix(info.ETag(), `:0:0"`)
}

// remove deletes the destination unless it has changed, or returns the obstacle. vanished says that
// the reason is the absence of its source.
func (d *destination) remove(ctx context.Context, target head, vanished bool) (err error) {
	if err := d.checkDeletion(ctx, target, vanished); err != nil {
		return err
	}
	if target.conditional {
		err = d.writer(deletes).DeleteIf(ctx, target.ETag())
	} else {
		err = d.writer(deletes).Delete(ctx)
	}
	switch {
	case errors.Is(err, client.ErrPrecondition):
		return errChanged
	case isMissing(err):
		err = d.to.confirmGone(ctx, err)
	case err == nil:
		if err = target.confirm(ctx, "the deletion", func(head) bool { return false }); isMissing(err) {
			err = nil
		}
	}
	if err == nil {
		d.report.note(removed, "")
	}
	return err
}

// renew keeps a destination with a TTL alive for as long as its source is. The source is not read
// for this, so it can expire.
func (d *destination) renew(ctx context.Context, target head, tail client.Offset) error {
	// The result is 0 without a TTL, and is clamped if the TTL is too large.
	seconds, _ := strconv.ParseInt(target.TTL, 10, 32)
	if seconds <= 0 || time.Now().Before(d.renewAt) {
		return nil
	}
	_, err := d.to.Page(ctx, tail, 1)
	if err == nil {
		d.renewAt = time.Now().Add(time.Duration(seconds) * time.Second / 3)
	}
	return err
}

const noAttributes = "{}"

// copyAttributes replaces only attributes that the destination has from the source.
func (d *destination) copyAttributes(ctx context.Context, source, target head) error {
	want, got, err := readAttributes(ctx, source, target)
	switch {
	case err != nil:
		return err
	case bytes.Equal(got, want) && !target.extended:
		return nil
	case !target.extended:
		d.report.warnOnce("the attributes were not copied: the destination's server has none")
		return nil
	case bytes.Equal(got, want):
		d.attributes = [][sha256.Size]byte{sha256.Sum256(want)}
		return nil
	case string(got) != noAttributes && !slices.Contains(d.attributes, sha256.Sum256(got)):
		copied := d.origin.created && (d.mayDelete || d.attributes == nil) // by an earlier run
		if !d.origin.created && d.attributes == nil {
			if copied, err = hasPlainProducer(ctx, target); err != nil {
				return err
			}
		}
		if !copied && string(want) == noAttributes {
			d.report.warnOnce("the destination keeps its own attributes")
			return nil
		} else if !copied {
			return failuref("%w, but not the attributes, because the destination has its own: replace them with {} to get the source's", errIncomplete)
		}
		d.report.warn("the destination's attributes are replaced by the source's; they were %s", got)
	}
	if _, err := source.refresh(ctx); err != nil {
		return err
	}
	// Keep both hashes, because the outcome may stay unknown.
	d.attributes = [][sha256.Size]byte{sha256.Sum256(got), sha256.Sum256(want)}
	if err := d.writer(extends).SetAttributes(ctx, want); err != nil {
		return err
	}
	if got, err = d.to.Attributes(ctx); err == nil && !bytes.Equal(got, want) {
		return unconfirmed("the attributes")
	}
	return err
}

// readAttributes returns the attributes of both streams. The destination's server may have none.
func readAttributes(ctx context.Context, source, target head) (want, got []byte, err error) {
	if want, err = source.of.Attributes(ctx); err != nil || !target.extended {
		return want, []byte(noAttributes), err
	}
	got, err = target.of.Attributes(ctx)
	return want, got, err
}

// fillGap continues a destination that lacks data which the source has trimmed. It appends a filler
// in place of that data, so that no reader passes the gap with an old offset. hideGap then trims
// the filler and what precedes it.
func (d *destination) fillGap(ctx context.Context, source, target head) error {
	switch {
	case source.needsFold():
		return lacksFold(target)
	case source.snapshotAt == "":
		return outdated.errorf("the source has trimmed data before it was copied, and has no snapshot in its place")
	case !target.conditional:
		return unsupported.errorf("the source is trimmed and needs its snapshot, which takes Ursula 0.3 or later at the destination")
	case target.tail > 0 && !d.origin.covers(target):
		return unexplained.errorf("the source has trimmed data before it was copied, and the destination has data that may not be the source's")
	case target.Closed:
		return outdated.errorf("the destination lacks data that the source has trimmed, and cannot be trimmed because it is closed")
	}
	next := d.origin
	next.adopt(source.incarnation, birthOf(d.from.created))
	q := next.sequence(d.checkpoints.filler, source.first)
	d.enter(unaligned)
	filler, err := fillerFor(ctx, source)
	if err != nil {
		return err
	}
	condition := client.Condition{ContentType: target.ContentType, ETag: target.ETag(), Sequence: &q}
	_, err = d.writer(seeds).AppendIf(ctx, filler, condition)
	if hasStatus(err, http.StatusRequestEntityTooLarge) && string(filler) != plainFiller {
		d.report.warnOnce("the snapshot is too large for an append, so editors that have the copy open must load it again")
		_, err = d.writer(seeds).AppendIf(ctx, []byte(plainFiller), condition)
	}
	if err != nil && !overtaken(err) {
		return err
	}
	return errChanged // the next attach finds the filler's checkpoint
}

// plainFiller is valid in a stream of any type. The SDK recognizes it.
const plainFiller = "0"

// fillerFor returns the filler of a gap. A live reader passes it before it is trimmed, and the
// official Yjs provider would never load the snapshot. So a document of a bucket with the setting
// yjs gets the frame with which the source replaces trimmed updates.
func fillerFor(ctx context.Context, source head) ([]byte, error) {
	if !namespace.IsDocument(source.ContentType) {
		return []byte(plainFiller), nil
	}
	page, err := source.of.Page(ctx, client.Start, 1)
	switch {
	case errors.Is(err, client.ErrGone), err == nil && page.Snapshot == "":
		return []byte(plainFiller), nil
	case err != nil:
		return nil, err
	case source.position(page.Snapshot) < source.snapshot:
		// An edge may still have the previous one.
		return nil, errChanged
	}
	size, header := binary.Uvarint(page.Data)
	if header <= 0 || size > uint64(len(page.Data)-header) {
		return nil, fmt.Errorf("read %s: %w: the snapshot is no whole frame", source.of.URL(), client.ErrProtocol)
	}
	_, err = source.refresh(ctx)
	return page.Data[:header+int(size)], err
}
