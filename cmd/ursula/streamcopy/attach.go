package streamcopy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"ursula/core/client"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// sampleBytes is how much data has to match for guessShift.
const sampleBytes = 64 << 10

// openDestination inspects the destination, and creates it if it is missing.
func (t *transfer) openDestination(ctx context.Context, source state) (state, error) {
	target, err := inspect(ctx, t.to)
	if errors.Is(err, client.ErrNotFound) {
		return t.create(ctx, source)
	}
	if errors.Is(err, client.ErrGone) {
		return target, failuref("the destination is deleted, but forks keep its name in use: %w", err)
	}
	if err != nil {
		return target, t.destination.explain(ctx, t.name, err)
	}
	t.identify(target)
	return target, nil
}

// identify forgets what was known of the destination if that is another stream now.
func (t *transfer) identify(target state) {
	if t.exists && target.incarnation == t.incarnation {
		return
	}
	created := t.createdAt
	t.forgetDestination()
	t.exists, t.incarnation = true, target.incarnation
	if created != "" && target.Next == created {
		t.origin = origin{made: true, endAt: created}
	}
}

func (t *transfer) forgetDestination() {
	t.exists, t.createdAt, t.origin, t.attributes, t.renewAt, t.mirror = false, "", origin{}, nil, time.Time{}, nil
	t.replaced, t.rebuilt, t.targetCreated, t.blocked, t.snapshotRefused, t.inherited = "", false, 0, held{}, held{}, false
	t.foldRead = foldSum{}
}

func (t *transfer) create(ctx context.Context, source state) (state, error) {
	o, err := source.createOptions()
	if err != nil {
		return state{}, failuref("the source's expiry: %w", err)
	}
	var retried atomic.Bool
	to, err := t.destination.open(t.name, func() { retried.Store(true) })
	if err != nil {
		return state{}, err
	}
	info, created, err := to.Create(ctx, o)
	if hasCode(err, "stream-exists") {
		return state{}, fmt.Errorf("%w: %w", errChanged, err)
	} else if hasCode(err, bucketNotFound) {
		return state{}, errNoBucket
	} else if err != nil {
		return state{}, err
	}
	if created || retried.Load() && isNewAndEmpty(info, t.incarnation) { // the first response was lost
		if t.exists {
			t.report.warn("the destination was deleted or has expired, and is copied again")
		}
		t.forgetDestination()
		t.createdAt, t.era = info.Next, t.continuity.era.Load()
	}
	target, err := inspect(ctx, t.to)
	if err == nil {
		t.identify(target)
		t.inherited = t.inherited || o.Identity != "" && o.Identity == target.Identity // even if this attempt gets no further
	}
	return target, err
}

// isNewAndEmpty reports whether a create has found an empty stream of Ursula that is not a known incarnation. The offsets of
// other servers do not show that.
func isNewAndEmpty(info client.Info, known uint64) bool {
	tail, err := stream.ParseOffset(string(info.Next))
	return err == nil && tail.Position == 0 && tail.Incarnation != known && strings.HasSuffix(info.ETag(), `:0:0"`)
}

// loadOrigin reads the destination's checkpoint, unless this run knows more.
func (t *transfer) loadOrigin(ctx context.Context, target state) error {
	if !target.conditional || target.tail == 0 && !target.Closed {
		return nil
	}
	stored, err := t.checkpoints.read(ctx, t.to, target)
	if hasStatus(err, http.StatusForbidden) { // a client that may not append can still compare
		return nil
	} else if err != nil {
		return err
	}
	if stored.endAt != "" && (stored.end > t.origin.end || t.origin.endAt == "") {
		stored.made, stored.reached, stored.sent = stored.made || t.origin.made, t.origin.reached, t.origin.sent
		t.origin = stored
	}
	t.origin.epoch = stored.epoch
	return nil
}

