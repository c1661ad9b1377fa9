package rafttransport

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/quota"
	"ursula/infra/rpc/rafttransport/message"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/wire"
)

// entryMemory bounds the memory of entries in transit. Requests that fit into a frame never wait
// for larger ones, and are never refused because of them.
type entryMemory struct {
	sent         quota.Queues   // large requests without an answer, by follower
	sentBytes    atomic.Int64   // size of the requests in sent, for all followers
	small, large *quota.Counter // requests that Raft's main loops have not answered
}

func newEntryMemory(bytes int64) *entryMemory {
	return &entryMemory{sent: quota.Queues{Limit: bytes / 4}, small: quota.NewCounter(bytes / 2), large: quota.NewCounter(bytes)}
}

// received returns the counter for a request of some size.
func (m *entryMemory) received(size int) *quota.Counter {
	if size <= wire.MaxBody {
		return m.small
	}
	return m.large
}

// entrySource has the data of a leader's entries.
type entrySource struct {
	size func(*raft.Log) int
	load func(*raft.Log) (*raft.Log, error)
}

// wholeEntries is the source of entries that have their data.
func wholeEntries() entrySource {
	return entrySource{
		size: func(e *raft.Log) int { return len(e.Data) + len(e.Extensions) },
		load: func(e *raft.Log) (*raft.Log, error) { return e, nil },
	}
}

// LoadEntries lets requests have entries without their data, so that a request takes no memory
// while it waits. size returns the bytes of such an entry, and load a copy that has them. Call it
// before the first request.
func (g *Group) LoadEntries(size func(*raft.Log) int, load func(*raft.Log) (*raft.Log, error)) {
	g.source = entrySource{size, load}
}

// reserve waits until a follower has answered enough other requests. The caller calls release, at
// least once, when it no longer waits for the answer.
func (g *Group) reserve(ctx context.Context, peer string, args *raft.AppendEntriesRequest) (release func(), err error) {
	size := int64(0)
	for _, e := range args.Entries {
		size += int64(g.source.size(e))
	}
	if size <= wire.MaxBody {
		return func() {}, nil
	}
	q := g.t.memory.sent.Of(peer)
	if err := q.Acquire(ctx, size); err != nil {
		return nil, unreachable(errNotAwaited)
	}
	g.t.memory.sentBytes.Add(size)
	return sync.OnceFunc(func() {
		g.t.memory.sentBytes.Add(-size)
		q.Release(size)
	}), nil
}

// entryTimeout returns the timeout of a request that has its reservation. It grows with the large
// requests in flight, which may be ahead of it on the link. Otherwise a slow link would carry them
// again and again.
func (t *Transport) entryTimeout() time.Duration {
	const perByte = time.Second / (1 << 20)
	return t.options.Timeout + time.Duration(t.memory.sentBytes.Load())*perByte
}

// compressed returns transport.Compressed if a request with these entries may be compressed, and
// else 0. One without entries is not, so that idle connections need no history.
func (g *Group) compressed(entries []*raft.Log) transport.Mode {
	secret := g.t.options.Secret
	if len(entries) == 0 || secret != nil && slices.ContainsFunc(entries, func(e *raft.Log) bool { return secret(e.Data) }) {
		return 0
	}
	return transport.Compressed
}

// sendEntries loads the entries of a request and sends it. It leaves args unchanged, and does not
// copy a large entry.
func (g *Group) sendEntries(c *transport.Conn, h wire.Header, args *raft.AppendEntriesRequest, stop <-chan struct{}) (err error) {
	const mode = transport.Ordered | transport.Wait
	loaded := *args
	loaded.Entries = make([]*raft.Log, len(args.Entries))
	for i, e := range args.Entries {
		loaded.Entries[i], err = g.source.load(e)
		if err != nil {
			return unreachable(err)
		}
	}
	if inOneFrame(loaded.Entries) {
		return send(c, h, mode|g.compressed(loaded.Entries), &loaded, stop)
	}
	return c.SendParts(h, mode, message.Parts(&loaded), stop)
}
