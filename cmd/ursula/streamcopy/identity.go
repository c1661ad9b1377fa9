package streamcopy

import (
	"context"
	"fmt"
	"time"

	"ursula/core/stream"
)

// errSameStream refuses a destination that is the source under another URL.
var errSameStream = failuref("SRC and DST are the same stream: a redirect, a proxy or a second host name leads from one to the other")

// creationTime returns when a stream was created, in Unix milliseconds, or 0 if its server does not tell. Offsets alone do not
// identify a stream, because two servers that began empty hand out the same ones.
func (l *Location) creationTime(ctx context.Context, name string, s state) (int64, error) {
	list, err := l.listing(name)
	if err != nil {
		return 0, nil // no server lists this path
	}
	entry, found, err := list.bucket.Lookup(ctx, decode(list.prefix))
	switch {
	case isTemporary(err) && s.ursula:
		return 0, err
	case err != nil:
		return 0, nil // the server has no listings, or denies this one
	case !found || !s.mayHave(entry.Next):
		return 0, errChanged
	}
	return entry.CreatedMS, nil
}

// identifySource learns the creation time of the source. A source that has withheld it is asked again only by the next attach,
// and another server than Ursula only if it looks like the destination.
func (t *transfer) identifySource(ctx context.Context, source, target state) error {
	if !source.ursula && source.Next != target.Next {
		t.sourceCreated = 0
		return nil
	}
	if source.ursula && t.mirror != nil && t.sourceCreated == 0 && source.fingerprint() == t.fingerprint {
		return nil
	}
	created, err := t.source.creationTime(ctx, t.name, source)
	if err != nil {
		return err
	}
	if source.ursula && created != t.sourceCreated {
		t.mirror, t.blocked = nil, held{}
	}
	t.sourceCreated = created
	return nil
}

// distinguish fails if the destination is the source. If that can neither be shown nor excluded, it sets t.alike.
func (t *transfer) distinguish(ctx context.Context, source, target state) (err error) {
	if err := t.identifySource(ctx, source, target); err != nil {
		return err
	}
	if t.alike = false; !source.mayHave(target.Next) {
		return nil
	}
	if t.sourceCreated != 0 && t.targetCreated == 0 {
		if t.targetCreated, err = t.destination.creationTime(ctx, t.name, target); err != nil {
			return fmt.Errorf("list the destination: %w", err)
		}
	}
	switch {
	case t.sourceCreated == 0 || t.targetCreated == 0:
		t.alike = source.ursula && source.history() == target.history()
	case t.sourceCreated == t.targetCreated:
		t.targetCreated = 0 // the next attempt asks again
		return errSameStream
	}
	return nil
}

// hasGivenIdentity reports whether the destination's creator has supplied its identity, as a copy does. Otherwise the server derives
// it from the name and the creation time. The result is also true behind a proxy that renames streams, and for a stream that is
// no younger than a deleted one, so it alone justifies no deletion.
func (t *transfer) hasGivenIdentity(target state) bool {
	created, err := time.Parse(time.RFC3339, target.Header.Get("Stream-Created-At"))
	if err != nil || target.Identity == "" {
		return false
	}
	list, err := t.destination.listing(t.name)
	if err != nil {
		return false
	}
	name, err := stream.MakeName(list.bucketName, decode(list.prefix))
	derived := stream.Info{Name: name, Created: created.UnixMilli()}
	return err == nil && target.Identity != derived.Identity()
}

// noteIdentity takes note of a destination that has the source's identity. An empty copy has no checkpoint, so this is all that
// shows that another run has created it. A stream that the source was copied from has the same identity too, but was not given it.
func (t *transfer) noteIdentity(source, target state) {
	if source.Identity == "" || source.Identity != target.Identity {
		return
	}
	t.inherited = true
	if t.origin.endAt == "" && target.isEmpty() && !target.Closed && !t.alike && t.hasGivenIdentity(target) {
		t.origin.made, t.origin.endAt = true, target.Next
	}
}

// checkGivenIdentity refuses a destination that was given another identity than the source's, if it is empty or has the data of an
// earlier source. It may be the copy of that source although no checkpoint says who created it.
func (t *transfer) checkGivenIdentity(source, target state) error {
	if source.Identity != "" && source.Identity != target.Identity && (target.isEmpty() || t.replaced == recreated) && t.hasGivenIdentity(target) {
		return unexplained.errorf("the destination has the identity of another stream, such as an earlier source of this name")
	}
	return nil
}

// hasEarlierIdentity reports whether the destination has the identity of a predecessor of the source. Such a copy never continues,
// even if its data matches: clients of the earlier stream would take the new one for theirs.
func (t *transfer) hasEarlierIdentity(source, target state) bool {
	differ := source.Identity != "" && target.Identity != "" && source.Identity != target.Identity
	return differ && (t.inherited || t.origin.made && t.replaced == recreated)
}

// warnOfIdentity reports a copy that lacks its source's identity.
func (t *transfer) warnOfIdentity(source, target state) {
	switch {
	case source.Identity == "" || source.Identity == target.Identity:
	case target.Identity != "":
		t.warnOnce("the destination has another identity than the source, so clients that remember the source take it for a new stream")
	case target.ursula:
		t.warnOnce("the identity was not copied: that takes Ursula 0.4 or later at the destination")
	}
}
