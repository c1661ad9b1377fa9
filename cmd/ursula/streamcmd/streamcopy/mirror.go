package streamcopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"

	"ursula/core/client"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// producer is the id of appends to a server without checkpoints. The epoch of an append is its
// position, so a server accepts one append there: from whichever run or attempt comes first.
const producer = stream.CopyPrefix

// afterState is added to those epochs after a State message. Earlier releases counted the offsets
// in such messages, so their epochs are larger than the positions.
const afterState = 1 << 52

// mirror makes a stream hold some content exactly once, whatever part of that it has already: what
// is there is compared instead of appended. After an error, the caller may write again from
// position on.
//
// Invariant: the stream up to the offset m.at is the content that has been written, followed by
// ahead.
type mirror struct {
	*task
	target head // the stream's head when the mirror began
	batcher
	origin *origin // kept up to date by the mirror
	// source and birth identify the content's source. They become the origin's when all of the
	// stream has matched the content.
	source, birth uint64
	writes        write // seeds if the content is a fold, which has checkpoints of its own

	span      span         // the content's span in the source
	positions *positionMap // the stream's position map; its last point has the offset m.at
	skipped   int64        // JSON messages

	firstState int64         // position of the first State message
	appendedAt client.Offset // where the last append began
	knowsJoins bool          // joins is up to date

	position int64 // position of the next content
	at       client.Offset
	ahead    []byte
	etag     string // ETag of the stream if it ends at m.at
	atTail   bool   // the stream is known to have ended at m.at

	written, read digest // digests of the content, and of the stream up to verified
	verified      point  // how far the stream has been read back
	ownFrom       int64  // position from which the offsets of writers are compared
}

func newMirror(t *task, o *origin, source, target head) *mirror {
	target.Header = nil // mirrors of idle streams stay in memory
	return &mirror{
		task:       t,
		target:     target,
		batcher:    newBatcher(target),
		origin:     o,
		source:     source.incarnation,
		birth:      birthOf(t.from.created),
		writes:     extends,
		position:   target.first,
		at:         target.firstAt,
		verified:   target.firstPoint(),
		written:    newDigest(),
		read:       newDigest(),
		positions:  newPositionMap(target.firstPoint()),
		firstState: math.MaxInt64,
		ownFrom:    math.MaxInt64,
	}
}

// observe records a new head of the stream.
func (m *mirror) observe(target head) {
	m.etag, m.atTail = target.ETag(), target.Next == m.at
}

// skip passes over the stream's data up to a position, or to its end.
func (m *mirror) skip(ctx context.Context, to int64) error {
	for m.position < to {
		if err := m.readAhead(ctx); err != nil || len(m.ahead) == 0 {
			return err
		}
		n := min(int64(len(m.ahead)), to-m.position)
		m.written.add(m.ahead[:n], nil)
		m.skipped += int64(bytes.Count(m.ahead[:n], []byte{'\n'}))
		m.position, m.ahead, m.frames.scanned = m.position+n, m.ahead[n:], m.position+n
	}
	return nil
}

// begin records what a page of the source shows besides its data.
func (m *mirror) begin(s span, page content) {
	m.span = s
	m.frames.forget(m.position)
	m.frames.scan(s.from.position, page.Data, page.isLast())
	if m.json {
		m.boundaries, m.owned = page.appends(s.from.position), page.ownOffsets(s.from.position)
		m.noteStateMessages(s.from.position, page)
		m.knowsJoins = m.knowsJoins && !m.target.ursula // its setting may change
	}
}

// noteStateMessages takes note of the State messages in a page of either stream.
func (m *mirror) noteStateMessages(position int64, page content) {
	if len(page.states) > 0 {
		m.firstState, m.written.hidden = min(m.firstState, position+int64(page.states[0].start)), m.written.hidden || page.added
	}
}

// whole returns how many of the next n bytes of content leave no append of the source, or else no
// frame, incomplete.
func (m *mirror) whole(n int) int {
	n = m.boundaries.whole(m.position, n)
	end := m.position + int64(n)
	if _, isBoundary := slices.BinarySearch(m.boundaries, end); isBoundary || end <= m.target.tail {
		return n
	}
	return m.frames.whole(m.position, n)
}

// write adds content, which consists of whole messages.
func (m *mirror) write(ctx context.Context, data []byte) error {
	for refusals := 0; len(data) > 0; {
		if err := m.readAhead(ctx); err != nil {
			return err
		}
		n, err := min(len(data), len(m.ahead)), error(nil)
		appends := n == 0
		if appends {
			n, err = m.append(ctx, data)
		} else if !bytes.Equal(data[:n], m.ahead[:n]) {
			return differs.errorf(differsAt, m.position)
		} else if n < len(m.ahead) {
			m.ahead = m.ahead[n:]
		} else {
			m.ahead = nil // frees the page
		}
		refusals++
		if n > 0 {
			refusals = 0
		}
		if err != nil && overtaken(err) && refusals < 2 {
			continue
		} else if errors.Is(err, client.ErrClosed) {
			return unexplained.errorf("the destination is closed, and the source has more data")
		} else if err != nil {
			return err
		}
		m.written.add(data[:n], m.owned.from(max(m.position, m.ownFrom)).before(m.position+int64(n)))
		m.report.count(m.size(data[:n]), appends)
		m.position, data = m.position+int64(n), data[n:]
		if len(m.ahead) == 0 && m.positions.last().stored >= m.origin.end {
			m.extendOrigin()
		}
	}
	return nil
}

