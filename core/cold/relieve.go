package cold

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold/coldobject"
	"ursula/core/stream"
)

// errNothing says that a group with unflushed bytes offered none of them.
var errNothing = errors.New("no candidates")

// relieve evicts and flushes until the budget is content or nothing helps, and
// sets the alarm for the next time.
func (f *Flusher) relieve(ctx context.Context) {
	for ctx.Err() == nil {
		grown := f.budget.grown.Load() // before looking, so that no growth is missed
		f.free(Group.Evict)
		unflushed, fullest := f.survey()
		if !f.pressed(unflushed) && !f.fills(fullest) {
			f.budget.alarmAt(grown + f.room(unflushed))
			f.helpless.Succeed()
			return
		}
		if fullest == nil || f.mayNotPut(time.Now()) {
			if f.shrink() {
				continue
			}
			f.budget.alarmAt(grown + f.budget.watermarks.Flush/64 + 1)
			f.standBy()
			return
		}
		f.flush(ctx, fullest)
	}
}

// shrink is the last resort when nothing can be evicted or flushed here, and reports whether it
// brought memory down to the evict watermark. Partly filled chunks differ between replicas, so the
// leaders may see no pressure and never flush. The pause of standBy spaces out the failed attempts.
func (f *Flusher) shrink() bool {
	return !f.helpless.Closed(time.Now()) && f.free(Group.Shrink) && f.budget.Hot() <= f.budget.watermarks.Evict
}

// standBy starts a pause while the flusher can do nothing: the object store fails, or other
// nodes lead the groups. Kick ends the pause early. The pause guards against a missing
// Kick: beyond the reject watermark no growth would wake the flusher again.
func (f *Flusher) standBy() {
	if now := time.Now(); !f.helpless.Closed(now) {
		f.helpless.Fail(now)
	}
}

// pressed says that bytes have to be flushed: too many are unflushed, or
// evicting did not free enough memory.
func (f *Flusher) pressed(unflushed int64) bool {
	return unflushed > f.budget.watermarks.Flush || f.budget.Hot() > f.budget.watermarks.Evict
}

// fills says that a group has enough unflushed bytes for a whole object. With a manifest these
// are flushed without pressure.
func (f *Flusher) fills(r *replica) bool {
	return f.manifest != nil && r != nil && r.Unflushed() >= f.objectBytes
}

// room is how many bytes may be added before something has to be done.
func (f *Flusher) room(unflushed int64) int64 {
	watermarks := f.budget.watermarks
	room := min(watermarks.Flush-unflushed, watermarks.Evict-f.budget.Hot()) + 1
	if f.manifest != nil {
		room = min(room, f.objectBytes) // a group may fill an object
	}
	return room
}

// survey sums up what is unflushed on the node, and finds the group with most
// of it among those that this node can flush. A group with much less than its
// share is not worth an object: then the pressure comes from groups that other
// nodes lead.
func (f *Flusher) survey() (int64, *replica) {
	now, total := time.Now(), int64(0)
	most, fullest := f.budget.watermarks.Flush/int64(4*max(len(f.replicas), 1)), (*replica)(nil)
	if f.manifest != nil {
		most = min(most, f.objectBytes-1)
	}
	for _, r := range f.replicas {
		n := r.Unflushed()
		total += n
		if n > most && r.Leads() && !r.rest.Closed(now) && !r.numbered {
			most, fullest = n, r
		}
	}
	return total, fullest
}

// flush moves one object's worth of a group's bytes out of the log's care.
func (f *Flusher) flush(ctx context.Context, r *replica) {
	if !f.mayFlush(ctx, r) {
		return
	}
	chunks := r.Candidates(f.objectBytes)
	if len(chunks) == 0 {
		f.commitFailed(r, errNothing)
		return
	}
	ctx, end := f.trace(ctx, r.ID())
	defer end()
	slices.SortFunc(chunks, func(a, b Chunk) int { return strings.Compare(string(a.Name), string(b.Name)) }) // as compaction reads them
	_ = f.storeObject(ctx, r, r.NextObject(), chunks)                                                        // the next look tells
}

// storeObject puts ranges into a cold object and commits their places. After an error, of which it
// takes care, the places may still be committed later.
func (f *Flusher) storeObject(ctx context.Context, r *replica, object uint64, chunks []Chunk) error {
	s, command, err := f.pack(coldobject.ID{Group: r.ID(), Object: object}, rangesOf(chunks))
	if err != nil {
		f.commitFailed(r, err)
		return err
	}
	if len(command.Ranges) == 0 { // only a table
		r.published.unproposed = append(r.published.unproposed, s.ID.Key())
		return f.put(ctx, s.ID.Key(), s)
	}
	if err := f.put(ctx, s.ID.Key(), s); err != nil {
		return err
	}
	return f.commit(ctx, r, command)
}

func (f *Flusher) put(ctx context.Context, key string, o *coldobject.Object) error {
	if err := f.store.Put(ctx, key, o.Parts...); err != nil {
		f.putFailed(ctx, key, err)
		return err
	}
	f.works(&f.puts)
	return nil
}

// commit makes the group's state refer to an object. If that fails the object
// stays: the proposal may yet be applied. The next leader knows.
func (f *Flusher) commit(ctx context.Context, r *replica, command stream.Flush) error {
	if err := r.Commit(ctx, command); err != nil {
		f.commitFailed(r, err)
		return err
	}
	r.rest.Succeed()
	f.count.objects.Add(1)
	f.count.objectBytes.Add(command.Size)
	f.count.streamBytes.Add(payload(command))
	return nil
}

// putFailed deletes what may be left of an object that was never proposed, and
// that therefore nothing can ever refer to.
func (f *Flusher) putFailed(ctx context.Context, key string, err error) {
	if deleted := f.store.Delete(ctx, key); deleted != nil {
		err = errors.Join(err, deleted)
	}
	f.fails(ctx, &f.puts, "put", err)
}

// fails starts a pause, unless the failure is only that Run ends.
func (f *Flusher) fails(ctx context.Context, pause *backoff.Gate, op string, err error) {
	if ctx.Err() == nil && pause.Fail(time.Now()) {
		f.log.Error("cold store fails; nothing is lost, trying again with pauses", "op", op, "err", err)
	}
}

func (f *Flusher) works(pause *backoff.Gate) {
	if pause.Succeed() {
		f.log.Info("cold store works again")
	}
}

func (f *Flusher) commitFailed(r *replica, err error) {
	f.count.commitFailures.Add(1)
	if r.rest.Fail(time.Now()) {
		f.log.Warn("group does not take part in flushing for now", "group", r.ID(), "err", err)
	}
}

// rangesOf returns chunks as ranges of a cold object.
func rangesOf(chunks []Chunk) []coldobject.Range {
	ranges := make([]coldobject.Range, len(chunks))
	for i, c := range chunks {
		ranges[i] = coldobject.Range{Name: c.Name, ID: c.ID, From: c.From, To: c.To, Parts: c.Parts, Ends: recordEnds(&c)}
	}
	return ranges
}

// pack makes a cold object of ranges, and the command that records it.
func (f *Flusher) pack(id coldobject.ID, ranges []coldobject.Range) (*coldobject.Object, stream.Flush, error) {
	s, err := coldobject.Build(id, ranges)
	if err != nil {
		return nil, stream.Flush{}, err
	}
	if f.compress != nil && f.compress(id.Group) {
		s.Compress()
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