// attach aligns the destination with the first byte that the source retains, from where both are then compared.
func (t *transfer) attach(ctx context.Context, source, target state) error {
	known := t.origin.end
	if err := t.loadOrigin(ctx, target); err != nil {
		return err
	}
	if t.origin.end > max(known, target.tail) { // another run has appended since the HEAD
		return errChanged
	}
	if err := t.checkHistory(ctx, source, target); err != nil {
		return err
	}
	if source.mediaType() != target.mediaType() {
		return differs.errorf("the destination exists with the content type %q, and the source has %q", target.ContentType, source.ContentType)
	}
	if want, got := source.expiry(), target.expiry(); want != got && (want != never || t.replaced == recreated) {
		return differs.errorf("the destination exists and expires %s, and the source %s", got, want)
	} else if want != got { // the creator of the destination chose that
		t.warnOnce("the source never expires, but the destination expires " + got)
	}
	if err := checkRows(source, target); err != nil {
		return err
	}
	if t.origin.partial || source.needsFold() && target.tail == 0 && target.conditional {
		return t.copyFold(ctx, source, target)
	}
	if t.origin.fold > 0 {
		var err error
		if source, err = t.afterFold(ctx, source, target); err != nil {
			return err
		}
	}
	return t.startMirror(ctx, source, target)
}

// startMirror ends attach for a destination that may continue with the source's written messages.
func (t *transfer) startMirror(ctx context.Context, source, target state) error {
	a, err := t.align(ctx, source, target)
	if err != nil {
		return err
	}
	start, passed := a.start, int64(0)
	t.past, t.passedTrim = target.past(), start < target.first && t.mayPassTrim(source, target)
	if t.passedTrim {
		if source, passed, err = t.passTrim(ctx, source, target.first-start); err != nil {
			return err
		}
		start = target.first
	}
	if start < target.first && t.origin.floor < target.first {
		return unexplained.errorf("the destination is trimmed, and lacks data that the source retains: %s", retainLater)
	} else if start < max(target.first, a.floor) {
		return unexplained.errorf("the destination lacks data that the source retains")
	}
	if start == 0 && source.needsSnapshot() && (target.tail == 0 || !target.conditional) || target.ursula && start > a.tail || a.unknown {
		return t.bridge(ctx, source, target)
	}
	if start == a.tail && t.origin.end > 0 && start > a.end && !t.origin.covers(target) {
		return unexplained.errorf("the destination has data that may not be the source's, and the source has trimmed all that could be compared")
	}
	m := newMirror(t, target)
	if !t.origin.covers(target) || t.replaced != "" { // otherwise the source may have hidden them from an earlier run
		m.own.from = start
	}
	if err := m.skip(ctx, start); err != nil {
		return err
	}
	if m.position < start {
		return t.bridge(ctx, source, target)
	}
	t.late = t.origin.fold == 0 && beganLate(source, target, m, passed)
	if source.needsFold() && (t.late || t.origin.floor > 0) {
		return lacksFold(target)
	}
	if t.origin.end == 0 {
		t.origin.shift = source.first - start
	}
	if source.first > 0 && (t.late || t.origin.floor > 0) {
		t.noteTrimmed(source.firstAt)
	}
	first := point{source.firstAt, source.first, start}
	m.source, m.birth, m.span, t.fingerprint = source.incarnation, birthOf(t.sourceCreated), span{from: first, to: first}, source.fingerprint()
	t.mirror, t.ruler, t.start, t.point, t.closed = m, newRuler(t.from, first), source.firstAt, first, false
	return nil
}

