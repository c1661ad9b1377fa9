package cold

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// checkpointer writes the checkpoint of a group whose manifest.Root this node has claimed (see
// rootClaimer).
type checkpointer struct {
	options  *Options
	store    objstore.Store
	manifest *Manifest
	claim    *atomic.Pointer[claim]
	uploads  *uploader
	roots    *rootClaimer
	trace    traceFunc
	count    *FlushStats
	now      func() time.Time // see Options.Now
	long     int              // number of long jobs that are running; see admitLong
	longJobs sync.Map         // set of the groups with a long job; readable without the lock
}

func newCheckpointer(o *Options, c *atomic.Pointer[claim], uploads *uploader, count *FlushStats) *checkpointer {
	return &checkpointer{
		options:  o,
		store:    o.Store,
		manifest: o.Manifest,
		claim:    c,
		uploads:  uploads,
		trace:    o.Trace,
		count:    count,
		now:      o.Now,
		roots:    &rootClaimer{claim: c, puts: &uploads.puts, grace: o.Manifest.Grace, now: o.Now, outdated: o.Manifest.Outdated},
	}
}

// A job is long if it writes or reads a table of several objects. These are the most long jobs that
// a node runs at a time.
const (
	maxLong        = maxPublishing - 1 // leaves a slot for the checkpoints of other groups
	maxLongBackups = maxLong - 1       // keeps a split from waiting for a backup of all groups
)

// admitLong reports whether a group's job may do long work, given a limit on long jobs. If so, the
// job counts as long until it ends.
func (cp *checkpointer) admitLong(r *replica, limit int) bool {
	if !r.publishing.long && cp.long < limit {
		r.publishing.long = true
		cp.long++
		cp.longJobs.Store(r.ID(), nil)
	}
	return r.publishing.long
}

// checkpointPlan says which tables a checkpoint replaces.
type checkpointPlan struct {
	base      stream.Base // the zero value asks for all entries
	kept      int         // see keptTables
	postponed bool        // a rewrite or a merge is left to a later checkpoint
}

// plan plans a group's next checkpoint. Until a long rewrite or merge has ended, the store gets
// none of the group's changes, and an interruption loses all of its work. So if the changes can be
// written without it, they go first, and it follows in a checkpoint of its own (resumes), once the
// node has no other long job.
func (cp *checkpointer) plan(r *replica, resumes bool) checkpointPlan {
	p, tables := r.published, r.published.root.Tables
	if age := cp.now().Sub(time.UnixMilli(p.root.Full)); len(tables) > 1 && age.Abs() > cp.manifest.Rewrite {
		r.rewriteTables = true
	}
	plan := checkpointPlan{base: p.base, kept: keptTables(tables)}
	if r.rewriteTables || plan.kept == 0 && len(tables) > 0 {
		plan = checkpointPlan{}
	}
	if p.base.Index != 0 && cp.isLong(tables[plan.kept:]) && (!resumes || cp.long > 0) {
		return checkpointPlan{base: p.base, kept: min(len(tables), maxDeltas), postponed: true}
	}
	return plan
}

// checkpoint writes a group's changes since the last checkpoint: it uploads the unflushed bytes and
// the changed stream entries as cold objects, then writes the root that references them. It reports
// whether the manifest is now up to date. Only the group's publishing job may call it.
func (cp *checkpointer) checkpoint(ctx context.Context, r *replica) bool {
	p := r.published
	resumes := p.postponed && !r.isFinal()
	p.due, p.periodic, p.postponed = time.Now().Add(cp.manifest.Interval), true, false
	p.begun++
	if p.base.Index != 0 && !p.base.Committed && !cp.hasTables(ctx, r) {
		p.base = stream.Base{}
	}
	if p.base.Index != 0 && cp.hasRottenTable(ctx, r) {
		r.log.Error("a checkpoint has a damaged table; the next one writes all tables anew", "group", r.ID())
		r.dropTables()
	}
	if r.beginStoring(ctx) != nil {
		p.retry()
		return false
	}
	endStoring := sync.OnceFunc(r.endStoring)
	defer endStoring()
	// A flush may have failed meanwhile. The checkpoint then stays due until the pause has ended.
	if now := time.Now(); !r.inClaimedTerm() || !r.isFinal() && (r.backoff.Closed(now) || cp.uploads.putsBlocked(r, now)) {
		p.due, p.periodic = now, false
		return false
	}
	plan, failed := cp.plan(r, resumes), p.failures > 0
	// Nothing may wait between these two calls: a recovery prefers every replica that is beyond the
	// root's index.
	applied := r.Applied()
	cut := r.Cut(plan.base)
	defer cut.Release()
	if !cp.mayPublish(ctx, r, cut) {
		p.poll()
		return false
	}
	unchanged := p.root.Applied != 0 && p.root.Applied == cut.Next().Index || cut.Empty() && cut.MetadataVersion() == p.metadata
	if unchanged && (plan.postponed || !r.rewriteTables && !resumes) && !r.isFinal() {
		p.base, p.current = cut.Next(), true
		// Objects may have become garbage because a split moved their streams.
		p.releaseGarbage(unswept(r, cut), time.Now().Add(cp.manifest.Grace))
		endStoring()
		if !cp.storeWaiting(ctx, r) {
			return false
		}
	} else if cp.write(ctx, r, cut, applied, plan, endStoring) {
		r.Listed(p.root.Listing())
	} else {
		return false
	}
	// A rewrite that fails waits for an interval.
	p.done, p.failures, p.postponed = p.begun, 0, plan.postponed && !failed
	if p.firstDue.IsZero() {
		p.firstDue = time.Now().Add(cp.manifest.Grace)
	}
	r.sweep.overdue.published = time.Now()
	r.Published(p.term, p.root.Applied)
	return true
}