// extendOrigin records that the stream has come from the source up to m.at.
func (m *mirror) extendOrigin() {
	o, end := m.origin, m.positions.last().stored
	if stored, known := m.span.stored(m.position); known {
		o.end, o.endAt, o.shift, o.reached = end, m.at, stored-end, ""
	} else {
		o.reached = m.at
	}
}

// advance moves m.at past n bytes of content.
func (m *mirror) advance(at client.Offset, n int) {
	m.positions.pass(m.positions.last().after(m.target, at, n))
	m.at = at
}

var errDuplicate = errors.New("the destination remembers an append at this position, but does not have its data")

// overtaken reports whether the stream has changed: by an attempt whose response was lost, by
// another run, or by another writer.
func overtaken(err error) bool {
	return errors.Is(err, errDuplicate) || errors.Is(err, client.ErrPrecondition) || errors.Is(err, client.ErrFenced) || errors.Is(err, client.ErrClosed) ||
		// A gap means that another run has written a checkpoint for the same position.
		hasCode(err, "producer-sequence-gap")
}

// readAhead returns when ahead has bytes, or the stream is known to end at m.at.
func (m *mirror) readAhead(ctx context.Context) error {
	for len(m.ahead) == 0 && !m.atTail {
		page, err := m.target.read(ctx, m.at, pageBytes)
		if err != nil {
			return err
		}
		if m.verified.at == m.at {
			m.hash(page)
		}
		m.advance(page.Next, len(page.Data))
		m.ahead = page.Data
		if len(page.Data) > 0 || !page.isLast() {
			continue
		}
		target, err := m.target.refresh(ctx)
		if err != nil {
			return err
		}
		m.etag, m.atTail = target.ETag(), target.Next <= m.at
	}
	return nil
}

// hash adds the page at verified to what has been read back.
func (m *mirror) hash(page content) {
	m.noteStateMessages(m.verified.position, page)
	m.read.add(page.Data, page.ownOffsets(m.verified.position).from(m.ownFrom))
	m.verified = m.verified.after(m.target, page.Next, len(page.Data))
}

// learnJoins finds out whether the stream's server adds offsets. Ursula says so in any read. Others
// show it in a State message.
func (m *mirror) learnJoins(ctx context.Context) error {
	at := m.appendedAt
	if m.target.ursula {
		at = m.at
	}
	if m.knowsJoins || !m.json || len(m.boundaries) == 0 || at == "" {
		return nil
	}
	page, err := m.target.read(ctx, at, 1)
	if err == nil && (m.target.ursula || len(page.states) > 0) {
		m.joins, m.knowsJoins = !page.added, true
	}
	return err
}

// mayBeDocument reports whether the setting yjs would apply to the stream.
func (m *mirror) mayBeDocument() bool {
	return m.target.conditional && namespace.IsDocument(m.target.ContentType)
}

// checkSplit fails if a frame that the server has refused must stay whole. It asks with a closure
// out of sequence, which a bucket with the setting yjs ignores, and any other refuses.
func (m *mirror) checkSplit(ctx context.Context, refused batch, refusal error) error {
	if refused.unit != oneFrame || !m.mayBeDocument() {
		return nil
	}
	q := client.Sequence{Producer: m.checkpoints.data + ":unused", First: 1, Last: 1}
	closure := client.AppendOptions{ContentType: m.target.ContentType, Close: true}
	_, err := m.writer(m.writes).AppendIf(ctx, nil, client.Condition{AppendOptions: closure, ETag: m.etag, Sequence: &q})
	if err == nil {
		return unsupported.errorf("a Yjs update of %s is too large for the destination, and cannot be split: %v", size(int64(refused.size)), refusal)
	} else if hasStatus(err, http.StatusConflict) {
		return nil
	}
	return err
}

// append appends the first bytes of data, and returns their number.
func (m *mirror) append(ctx context.Context, data []byte) (int, error) {
	if err := m.learnJoins(ctx); err != nil {
		return 0, err
	}
	count := m.count
	if m.json && m.position == 0 {
		// A page of another server may be the whole stream, and its checkpoint would come late.
		count = 1
	}
	for m.ownFrom = min(m.ownFrom, m.position); ; {
		b := m.next(m.position, data, count)
		outcome, err := m.send(ctx, b)
		if refusal := err; hasStatus(refusal, http.StatusRequestEntityTooLarge) {
			if err = m.checkSplit(ctx, b, refusal); err == nil {
				err = m.shrink(b, refusal, &m.report)
			}
			if err == nil {
				continue
			}
		}
		if err == nil && outcome.Duplicate {
			err = errDuplicate
		}
		if err != nil {
			m.atTail = false
			return 0, err
		}
		m.appendedAt, m.etag, m.origin.sent = m.at, outcome.ETag, [2]int64{}
		m.advance(outcome.Next, b.size)
		return b.size, nil
	}
}

