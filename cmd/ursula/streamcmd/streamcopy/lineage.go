package streamcopy

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"ursula/core/client"
	"ursula/core/stream"
)

// lineage is the evidence of where a destination has come from. It decides whether that may be
// continued or deleted.
type lineage struct {
	*task
	origin origin
	// generation is the source bucket's generation when the destination was created or last
	// matched.
	generation int64
	// replaced is set if the source was recreated or restored, and the destination has not matched
	// it since.
	replaced event
	// intact is set if the source has lost none of the copied data when it was last replaced, as
	// after a suspect start that was a false alarm.
	intact bool
	// rebuilt is set if the destination was recreated by a server that cannot have known its
	// predecessor.
	rebuilt     bool
	inherited   bool // the destination has the identity that the source once had
	mayBeSource bool // the destination may be the source itself
}

// obstacle is a reason why a destination must not be deleted.
type obstacle string

func (o obstacle) Error() string { return string(o) }

// lostItsData is the obstacle to deleting a copy that may be all that is left of its source.
const lostItsData = "the source may have lost its data: its bucket is gone, or is not the one that was copied from. Check that, and delete the copy yourself"

// checkDeletion returns nil if the destination may be deleted. If the source has vanished, its
// bucket must be the one that the destination got its data from, and not behind it.
func (l *lineage) checkDeletion(ctx context.Context, target head, vanished bool) error {
	switch {
	case !l.origin.created:
		return obstacle("this command is not known to have created it from this URL, so delete it yourself")
	case !l.origin.covers(target):
		return obstacle("it has data that may not be the source's, or that was copied through another URL, so check it and delete it yourself")
	case l.mayBeSource:
		return obstacle("it may be the source itself, which takes a listing on both sides to rule out")
	case l.rebuilt:
		return obstacle(lostItsData)
	case !l.mayDelete:
		return obstacle("delete it, or use --delete")
	case !vanished:
		return nil
	}
	now, err := l.continuity.read(ctx)
	switch {
	case err != nil:
		return err
	case !now.known:
		l.report.warnAll("the source does not show its bucket's usage, so --delete cannot tell a deletion from a loss of all its data")
		return nil
	case now.missing || l.continuity.generation.Load() != l.generation || now.written < l.origin.end+l.origin.shift:
		return obstacle(lostItsData)
	case now.created == 0: // the built-in bucket
		return nil
	}
	copied, err := target.creationTime(ctx)
	if copied != 0 && copied < now.created {
		return obstacle(lostItsData)
	}
	return err
}

// loadOrigin reads the destination's checkpoint, unless this run knows more.
func (l *lineage) loadOrigin(ctx context.Context, target head) error {
	if !target.conditional || target.tail == 0 && !target.Closed {
		return nil
	}
	stored, err := l.checkpoints.read(ctx, target)
	if hasStatus(err, http.StatusForbidden) { // a client that may not append can still compare
		return nil
	} else if err != nil {
		return err
	}
	if stored.endAt != "" && (stored.end > l.origin.end || l.origin.endAt == "") {
		stored.created, stored.reached, stored.sent = stored.created || l.origin.created, l.origin.reached, l.origin.sent
		l.origin = stored
	}
	l.origin.epoch = stored.epoch
	return nil
}

// errSameStream refuses a destination that is the source under another URL. A restored copy of
// the destination has the same creation time, so it is refused too.
var errSameStream = failuref("SRC and DST are the same stream: a redirect, a proxy or a second host name leads from one to the other, " +
	"or SRC is a restored copy of DST. In that case, copy only the missing streams (see --list), or copy to another name")

// distinguish fails if the destination is the source. If that can neither be shown nor excluded, it
// sets mayBeSource.
func (l *lineage) distinguish(ctx context.Context, source, target head) (err error) {
	// A source that has withheld its creation time is asked again only by the next attach, and
	// another server than Ursula only if it looks like the destination.
	withheld := l.from.created == 0 && l.state.aligned() && source.fingerprint() == l.cursor.fingerprint
	var created int64
	if source.ursula && !withheld || !source.ursula && source.Next == target.Next {
		if created, err = source.creationTime(ctx); err != nil {
			return err
		}
	}
	if source.ursula && created != l.from.created {
		l.enter(unaligned)
	}
	l.from.created, l.mayBeSource = created, false
	if !source.mayHave(target.Next) {
		return nil
	}
	if created != 0 && l.to.created == 0 {
		if l.to.created, err = target.creationTime(ctx); err != nil {
			return fmt.Errorf("list the destination: %w", err)
		}
	}
	if created == 0 || l.to.created == 0 {
		l.mayBeSource = source.ursula && source.history() == target.history()
	} else if created == l.to.created {
		l.to.created = 0 // the next attempt asks again
		return errSameStream
	}
	return nil
}

const earlierStream = "the destination is a copy of an earlier stream of this name"

// checkHistory finds out whether the source was recreated or restored since the destination got its
// data.
func (l *lineage) checkHistory(ctx context.Context, source, target head) error {
	o := l.origin
	if birth := birthOf(l.from.created); o.incarnation == source.incarnation && o.birth != 0 && o.birth != birth {
		if birth != 0 {
			l.rebuilt = true
			l.noteReplaced(recreated)
		} else if source.first > 0 {
			return failuref("the source is trimmed, and no listing confirms that it is the stream that was copied before")
		}
	}
	if o.incarnation != source.incarnation && o.incarnation != 0 {
		if err := l.checkIncarnation(ctx, source, target); err != nil {
			return err
		}
	}
	if l.hasEarlierIdentity(source, target) {
		l.rebuilt = l.rebuilt || source.incarnation == o.incarnation
		l.noteReplaced(recreated)
		return outdated.errorf(earlierStream)
	}
	// If it is empty or has the data of an earlier source, it may be the copy of that source,
	// although no checkpoint says who created it.
	if otherIdentity(source, target) && (target.isEmpty() || l.replaced == recreated) && hasGivenIdentity(target) {
		return unexplained.errorf("the destination has the identity of another stream, such as an earlier source of this name")
	}
	return nil
}