// storeWaiting rewrites the root of an unchanged group if its Waiting field is outdated, and
// reports whether the root is up to date.
func (cp *checkpointer) storeWaiting(ctx context.Context, r *replica) bool {
	p := r.published
	if p.root.Waiting == p.waiting {
		return true
	}
	next := p.root
	next.Waiting = p.waiting
	if err := r.jobs.call(func() error { return p.writer.Write(ctx, next) }); err != nil {
		cp.roots.publishFailed(ctx, r, p.term, err)
		return false
	}
	p.root = next
	return true
}

// write uploads a cut, replaces the root, and reports whether that succeeded. The caller holds
// r.storing, and write calls endStoring once the cut's bytes are committed.
func (cp *checkpointer) write(ctx context.Context, r *replica, cut *stream.Cut, applied uint64, plan checkpointPlan, endStoring func()) bool {
	p, kept := r.published, plan.kept
	tables, merged, full := p.root.Tables[:kept:kept], p.root.Tables[kept:], p.root.Full
	long := cp.isLong(merged)
	if cut.Full {
		tables, merged, full = nil, nil, cp.now().UnixMilli()
		// The former tables show whether the rows are larger than typical.
		long = uint64(cut.Streams())*typicalRow > cp.uploads.partBytes() || cp.isLong(p.root.Tables)
	}
	if long && (cut.Full || !plan.postponed) && !cp.admitLong(r, maxLong) {
		p.poll()
		return false
	}
	ctx, end := cp.trace(ctx, r.ID())
	defer end()
	t := tableBuilder{layout: layout{uploads: cp.uploads, replica: r}, endStoring: endStoring}
	err := t.addBytes(ctx, cut)
	if err == nil && long {
		err = t.detach(ctx) // before saveRoot, which may read the tables of a split's child
	}
	if err == nil {
		if err := cp.saveRoot(ctx, r, cut); err != nil {
			cp.roots.publishFailed(ctx, r, p.term, err)
			return false
		}
		err = t.addEntries(ctx, cut, merged)
	}
	endStoring()
	metadata := p.root.Metadata
	if err == nil && cut.MetadataVersion() != p.metadata {
		metadata, err = cp.storeMetadata(ctx, r, cut)
	}
	if err != nil {
		invariants.Mark("cold: a checkpoint is abandoned before its root is written")
		if manifest.IsLost(err) { // an earlier table is unreadable
			cp.options.Reader.report(err)
			r.dropTables()
		} else if len(merged) > 0 && objcheck.IsWithheld(err) { // a full table needs no earlier one
			r.dropTables()
		}
		p.abandon(time.Now().Add(cp.manifest.Grace))
		return false
	}
	next := manifest.Root{
		Group:    r.ID(),
		Term:     p.term,
		Applied:  applied,
		Cut:      cut.Time(),
		State:    cut.State(),
		Streams:  cut.Streams(),
		Metadata: metadata,
		Tables:   tables,
		Full:     full,
		Share:    cut.Claim(),
		Waiting:  p.waiting,
	}
	if len(t.table.Blocks) > 0 {
		next.Tables = append(next.Tables, t.table)
	}
	r.markFinal(&next)
	invariants.Check(len(next.Tables) <= max(1+maxDeltas, len(p.root.Tables)), "a checkpoint adds no table to a root that has the maximum")
	if err := r.jobs.call(func() error { return p.writer.Write(ctx, next) }); err != nil {
		invariants.Mark("cold: the write of a root has an unknown outcome or is refused")
		cp.roots.publishFailed(ctx, r, p.term, err)
		return false
	}
	p.advance(next, cut, unswept(r, cut), time.Now().Add(cp.manifest.Grace))
	if cut.Full {
		r.rewriteTables, p.doneFull = false, p.begun
	}
	cp.count.Checkpoints.Add(1)
	return true
}

