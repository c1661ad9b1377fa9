package streamcopy

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"ursula/core/client"
)

// maxRestarts bounds how often one reconciliation starts again because a stream has changed.
const maxRestarts = 8

// depth says how much a reconciliation examines.
type depth int

const (
	changes    depth = iota // what HEAD of the source shows to be new
	everything              // also the attributes, and the destination
	final                   // also conflicts again, changes to the destination's past, and all data on servers other than Ursula
)

// transfer reconciles one destination with its source. It is for one goroutine at a time. Any request may fail: the next
// reconciliation continues where the last one stopped.
type transfer struct {
	name                string // after the source's and the destination's URL
	source, destination *Location
	from, to            *client.Stream
	checkpoints         checkpoints
	continuity          *continuity
	nesting             *nesting
	report              reporter
	mayDelete           bool

	// What is known of the destination.
	exists        bool          // it has been seen
	incarnation   uint64        // its own
	createdAt     client.Offset // its first offset, if it was created and has not been seen since
	targetCreated int64         // its creation time, if that was needed
	inherited     bool          // it has the identity that the source once had
	foldRead      foldSum       // of the fold with which it should begin
	alike         bool          // it may be the source itself
	era           int64         // of the source's bucket, when the destination was created or last matched
	origin        origin
	attributes    [][sha256.Size]byte // hashes of those that it may have from the source
	renewAt       time.Time           // when its TTL has to be renewed; zero without one

	// How far the source has been copied. mirror is nil until attach has aligned the streams.
	mirror      *mirror
	fingerprint string        // of the source
	start       client.Offset // of the source: the data from there to point is in the mirror
	point                     // of the source
	ruler       ruler         // of the source
	late        bool          // the copy began after the source was trimmed
	past        past          // of the destination, as attach has accepted it or this run has changed it
	passedTrim  bool          // attach has accepted that only because both streams were compacted
	closed      bool          // the source ends at at
	settled     string        // version of the source that the destination was last confirmed to match

	sourceCreated   int64 // its creation time; 0 if it is not known
	rebuilt         bool  // it was recreated by a server that cannot have known its predecessor
	seen            bool  // the source has existed
	begun           bool  // and so has the destination
	replaced        event // recreated or restored, until the destination matches the source again
	deleted         bool  // the source is confirmed to be gone
	removed         bool  // and so is the destination
	wholeBootstraps bool  // the source refuses BootstrapAfter
	warned          []string

	blocked, snapshotRefused held
}

// held is an error that is returned without a new attempt while some state stays the same.
type held struct {
	err   error
	while string
}

const whileDeleted = "deleted"

// reconcile brings the destination up to date. Without an error, the destination has been confirmed to match a state that the
// source had during the call, or both are confirmed to be gone.
func (t *transfer) reconcile(ctx context.Context, d depth) (err error) {
	for range maxRestarts {
		if err = t.step(ctx, d); err == nil {
			return nil
		}
		t.settled = ""
		if failed := is[failure](err); !failed && isInvalidated(err) {
			t.mirror = nil
		} else if !errors.Is(err, errChanged) && (failed || !errors.Is(err, client.ErrNotFound)) {
			break
		}
	}
	return err
}

// needsAction reports whether waiting does not help after an error of reconcile. A refusal of a stream whose copy has begun does
// not count, because permissions and quotas come back.
func (t *transfer) needsAction(err error) bool {
	return !isTemporary(err) && (is[*conflict](err) || errors.Is(err, errStays) || errors.Is(err, errIncomplete) && t.closed || !t.begun)
}

