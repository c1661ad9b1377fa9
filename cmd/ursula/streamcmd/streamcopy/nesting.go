package streamcopy

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
)

var errNested = failuref("DST is below SRC under another URL, so the copies would be copied again")

// nesting finds out whether the destination of a prefix lies below its source, although their URLs
// do not show that. Its methods may be called concurrently.
type nesting struct {
	to     listing
	prefix string // the source's prefix
	// below is what the destination's prefix adds to the source's; empty if it does not begin with
	// that.
	below string

	asked, found atomic.Bool
}

// newNesting ignores hosts and buckets, which a proxy may replace.
func newNesting(j *Job) *nesting {
	from, fromErr := j.From.listing("")
	to, toErr := j.To.listing("")
	below, inside := strings.CutPrefix(decode(to.prefix), decode(from.prefix))
	if !j.Prefix || fromErr != nil || toErr != nil || !inside {
		return &nesting{}
	}
	return &nesting{to: to, prefix: from.prefix, below: below}
}

// check returns errNested if a source is also a stream of the destination's bucket. The first
// source is looked up there under its own name, before anything is written. The destination may
// deny that, so every source that could be a copy is looked up too.
func (n *nesting) check(ctx context.Context, source head) error {
	if n.below != "" && source.ursula && !n.found.Load() && (!n.asked.Load() || strings.HasPrefix(decode(source.of.name), n.below)) {
		shared, err := n.isShared(ctx, source)
		if err != nil {
			return err
		}
		n.found.CompareAndSwap(false, shared)
		n.asked.Store(true)
	}
	return n.err()
}

func (n *nesting) isShared(ctx context.Context, source head) (bool, error) {
	twin, found, err := n.to.bucket.Lookup(ctx, decode(n.prefix+source.of.name))
	if isTemporary(err) {
		return false, fmt.Errorf("list the destination: %w", err)
	} else if err != nil || !found || !source.mayHave(twin.Next) {
		return false, nil // an error says that the server has no listings, or denies this one
	}
	created, err := source.creationTime(ctx)
	return created != 0 && created == twin.CreatedMS, err
}

// err returns errNested once that is known.
func (n *nesting) err() error {
	if n.found.Load() {
		return errNested
	}
	return nil
}
