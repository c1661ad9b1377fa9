package fork

import (
	"context"
	"fmt"
	"strings"

	"ursula/core/base/keyed"
	"ursula/core/base/lru"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// maxReleased limits the references that a node remembers as released. They take about 3 MiB.
const maxReleased = 16 << 10

// References keeps a late OpRetain from following the OpRelease of its reference, on the leader of
// the source's group. Nobody would release it again: the sender may be a former leader of the
// fork's group that has died, or has given up on the command.
//
// Its methods may be called concurrently.
type References struct {
	proposing keyed.Mutex[reference]
	released  *lru.Cache[reference, released]
}

type reference struct {
	source uint64
	ref    string
}

type released struct{}

// Memory implements lru.Sized.
func (released) Memory() int { return 1 }

// NewReferences returns References that know of no release.
func NewReferences() *References {
	return &References{released: lru.New[reference, released](maxReleased)}
}

// Orders reports whether commands with an operation must go through Propose.
func (*References) Orders(op stream.Op) bool { return op == stream.OpRetain || op == stream.OpRelease }

// Propose proposes an OpRetain or OpRelease to the local replica e. It refuses to retain a
// reference whose release it has seen, whatever the outcome of that: a reference is released only
// when its fork no longer needs it.
func (r *References) Propose(ctx context.Context, e group.Engine, c *stream.Command) (stream.Result, error) {
	key := reference{c.ID, strings.Clone(c.Ref)}
	if err := r.proposing.Lock(ctx, key); err != nil {
		return stream.Result{}, fmt.Errorf("%w: %w", group.ErrOverloaded, err)
	}
	defer r.proposing.Unlock(key)
	if c.Op == stream.OpRelease {
		r.released.Add(key, released{})
	} else if _, late := r.released.Get(key); late {
		return stream.Result{Err: stream.ErrNotFound}, nil
	}
	return e.Propose(ctx, c)
}
