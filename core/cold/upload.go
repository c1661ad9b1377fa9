package cold

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"ursula/core/base/backoff"
	"ursula/core/base/invariants"
	"ursula/core/base/pacer"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// uploader builds cold objects, puts them into the object store and commits their locations.
type uploader struct {
	store objstore.Store
	// claim is nil without a manifest; Load returns nil until the store is verified (see
	// putsBlocked).
	claim       *atomic.Pointer[claim]
	objectBytes int64 // target payload of an object
	compress    func(group uint32) bool
	maxBytes    func(group uint32) int // see Options.CompactedBytes
	memory      *semaphore.Weighted    // see share
	count       *FlushStats
	log         *slog.Logger
	puts        storeBackoff
	stored      int // number of successful uploads
}

func newUploader(o *Options, c *atomic.Pointer[claim], count *FlushStats) *uploader {
	u := &uploader{
		store: o.Store, objectBytes: o.ObjectBytes, compress: o.Compress, maxBytes: o.CompactedBytes, count: count, puts: storeBackoff{log: o.Logger},
		memory: semaphore.NewWeighted(allShares), log: o.Logger,
	}
	if o.Manifest != nil {
		u.claim = c
	}
	return u
}

// putsBlocked reports whether a group's uploads must wait. They wait during the backoff after a
// failed upload (see replica.putFailed). If the store has a manifest, they also wait until this
// node has verified that the store belongs to this cluster.
func (u *uploader) putsBlocked(r *replica, now time.Time) bool {
	return u.claim != nil && u.claim.Load() == nil || u.puts.Paused(now) || r.puts.Paused(now)
}

// maxUploads is the most objects that one flush or checkpoint uploads at a time. One connection to
// S3 is slower than a node can append.
const maxUploads = 4

// concurrency returns how many full objects a group may upload at a time, within the memory that a
// compaction may use. After a failure it is one, so that a group's retries do not open the store's
// circuit breaker for the others.
func (u *uploader) concurrency(r *replica) int64 {
	if r.failedPuts > 0 {
		return 1
	}
	return min(max(int64(u.maxBytes(r.ID()))/u.objectBytes, 1), maxUploads)
}

// allShares stands for the memory of all uploads of a node, which is Options.CompactedBytes.
const allShares = 1 << 10

// share returns the part of allShares that an upload takes. An object that exceeds the memory is
// uploaded alone.
func (u *uploader) share(group uint32, chunks []Chunk) int64 {
	return min(sizeOfChunks(chunks)*allShares/int64(max(u.maxBytes(group), 1)), allShares)
}

func sizeOfChunks(chunks []Chunk) (n int64) {
	for i := range chunks {
		n += int64(chunks[i].To - chunks[i].From)
	}
	return n
}

// draft is an object that has its number and its contents, but is not built yet.
type draft struct {
	object uint64
	chunks []Chunk
}

// upload is a draft on its way to the object store. Its other fields are valid once done is closed.
type upload struct {
	id              coldobject.ID
	done            chan struct{}
	command         stream.Flush
	packErr, putErr error
}

// begin starts to upload the drafts concurrently, as far as the memory for uploads allows. Pass the
// result to await.
func (u *uploader) begin(ctx context.Context, group uint32, drafts []draft) []*upload {
	uploads := make([]*upload, len(drafts))
	for i, d := range drafts {
		up := &upload{id: coldobject.ID{Group: group, Object: d.object}, done: make(chan struct{})}
		uploads[i] = up
		go func() {
			defer close(up.done)
			share := u.share(group, d.chunks)
			if up.putErr = u.memory.Acquire(ctx, share); up.putErr != nil {
				return
			}
			defer u.memory.Release(share)
			var o *coldobject.Object
			o, up.command, up.packErr = u.pack(ctx, up.id, rangesOf(d.chunks))
			if up.packErr == nil {
				up.putErr = u.store.Put(ctx, up.id.Key(), o.Parts...)
			}
		}()
	}
	return uploads
}

// await waits for the uploads, and records their locations in the group's state in order. Unless
// the objects have only tables, the caller must hold r.storing.
//
// After an error, the caller need not log it or back off. If an upload failed, await has paused
// uploads. After any other error, it has paused this group's background jobs. A commit that
// returned an error may still be applied later. The objects after it are deleted, because they may
// continue its ranges.
func (u *uploader) await(ctx context.Context, r *replica, uploads []*upload) (err error) {
	for _, up := range uploads {
		r.jobs.unlocked(func() { <-up.done })
		if err == nil {
			err = u.finish(ctx, r, up)
		} else {
			invariants.Mark("cold: an object is deleted, because an earlier one of its flush failed")
			_ = r.gate.Discard(ctx, up.id.Key()) // a leftover is an orphan
		}
	}
	return err
}