// checkHistory finds out whether the source was recreated or restored since the destination got its data. The copy can then
// continue only if all data that the two may not share can be compared.
func (t *transfer) checkHistory(ctx context.Context, source, target state) error {
	if birth := birthOf(t.sourceCreated); t.origin.incarnation == source.incarnation && t.origin.birth != 0 && t.origin.birth != birth {
		if birth != 0 {
			t.rebuilt = true
			t.noteReplaced(recreated)
		} else if source.first > 0 {
			return failuref("the source is trimmed, and no listing confirms that it is the stream that was copied before")
		}
	}
	if t.origin.incarnation != source.incarnation && t.origin.incarnation != 0 {
		shared, err := t.lastShared(ctx, source)
		if err != nil {
			return err
		}
		switch {
		case shared.Incarnation != t.origin.incarnation && !shared.Legacy():
			t.rebuilt = t.rebuilt || source.conditional && source.incarnation < t.origin.incarnation && t.origin.incarnation < stream.MigratedFloor
			t.noteReplaced(recreated)
		case source.conditional:
			t.noteReplaced(restored)
		}
		if t.replaced != recreated && int64(shared.Position) < t.origin.fold {
			return outdated.errorf("the destination begins with a fold of messages that the source may no longer have")
		}
	}
	if t.hasEarlierIdentity(source, target) {
		t.rebuilt = t.rebuilt || source.incarnation == t.origin.incarnation
		t.noteReplaced(recreated)
		return outdated.errorf("the destination is a copy of an earlier stream of this name")
	}
	if err := t.checkGivenIdentity(source, target); err != nil {
		return err
	}
	if t.replaced != recreated || target.ursula && target.tail == 0 && target.snapshotAt == "" && len(t.attributes) == 0 {
		return nil
	}
	same := t.origin.end == 0 || source.first == 0 && t.origin.shift == 0 && t.origin.floor == 0 && t.origin.fold == 0 && !t.origin.partial
	if same && source.ursula && target.ursula {
		want, err := t.from.Attributes(ctx)
		if err != nil {
			return err
		}
		got, err := t.to.Attributes(ctx)
		if err != nil {
			return err
		}
		same = (bytes.Equal(got, want) || string(got) == noAttributes) && (target.snapshotAt == "" || target.snapshotDigest == source.snapshotDigest)
	}
	if !same {
		return outdated.errorf("the destination is a copy of an earlier stream of this name")
	}
	return nil
}

// lastShared returns the last offset that the source is known to share with the origin's incarnation. It is one of another
// incarnation unless the source has that history at least up to its first retained byte.
func (t *transfer) lastShared(ctx context.Context, source state) (stream.Offset, error) {
	shared := source.firstAt // without an ETag, the incarnation also changes when a fork gets its first own bytes
	if source.conditional {
		// The refusal of an offset beyond the tail names the last one that the earlier incarnation shares with this one.
		_, err := t.from.Page(ctx, client.Offset(stream.Offset{Position: stream.MaxOffset, Incarnation: t.origin.incarnation}.String()), 1)
		if !hasCode(err, "offset-gone") {
			return stream.Offset{}, cmp.Or(err, errChanged)
		}
		shared = refusalOf(err).Next
	}
	return source.parse(shared), nil
}

// guessShift aligns a destination without a checkpoint, such as a copy by release 0.3. That began at the source's first byte, or
// at the first one that it retained then.
func (t *transfer) guessShift(ctx context.Context, source, target state) (int64, error) {
	if source.first == 0 || target.ursula && target.tail == 0 {
		return source.first, nil
	}
	page, err := readContent(ctx, t.from, source, source.firstAt, sampleBytes)
	if err != nil {
		return 0, err
	}
	r := newRuler(t.to, target.firstPoint())
	tail, err := r.find(ctx, target, storedOf, target.tail)
	if err != nil {
		return 0, err
	}
	sample := page.Data
	shifts := []int64{source.first, 0}
	sameSnapshot := source.snapshotAt != "" && source.snapshotDigest == target.snapshotDigest
	if sameSnapshot {
		shifts = append([]int64{source.snapshot - target.snapshot}, shifts...)
	}
	digest := source.Header.Get("Stream-Digest")
	sameDigest := digest != "" && digest == target.Header.Get("Stream-Digest") && // it also covers trimmed data, unless it was restarted
		source.position(client.Offset(source.Header.Get("Stream-Digest-Start"))) == 0
	for i, shift := range shifts {
		start := source.first - shift
		if start < target.first || tail.position+shift > source.tail {
			continue
		}
		m := newMirror(t, target)
		err := m.skip(ctx, start)
		if err == nil {
			err = m.look(ctx)
		}
		if err != nil {
			return 0, err
		}
		n := min(len(sample), len(m.ahead))
		confirmed := n > 0 || m.position == 0 && len(m.ahead) == 0 || sameSnapshot && i == 0 || sameDigest
		if m.position == start && confirmed && bytes.Equal(sample[:n], m.ahead[:n]) {
			return shift, nil
		}
	}
	if target.first > 0 {
		return 0, unexplained.errorf("the destination has other data than the source, or one of them has trimmed too much: %s", retainLater)
	}
	return 0, unexplained.errorf("the destination has other data than the source, or the source has trimmed all that could be compared")
}