// checkIncarnation finds out why the source has another incarnation than the copied one.
func (l *lineage) checkIncarnation(ctx context.Context, source, target head) (err error) {
	o := l.origin
	if l.intact, err = l.sourceHasEnd(ctx, source, target); err != nil {
		return err
	}
	if l.intact {
		l.noteReplaced(restored) // it may still have lost a snapshot or its closure
		return nil
	}
	shared, err := lastShared(ctx, source, o.incarnation)
	switch {
	case err != nil:
		return err
	case shared.Incarnation != o.incarnation && !shared.Legacy():
		l.rebuilt = l.rebuilt || source.conditional && source.incarnation < o.incarnation && o.incarnation < stream.MigratedFloor
		l.noteReplaced(recreated)
	case source.conditional:
		l.noteReplaced(restored)
	}
	if l.replaced != recreated && int64(shared.Position) < o.fold {
		return outdated.errorf("the destination begins with a fold of messages that the source may no longer have")
	}
	return nil
}

// sourceHasEnd reports whether the source is known to have the offset at which the destination
// ends. Unlike lastShared, that also works if the offset is trimmed.
func (l *lineage) sourceHasEnd(ctx context.Context, source, target head) (bool, error) {
	o := l.origin
	end := o.end + o.shift
	if !source.conditional || !sameIdentity(source, target) || o.partial || o.end != target.tail || end <= 0 {
		return false, nil
	}
	_, err := source.of.Page(ctx, client.Offset(stream.Offset{Position: uint64(end), Incarnation: o.incarnation}.String()), 1)
	if isTemporary(err) {
		return false, err
	}
	return err == nil || hasCode(err, "offset-not-retained"), nil
}

// lastShared returns the last offset that the source is known to share with an incarnation. It is
// one of another incarnation unless the source has that history at least up to its first retained
// byte.
func lastShared(ctx context.Context, source head, incarnation uint64) (stream.Offset, error) {
	if !source.conditional {
		// Without an ETag, the incarnation also changes when a fork gets its first own bytes.
		return source.parse(source.firstAt), nil
	}
	// The refusal of an offset beyond the tail names the last one that the earlier incarnation
	// shares with this one.
	_, err := source.of.Page(ctx, client.Offset(stream.Offset{Position: stream.MaxOffset, Incarnation: incarnation}.String()), 1)
	if !hasCode(err, "offset-gone") {
		return stream.Offset{}, cmp.Or(err, errChanged)
	}
	return source.parse(refusalOf(err).Next), nil
}

func (l *lineage) noteReplaced(e event) {
	if l.replaced != e && l.replaced != recreated {
		l.replaced = e
		l.report.note(e, "")
	}
}

// mayPassTrim reports whether the comparison may begin at the destination's first byte, even if the
// source retains more: both are compacted, so the rows stay, and the checkpoint shows that the
// trimmed messages were the source's.
func (l *lineage) mayPassTrim(source, target head) bool {
	continues := l.replaced == "" || l.replaced == restored && l.intact
	return source.ursula && source.folded && target.needsFold() && l.origin.end >= target.first && continues
}

// Neither of these holds if a server shows no identity.
func sameIdentity(a, b head) bool { return a.Identity != "" && a.Identity == b.Identity }
func otherIdentity(a, b head) bool {
	return a.Identity != "" && b.Identity != "" && a.Identity != b.Identity
}

// hasGivenIdentity reports whether the destination's creator has supplied its identity, as a copy
// does. Otherwise the server derives it from the name and the creation time. The result is also
// true behind a proxy that renames streams, and for a stream that is no younger than a deleted one,
// so it alone justifies no deletion.
func hasGivenIdentity(target head) bool {
	created, err := time.Parse(time.RFC3339, target.Header.Get("Stream-Created-At"))
	list, listErr := target.of.listing()
	if err != nil || listErr != nil {
		return false
	}
	name, err := stream.MakeName(list.bucketName, decode(list.prefix))
	derived := stream.Info{Name: name, Created: created.UnixMilli()}
	return err == nil && target.Identity != derived.Identity()
}

// noteIdentity takes note of a destination that has the source's identity. An empty copy has no
// checkpoint, so this is all that shows that another run has created it. A stream that the source
// was copied from has the same identity too, but was not given it.
func (l *lineage) noteIdentity(source, target head) {
	if !sameIdentity(source, target) {
		return
	}
	l.inherited = true
	if l.origin.endAt == "" && target.isEmpty() && !target.Closed && !l.mayBeSource && hasGivenIdentity(target) {
		l.origin.created, l.origin.endAt = true, target.Next
	}
}

// hasEarlierIdentity reports whether the destination has the identity of a predecessor of the
// source. Such a copy never continues, even if its data matches: clients of the earlier stream
// would take the new one for theirs.
func (l *lineage) hasEarlierIdentity(source, target head) bool {
	return otherIdentity(source, target) && (l.inherited || l.origin.created && l.replaced == recreated)
}

// warnOfIdentity reports a copy that lacks its source's identity.
func (l *lineage) warnOfIdentity(source, target head) {
	if otherIdentity(source, target) {
		l.report.warnOnce("the destination has another identity than the source, so clients that remember the source take it for a new stream")
	} else if source.Identity != "" && target.Identity == "" && target.ursula {
		l.report.warnOnce("the identity was not copied: that takes Ursula 0.4 or later at the destination")
	}
}