func (m *mirror) send(ctx context.Context, b batch) (client.Outcome, error) {
	m.origin.adopt(m.source, m.birth)
	tail := m.positions.last().stored
	if !m.target.conditional {
		q := client.Sequence{Producer: producer, Epoch: uint64(tail)}
		if !m.target.ursula && m.firstState < m.position {
			q.Epoch += afterState
		}
		receipt, err := m.writer(m.writes).AppendOnce(ctx, q, m.target.ContentType, b.bodies[0])
		return client.Outcome{Next: receipt.Next, Duplicate: receipt.Duplicate}, err
	}
	plain, marked := m.stored(b)
	m.origin.sent = [2]int64{tail + plain, tail + marked}
	end, known := m.span.stored(m.position + int64(b.size))
	q := m.origin.sequence(m.producerAt(m.position+int64(b.size)), end)
	// The last condition holds if data is appended again after a filler.
	if len(b.bodies) > 1 || !known || q.Epoch <= m.origin.epoch {
		return m.writer(m.writes).AppendBatchIf(ctx, b.bodies, m.target.ContentType, m.etag)
	}
	return m.writer(m.writes).AppendIf(ctx, b.bodies[0], client.Condition{ContentType: m.target.ContentType, ETag: m.etag, Sequence: &q})
}

// producerAt returns the id for the checkpoint of an append that ends at a position.
func (m *mirror) producerAt(end int64) string {
	switch {
	case m.writes != seeds:
		return m.checkpoints.data
	case end < m.span.to.position:
		return m.checkpoints.part
	}
	return m.checkpoints.fold
}

// verify reads back what it has not read before, and fails unless the stream has exactly the
// content that was written. With all, it reads everything again, for a server whose HEAD shows
// neither a trim nor a recreation.
func (m *mirror) verify(ctx context.Context, all bool) error {
	if all {
		m.read, m.verified = newDigest(), m.positions.first()
	}
	if err := m.readAhead(ctx); err != nil {
		return err
	}
	if len(m.ahead) > 0 {
		return longer.errorf(differsAt, m.position)
	}
	if err := m.readBack(ctx); err != nil {
		return err
	}
	if !m.read.sameData(m.written) {
		m.origin.created = false // somebody else has written to it
		return unexplained.errorf("verify: the destination returns other data than it was sent")
	}
	if !m.read.sameOffsets(m.written) {
		m.origin.created = false
		return unexplained.errorf("verify: the destination has other values of headers.offset than the source")
	}
	m.origin.adopt(m.source, m.birth)
	m.extendOrigin()
	m.frames.forget(m.position)
	return nil
}

// readBack hashes the stream's data from m.verified to m.at.
func (m *mirror) readBack(ctx context.Context) error {
	for m.verified.at != m.at {
		page, err := m.target.read(ctx, m.verified.at, pageBytes)
		if err != nil {
			return fmt.Errorf("verify: %w", err)
		}
		if page.Next == m.verified.at {
			return fmt.Errorf("verify: %w", client.ErrRewound)
		}
		m.hash(page)
		if m.verified.at > m.at { // somebody else has appended
			return errOvertaken
		}
	}
	return nil
}

// close closes a verified stream. A bucket with the setting yjs may take a closure with a
// checkpoint for that of an editor, and ignore it. It then gets one without.
func (m *mirror) close(ctx context.Context) error {
	q := new(m.origin.sequence(m.checkpoints.data, m.origin.end+m.origin.shift))
	q.Epoch++
	if q.Epoch <= m.origin.epoch {
		q = nil
	}
	err := m.closeWith(ctx, q)
	if is[unconfirmed](err) && m.mayBeDocument() {
		return m.closeWith(ctx, nil)
	}
	return err
}

// closeWith closes the stream with a checkpoint, which may be nil, and confirms that.
func (m *mirror) closeWith(ctx context.Context, q *client.Sequence) (err error) {
	var final client.Outcome
	if m.target.conditional {
		final, err = m.writer(m.writes).AppendIf(ctx, nil, client.Condition{Close: true, ETag: m.etag, Sequence: q})
		if q == nil && isTemporary(err) && ctx.Err() == nil {
			// The client has sent it once, and its outcome is unknown.
			return fmt.Errorf("%w: %w", errChanged, err)
		}
	} else {
		final.Next, err = m.writer(m.writes).Close(ctx)
	}
	if overtaken(err) || err == nil && final.Next > m.at {
		return errChanged
	} else if err != nil {
		return err
	}
	return m.target.confirm(ctx, "the closure", func(now head) bool { return now.Closed })
}