// bridge continues a destination that lacks data which the source has trimmed. It appends a filler in place of that data, so
// that no reader passes the gap with an old offset. hideGap then trims the filler and what precedes it.
func (t *transfer) bridge(ctx context.Context, source, target state) error {
	switch {
	case source.needsFold():
		return lacksFold(target)
	case source.snapshotAt == "":
		return outdated.errorf("the source has trimmed data before it was copied, and has no snapshot in its place")
	case !target.conditional:
		return unsupported.errorf("the source is trimmed and needs its snapshot, which takes Ursula 0.3 or later at the destination")
	case target.tail > 0 && !t.origin.covers(target):
		return unexplained.errorf("the source has trimmed data before it was copied, and the destination has data that may not be the source's")
	case target.Closed:
		return outdated.errorf("the destination lacks data that the source has trimmed, and cannot be trimmed because it is closed")
	}
	next := t.origin
	next.adopt(source.incarnation, birthOf(t.sourceCreated))
	q := next.sequence(t.checkpoints.filler, source.first)
	t.mirror = nil
	filler, err := t.fillerFor(ctx, source)
	if err != nil {
		return err
	}
	condition := client.Condition{AppendOptions: client.AppendOptions{ContentType: target.ContentType}, ETag: target.ETag(), Sequence: &q}
	_, err = t.to.AppendIf(ctx, filler, condition)
	if hasStatus(err, http.StatusRequestEntityTooLarge) && string(filler) != plainFiller {
		t.warnOnce("the snapshot is too large for an append, so editors that have the copy open must load it again")
		_, err = t.to.AppendIf(ctx, []byte(plainFiller), condition)
	}
	if err != nil && !overtaken(err) {
		return err
	}
	return errChanged // the next attach finds the filler's checkpoint
}

// plainFiller is valid in a stream of any type. The SDK recognizes it.
const plainFiller = "0"

// fillerFor returns the filler of a gap. A live reader passes it before it is trimmed, and the official Yjs provider would never
// load the snapshot. So a document of a bucket with the setting yjs gets the frame with which the source replaces trimmed updates.
func (t *transfer) fillerFor(ctx context.Context, source state) ([]byte, error) {
	if !namespace.IsDocument(source.ContentType) {
		return []byte(plainFiller), nil
	}
	page, err := t.from.Page(ctx, client.Start, 1)
	switch {
	case errors.Is(err, client.ErrGone), err == nil && page.Snapshot == "":
		return []byte(plainFiller), nil
	case err != nil:
		return nil, err
	case source.position(page.Snapshot) < source.snapshot: // an edge may still have the previous one
		return nil, errChanged
	}
	size, header := binary.Uvarint(page.Data)
	if header <= 0 || size > uint64(len(page.Data)-header) {
		return nil, fmt.Errorf("read %s: %w: the snapshot is no whole frame", t.from.URL(), client.ErrProtocol)
	}
	return page.Data[:header+int(size)], t.confirmSource(ctx, source)
}