func (t *transfer) step(ctx context.Context, d depth) error {
	era := t.continuity.era.Load()
	source, err := inspect(ctx, t.from)
	switch {
	case isMissing(err) && t.blocked.while == whileDeleted && d != final:
		return t.blocked.err
	case isMissing(err):
		if err = t.passOnDeletion(ctx, err); err == nil || errors.Is(err, errStays) {
			t.blocked = held{err, whileDeleted}
		}
		return err
	case hasStatus(err, http.StatusUnauthorized):
		return fmt.Errorf("%w (the source's token is in URSULA_SOURCE_TOKEN)", err)
	case err != nil:
		return t.source.explain(ctx, t.name, err)
	case t.deleted:
		if t.origin.incarnation == 0 { // otherwise checkHistory can tell it from a restored one
			t.noteReplaced(recreated)
		}
		t.deleted, t.removed, t.settled, t.blocked = false, false, "", held{}
	case d == changes && t.settled == source.version() && source.Next != "":
		return nil
	}
	t.seen = true
	if !t.begun {
		if err := t.nesting.check(ctx, t.name, source); err != nil {
			return err
		}
	}
	target, err := t.openDestination(ctx, source)
	if err != nil {
		return err
	}
	if err := t.distinguish(ctx, source, target); err != nil {
		return err
	}
	t.begun = true
	both := source.history() + " " + target.version()
	if d != final && t.blocked.while == both {
		return t.blocked.err
	}
	t.blocked = held{}
	err = t.update(ctx, source, target, d)
	if c, ok := errors.AsType[*conflict](err); ok {
		return t.resolve(ctx, c, source)
	} else if err == nil {
		t.era = era
	}
	return err
}

// update copies what the destination lacks.
func (t *transfer) update(ctx context.Context, source, target state, d depth) error {
	t.noteIdentity(source, target)
	if t.mirror != nil && (!t.continues(source, target) || t.hasEarlierIdentity(source, target) || t.isAltered(source, target, d)) {
		t.mirror = nil
	}
	read := t.mirror == nil // the whole source is read in this call
	if read {
		if err := t.attach(ctx, source, target); err != nil {
			return err
		}
	}
	if err := checkRows(source, target); err != nil {
		return err
	}
	if t.alike && source.Next == target.Next && !t.origin.covers(target) {
		t.origin.made = false // a comparison with itself would pass anybody's data off as the source's
	}
	t.mirror.observe(target)
	if err := t.catchUp(ctx, source); err != nil {
		return err
	}
	if !source.ursula && !read && (d == final || t.closed && !target.Closed) {
		if err := t.reread(ctx, source); err != nil {
			return err
		}
	}
	if !target.ursula && !read && d == final {
		t.mirror.forgetReadBack()
	}
	if err := t.mirror.verify(ctx); err != nil {
		return err
	}
	if err := t.renew(ctx, target); err != nil {
		return err
	}
	if err := t.settle(ctx, source, target, read || d != changes); err != nil {
		return err
	}
	t.warnOfIdentity(source, target)
	t.settled, t.replaced, t.rebuilt = source.version(), "", false
	return nil
}

// continues reports whether both streams still have the offsets at which the copy stands.
func (t *transfer) continues(source, target state) bool {
	return source.fingerprint() == t.fingerprint && source.first <= t.stored &&
		(source.Next == "" || source.Next >= t.at) && target.Next >= t.mirror.at
}

// isAltered reports whether the streams have to be aligned again, because somebody else has changed the destination behind its
// tail. That reads both, and retention trims often, so before the last pass it takes a trim that seems to have lost data.
func (t *transfer) isAltered(source, target state, d depth) bool {
	if d == final {
		return target.past() != t.past || t.passedTrim
	}
	return target.first > t.past.first && target.first+t.origin.shift > source.first && !t.mayPassTrim(source, target)
}