// dropTables makes the next checkpoint write all entries, without postponing that.
func (r *replica) dropTables() {
	r.rewriteTables = true
	if r.published != nil {
		r.published.base = stream.Base{}
	}
}

// unswept returns a cut's garbage, except the objects that were deleted since the cut.
func unswept(r *replica, cut *stream.Cut) []uint64 {
	left := sortedGarbage(r)
	return slices.DeleteFunc(slices.Clone(cut.Garbage()), func(object uint64) bool { return !hasObject(left, object) })
}

// lossChecks is how many checks in a row must find a loss. A store may deny now and then that it
// has a new object, as S3 does after versioning is enabled, and only an operator deletes a backup.
const lossChecks = 3

// saveRoot saves the stored root as a backup if the cut, or a new child's root, needs a missing
// object that the stored root does not need. The store may have been rolled back, and the stored
// root may then be the only reference to the surviving bytes.
func (cp *checkpointer) saveRoot(ctx context.Context, r *replica, cut *stream.Cut) error {
	m, p := manifestOf(cp.options, cp.claim.Load()), r.published
	endangered, dropsSlots := false, cp.dropsSlots(r, cut)
	check := func() (err error) {
		endangered, err = m.Endangered(ctx, &p.root, cut.Objects())
		if !endangered && err == nil && dropsSlots {
			endangered, err = m.EndangeredBySplit(ctx, &p.root, cut.MovedSlots())
		}
		if !endangered && err == nil && p.root.State == nil {
			endangered, err = m.EndangeredWithoutRoot(ctx, r.ID(), cut.Claim(), cut.Objects())
		}
		return err
	}
	err := r.jobs.call(check)
	for i := 1; i < lossChecks && endangered; i++ {
		err = r.jobs.call(check)
	}
	if !endangered {
		return err
	}
	if err := p.writer.Check(ctx); err != nil {
		// A later leader may have deleted the objects rightly.
		return err
	}
	id, err := m.SaveRoots(ctx, &p.root, cp.now())
	if err != nil {
		return err
	}
	r.log.Error("the store lacks objects that a group needs; its last checkpoint is saved as a backup", "group", r.ID(), "backup", id.Name)
	r.gateCheck.saved = true
	return nil
}

// extentOverhead is about how many bytes an index or a flush command takes for a range, besides the
// stream's name.
const extentOverhead = 32

// layout packs stream ranges into a sequence of cold objects. An object is full when its payload or
// its list of ranges reaches the target size.
type layout struct {
	uploads *uploader
	replica *replica
	object  uint64 // number of the object being filled
	chunks  []Chunk
	size    uint64  // payload bytes in that object
	extents int64   // approximate size of its list of ranges, in its index and in its flush command
	filled  []draft // earlier objects that are not uploaded yet
}

// add packs a stream's unflushed bytes into cold objects, and returns where it put them. It uploads
// as many full objects at a time as a flush does. Otherwise a load that flushes keep up with would
// make each checkpoint longer than the last.
func (l *layout) add(ctx context.Context, s *stream.Changed) (extents []stream.Extent, err error) {
	most := l.uploads.objectBytes
	for from := uint64(0); ; {
		c := s.Unflushed(from, most-int64(l.size))
		if c.From == c.To {
			return extents, nil
		}
		object, offset := l.append(c)
		extents = append(extents, stream.Extent{To: c.To, Object: object, Offset: offset})
		from = c.To
		if int64(l.size) < most && l.extents < most {
			continue
		}
		l.endObject()
		if int64(len(l.filled)) >= l.uploads.concurrency(l.replica) {
			if err := l.store(ctx); err != nil {
				return nil, err
			}
		}
	}
}

func (l *layout) append(c Chunk) (object, offset uint64) {
	if len(l.chunks) == 0 {
		l.object = l.replica.NextObject()
	}
	l.chunks = append(l.chunks, c)
	offset = l.size
	l.size += c.To - c.From
	l.extents += int64(len(c.Name)) + extentOverhead
	return l.object, offset
}

// endObject ends the object that is being filled, if there is one.
func (l *layout) endObject() {
	if len(l.chunks) > 0 {
		l.filled = append(l.filled, draft{l.object, l.chunks})
		l.chunks, l.size, l.extents = nil, 0, 0
	}
}

