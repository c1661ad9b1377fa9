package streamcopy

import (
	"context"
	"fmt"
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