// catchUp copies the source at least up to the tail that it had.
func (t *transfer) catchUp(ctx context.Context, source state) error {
	m := t.mirror
	m.document = source.snapshotAt != ""
	defer func() { m.cuts, m.owned = nil, nil }()
	if err := t.hideGap(ctx, source); err != nil {
		return err
	}
	if t.at == source.Next {
		t.closed = source.Closed
		return nil
	}
	joins := m.json || !source.ursula || !m.target.ursula
	var rest []byte // the beginning of an append that continues in the next page
	for from := t.point; ; {
		page, err := readAppends(ctx, t.from, source, from.at)
		if refused := refusalOf(err); errors.Is(err, client.ErrGone) && t.at == client.Start && refused.Next != "" {
			if source.snapshotAt != "" {
				return unsupported.errorf("the source is trimmed and needs its snapshot, which takes Ursula 0.3 or later at the source")
			}
			t.start, t.at = refused.Next, refused.Next
			t.noteTrimmed(refused.Next)
			return t.catchUp(ctx, source)
		}
		if err == nil && source.ursula && from.stored == 0 { // every incarnation accepts this offset
			err = t.confirmSource(ctx, source)
		}
		if err != nil {
			return err
		}
		to := from.after(source, page.Next, len(page.Data))
		if !source.ursula {
			to.stored = from.stored + int64(page.served)
		}
		m.begin(span{from, to, !source.ursula}, page)
		rest = append(rest, page.Data...)
		rest = rest[len(rest)-int(max(to.position-m.position, 0)):] // some may have been written before an error
		if end := m.position + int64(len(rest)); !joins && end > max(m.position, m.target.tail, m.cuts.last()) {
			if m.cuts, err = t.learnCuts(ctx, source); err != nil {
				return err
			}
			joins = len(m.cuts) == 1 && source.tail-t.origin.shift > m.cuts[0]
		}
		n := m.whole(len(rest))
		if err := m.write(ctx, rest[:n]); err != nil {
			return err
		}
		if rest, from = rest[n:], to; to.position == m.position {
			t.point, t.closed = to, page.Closed
			t.ruler.pass(to)
		}
		if err := t.hideGap(ctx, source); err != nil {
			return err
		}
		if page.UpToDate || page.Closed || source.ursula && t.at == page.Next && t.at >= source.Next {
			break
		}
	}
	if t.position != m.position {
		return client.ErrRewound
	}
	if source.ursula && t.at < source.Next {
		return fmt.Errorf("the source's data ends before its tail: %w", io.ErrUnexpectedEOF)
	}
	return nil
}

// reread compares the source with what was copied from it. The offsets of a server other than Ursula do not show whether a
// stream was recreated.
func (t *transfer) reread(ctx context.Context, source state) error {
	sum, left := sha256.New(), t.position
	for at := t.start; ; {
		page, err := readContent(ctx, t.from, source, at, pageBytes)
		if refused := refusalOf(err); errors.Is(err, client.ErrGone) && refused.Next != "" {
			t.report.note(trimmed, "the data before offset %s was not compared again", refused.Next)
			return nil
		}
		if err != nil {
			return err
		}
		n := min(left, int64(len(page.Data)))
		sum.Write(page.Data[:n])
		if left, at = left-n, page.Next; left == 0 || page.UpToDate || page.Closed {
			break
		}
	}
	if !bytes.Equal(sum.Sum(nil), t.mirror.written.Sum(nil)) {
		return differs.errorf("the destination has other data than the source")
	}
	return nil
}

// confirmSource fails unless the source is still the same incarnation, so that what was read of it in between is too.
func (t *transfer) confirmSource(ctx context.Context, source state) error {
	now, err := inspect(ctx, t.from)
	if err == nil && now.incarnation != source.incarnation {
		return errChanged
	}
	return err
}

// renew keeps a destination with a TTL alive for as long as its source is. The source is not read for this, so it can expire.
func (t *transfer) renew(ctx context.Context, target state) error {
	seconds, _ := strconv.ParseInt(target.TTL, 10, 32) // 0 without a TTL, and the largest value for a larger one
	if seconds <= 0 || time.Now().Before(t.renewAt) {
		return nil
	}
	if _, err := t.to.Page(ctx, t.mirror.at, 1); err != nil {
		return err
	}
	t.renewAt = time.Now().Add(time.Duration(seconds) * time.Second / 3)
	return nil
}

func (t *transfer) warnOnce(message string) {
	if !slices.Contains(t.warned, message) {
		t.warned = append(t.warned, message)
		t.report.warn("%s", message)
	}
}

func (t *transfer) noteReplaced(e event) {
	if t.replaced != e && t.replaced != recreated {
		t.replaced = e
		t.report.note(e, "")
	}
}

func (t *transfer) noteTrimmed(first client.Offset) {
	t.report.note(trimmed, "the copy lacks data before offset %s, and numbers its records differently", first)
}