// finish commits an upload, or handles its failure.
func (u *uploader) finish(ctx context.Context, r *replica, up *upload) error {
	if up.packErr != nil {
		r.commitFailed(up.packErr)
		return up.packErr
	}
	onlyTable := len(up.command.Ranges) == 0
	if err := u.putEnded(ctx, r, up.id.Key(), up.putErr); err != nil || onlyTable {
		return err
	}
	return u.commit(ctx, r, up.command)
}

func (u *uploader) put(ctx context.Context, r *replica, key string, o *coldobject.Object) error {
	return u.putEnded(ctx, r, key, r.jobs.call(func() error { return u.store.Put(ctx, key, o.Parts...) }))
}

// commit records an uploaded object in the group's state. After an error it does not delete the
// object, because the proposal may still be applied. If the proposal is never applied, a later scan
// deletes the object as an orphan.
func (u *uploader) commit(ctx context.Context, r *replica, command stream.Flush) error {
	invariants.Check(r.storing.held(), "a group commits its objects one after another")
	if err := r.Commit(ctx, command); err != nil {
		invariants.Mark("cold: the commit of an uploaded object fails")
		r.commitFailed(err)
		return err
	}
	r.backoff.Succeed()
	u.count.Objects.Add(1)
	u.count.ObjectBytes.Add(command.Size)
	u.count.StreamBytes.Add(payload(command))
	return nil
}

// putEnded handles the result of an upload, and returns it. After a failure it deletes the object,
// in case the store has kept all or part of it, and starts the backoff for uploads. The deletion is
// safe, because no command that references the object has been proposed.
func (u *uploader) putEnded(ctx context.Context, r *replica, key string, err error) error {
	if err == nil {
		u.puts.succeeded()
		r.puts.Succeed()
		r.failedPuts = 0
		u.stored++
		return nil
	}
	invariants.Mark("cold: an upload fails, and its remains are deleted")
	r.putFailed(ctx, &u.puts, "put", errors.Join(err, r.gate.Discard(ctx, key)))
	return err
}

// rangesOf converts the in-memory bytes that are to be flushed into the form from which
// coldobject.Build builds an object.
func rangesOf(chunks []Chunk) []coldobject.Range {
	ranges := make([]coldobject.Range, len(chunks))
	for i, c := range chunks {
		ranges[i] = coldobject.Range{Name: c.Name, ID: c.ID, From: c.From, To: c.To, Parts: c.Parts, JSON: c.JSON}
		if !c.JSON {
			ranges[i].Ends = c.Ends
		}
	}
	return ranges
}

// pack builds a cold object from ranges. It also returns the flush command to propose after the
// upload, which tells the group's state where in the object each stream range is.
func (u *uploader) pack(ctx context.Context, id coldobject.ID, ranges []coldobject.Range) (*coldobject.Object, stream.Flush, error) {
	s, err := coldobject.Build(pacer.From(ctx), id, ranges)
	if err != nil {
		return nil, stream.Flush{}, err
	}
	if u.compress != nil && u.compress(id.Group) {
		if err := s.Compress(); err != nil {
			u.log.Error("the encoder's output is wrong, so this object is stored uncompressed; please report this", "key", id.Key(), "err", err)
		}
	}
	command := stream.Flush{Object: id.Object, Size: s.Size, Ranges: make([]stream.FlushedRange, 0, len(ranges))}
	for i, r := range ranges {
		if r.Name != tableName {
			command.Ranges = append(command.Ranges, stream.FlushedRange{Name: r.Name, ID: r.ID, From: r.From, To: r.To, Offset: s.Offsets[i]})
		}
	}
	return s, command, nil
}

func payload(f stream.Flush) int64 {
	var n uint64
	for _, r := range f.Ranges {
		n += r.To - r.From
	}
	return int64(n)
}

// storeBackoff pauses one kind of request to the object store, such as uploads, after a failure. It
// logs the start and end of an outage.
type storeBackoff struct {
	backoff.Cooldown
	log *slog.Logger
	err error // the last failure, unless a request has succeeded since
}

// failed records a failed request, and starts a pause for requests of its kind. It does nothing if
// ctx is done, because the failure then says nothing about the store. Nor does it during a pause:
// concurrent requests fail together.
func (g *storeBackoff) failed(ctx context.Context, op string, err error) {
	now := time.Now()
	if ctx.Err() != nil || g.Paused(now) {
		return
	}
	g.err = err
	if g.Fail(now) {
		g.log.Error("cold store fails; nothing is lost, trying again with pauses", "op", op, "err", err)
	}
}

func (g *storeBackoff) succeeded() {
	g.err = nil
	if g.Succeed() {
		g.log.Info("cold store works again")
	}
}