// store uploads the objects that are filled or being filled, and commits the locations of their
// stream ranges to the group's state.
func (l *layout) store(ctx context.Context) error {
	l.endObject()
	drafts := l.filled
	l.filled = nil
	return l.storeDrafts(ctx, drafts...)
}

// errTermEnded ends a checkpoint whose next object may have a number of a later term, for which the
// root is not claimed.
var errTermEnded = errors.New("the term of the checkpoint has ended")

func (l *layout) storeDrafts(ctx context.Context, drafts ...draft) error {
	r := l.replica
	if !r.inClaimedTerm() {
		return errTermEnded
	}
	for _, d := range drafts {
		if d.chunks[0].Name == tableName { // a table comes last, so the object has no stream bytes
			r.published.unproposed = append(r.published.unproposed, coldobject.ID{Group: r.ID(), Object: d.object}.Key())
		}
	}
	return l.uploads.await(ctx, r, l.uploads.begin(ctx, r.ID(), drafts))
}

// storeMetadata uploads the checkpoint's metadata entries as one object, and returns that object's
// number, or 0 if there are no entries.
func (cp *checkpointer) storeMetadata(ctx context.Context, r *replica, cut *stream.Cut) (uint64, error) {
	data := cut.Metadata()
	if len(data) == 0 {
		return 0, nil
	}
	id := coldobject.ID{Group: r.ID(), Object: r.NextObject()}
	if !r.inClaimedTerm() {
		return 0, errTermEnded
	}
	o, err := coldobject.Build(nil, id, []coldobject.Range{{Name: "metadata", To: uint64(len(data)), Parts: [][]byte{data}}})
	if err != nil {
		r.commitFailed(err)
		return 0, err
	}
	r.published.unproposed = append(r.published.unproposed, id.PrivateKey())
	return id.Object, cp.uploads.put(ctx, r, id.PrivateKey(), o)
}

// ReadMetadata returns a root's metadata entries, in the encoding that stream.NewRebuild takes.
func ReadMetadata(ctx context.Context, b objstore.Store, root *manifest.Root) ([]byte, error) {
	if root.Metadata == 0 {
		return nil, nil
	}
	id := coldobject.ID{Group: root.Group, Object: root.Metadata}
	src := objstore.Source{Store: b, Key: id.PrivateKey()}
	object, err := b.Stat(ctx, src.Key)
	if err != nil {
		return nil, err
	}
	index, err := coldobject.ReadIndex(ctx, src, id, object.Size)
	if err != nil {
		return nil, err
	}
	var data []byte
	for _, e := range index.Entries() {
		for at := e.From; at < e.To; at = uint64(len(data)) {
			n := min(e.To-at, coldobject.MaxRead)
			parts, err := coldobject.Read(ctx, src, id, at, n, make([]byte, coldobject.Space(at, n)))
			if err != nil {
				return nil, err
			}
			data = append(data, bytes.Join(parts, nil)...)
		}
	}
	return data, nil
}

// dropsSlots reports whether the stored root has slots that the group has since given away.
func (cp *checkpointer) dropsSlots(r *replica, cut *stream.Cut) bool {
	store := &cp.claim.Load().store
	return len(cut.MovedSlots()) > 0 && store.ShareOf(r.ID(), cut.Claim()) != store.ShareOf(r.ID(), r.published.root.Share)
}

// mayPublish reports whether a group may write its next root. A group that was split (the parent)
// may have to wait. Its next root will omit the streams that moved to the child. Until the child
// writes a root, the parent's old root is the only checkpoint of those streams. So the parent waits
// until both hold:
//   - the child has its own root;
//   - the store's status document (manifest.Heartbeat) lists the child, so that readers can find
//     that root. The final checkpoint at shutdown does not wait for this.
func (cp *checkpointer) mayPublish(ctx context.Context, r *replica, cut *stream.Cut) bool {
	if !cp.dropsSlots(r, cut) {
		return true
	}
	c := cp.claim.Load()
	if r.isFinal() {
		// On shutdown there may be no further heartbeat; the children's roots suffice for a
		// restore.
		return !slices.ContainsFunc(cut.MovedSlots(), func(g stream.MovedSlots) bool {
			child, err := manifest.ReadRoot(ctx, c.roots, g.Group)
			return err != nil || child.Epoch != c.store.Epoch || child.Applied == 0
		})
	}
	h, _, err := manifest.ReadHeartbeat(ctx, c.roots)
	return err == nil && h.Store == c.store.Store && h.Epoch == c.store.Epoch &&
		!slices.ContainsFunc(cut.MovedSlots(), func(g stream.MovedSlots) bool { return !h.Lists(g.Group) })
}
