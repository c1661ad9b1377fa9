package subscription

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"ursula/core/base/feature"
	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// The keys of metadata entries. Links have a prefix of their own so that listing the
// subscriptions does not pass over their links.
const (
	headPrefix  = "sub/"
	linkPrefix  = "link/"
	blockPrefix = "finished/"
)

// Home is the routing key of a subscription's metadata entries. The leader of its group drives the
// subscription.
func Home(id string) string { return headPrefix + id }

func headKey(id string) string       { return headPrefix + id }
func linksKey(id string) string      { return linkPrefix + id + "/" }
func linkKey(id, path string) string { return linksKey(id) + path }
func blocksKey(id string) string     { return blockPrefix + id + "/" }

func blockKey(id string, number uint64) string { return blocksKey(id) + strconv.FormatUint(number, 16) }

// draft is a subscription as it was read, with the changes of the next commit. It
// belongs to one goroutine.
type draft struct {
	head    wake.Subscription
	version uint64 // of the head's record; 0 for a new subscription

	stored  []wake.Link           // sorted by path
	read    bool                  // stored is complete
	some    map[string]*wake.Link // read by their paths; nil for those that do not exist
	staged  map[string]*wake.Link // nil drops the link
	changed bool
	skipped uint64 // bytes that the staged links skip

	finished finished

	tails map[string]stream.Info // of the streams read so far; zero for missing ones

	metadata Metadata
	streams  Streams
	maxLinks int
	now      func() int64

	allowance *allowance
	requested bool // a client asks for the links that it adds
	deferring bool // new links are left to the worker's next request for work
	full      bool // a link was refused
}

// set stages a new head.
func (d *draft) set(head wake.Subscription) { d.head, d.changed = head, true }

// add stages a new link. It returns ErrLimit, wrapped, at a limit.
func (d *draft) add(link wake.Link) (err error) {
	switch {
	case d.deferring:
		err = ErrLimit
	case d.head.Links >= d.maxLinks:
		err = fmt.Errorf("%w: a subscription has at most %d streams, and this one would have more", ErrLimit, d.maxLinks)
	case d.head.Links > 0 || d.requested: // a pattern's first link always fits, so its streams can be worked off one by one
		err = d.promiseLink(link)
	}
	if err != nil {
		d.full = true
		return err
	}
	d.head.Links++
	d.put(link)
	return nil
}

// promiseLink sets memory aside for a link. A subscription grows only while it is smaller than what is free, so small ones go
// on when large ones are refused.
func (d *draft) promiseLink(link wake.Link) error {
	link.Since = 1 // it has this size while it is pending
	bytes := stream.MetadataMemory(linkKey(d.head.ID, link.Path), link.Encode())
	return d.promise(bytes, bytes*int64(d.head.Links))
}

// put stages a changed link.
func (d *draft) put(link wake.Link) { d.staged[link.Path], d.changed = &link, true }

// drop stages the removal of a link.
func (d *draft) drop(path string) {
	d.head.Links--
	d.staged[path], d.changed = nil, true
}

// batch returns the draft as one compare-and-set. It always writes the head, whose
// version makes all changes of the subscription serial.
func (d *draft) batch() (stream.MetadataBatch, error) {
	head, err := d.head.Encode()
	if err != nil {
		return stream.MetadataBatch{}, err
	}
	batch := stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: headKey(d.head.ID), Version: d.version}},
		Sets:   []stream.MetadataSet{{Key: headKey(d.head.ID), Value: head}},
	}
	for _, path := range slices.Sorted(maps.Keys(d.staged)) {
		set := stream.MetadataSet{Key: linkKey(d.head.ID, path)}
		if link := d.staged[path]; link != nil {
			set.Value = d.storable(*link).Encode()
		}
		batch.Sets = append(batch.Sets, set)
	}
	batch.Sets = append(batch.Sets, d.finished.sets(d.head.ID)...)
	return batch, nil
}

// extended reports whether all members know the worker extension. A lease may prove that before this node has heard of it.
func (d *draft) extended() bool { return d.metadata.Level() >= feature.Workers || d.head.Extended() }

// storable returns a link without the fields that some member could not read.
func (d *draft) storable(link wake.Link) wake.Link {
	if d.extended() {
		return link
	}
	stored := link.MoveTo(link.Acked)
	if d.metadata.Level() >= feature.Recovery { // otherwise workers learn of them only in the wake that finds them
		stored.Skipped = link.Skipped
	}
	return stored
}

func wrap(operation string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("subscription: %s: %w", operation, err)
}

// maxConflicts bounds the retries of a change after conflicts. Each conflict means that
// another change succeeded.
const maxConflicts = 64

// load reads a subscription. It returns ErrNotFound if there is none, or if it is an orphan, which it erases.
func (m *Manager) load(ctx context.Context, id string, a *allowance) (*draft, error) {
	for range maxConflicts {
		d, err := m.read(ctx, id, a)
		if err != nil {
			return nil, err
		}
		if orphan, err := m.isOrphan(ctx, d.head); !orphan {
			return d, err
		}
		if err := erase(ctx, m.metadata, id, d.version); err != nil && !errors.Is(err, stream.ErrMetadataConflict) {
			return nil, err
		}
	}
	return nil, fmt.Errorf("%w: %q", ErrContended, id)
}

// read reads a subscription's record. It returns ErrNotFound if there is none.
func (m *Manager) read(ctx context.Context, id string, a *allowance) (*draft, error) {
	d := m.blank(a)
	value, version, err := m.metadata.Get(ctx, Home(id), headKey(id))
	if err != nil {
		return nil, wrap("read", err)
	}
	if version == 0 {
		return nil, ErrNotFound
	}
	d.version = version
	d.head, err = wake.DecodeSubscription(value)
	return d, err
}

// blank returns a draft of a subscription that does not exist yet. It replaces the allowance's previous draft.
func (m *Manager) blank(a *allowance) *draft {
	a.reset()
	return &draft{
		some: make(map[string]*wake.Link), staged: make(map[string]*wake.Link), tails: make(map[string]stream.Info),
		finished: finished{stored: make(wake.Blocks), blocks: make(wake.Blocks)},
		metadata: m.metadata, streams: m.streams, now: m.now,
		maxLinks: m.options.Limits.Links, allowance: a,
	}
}

// change reads a subscription, calls stage to change the draft, and commits that; after
// a conflict it begins again. Then it schedules a reconciliation. If stage returns an
// error, nothing is committed.
func (m *Manager) change(ctx context.Context, id string, stage func(*draft) error) error {
	committed, err := m.update(ctx, id, m.insisting(id, stage))
	if committed {
		m.changed(id)
	}
	return err
}

// update is change without the reconciliation. With an error, committed means that the
// outcome is unknown.
func (m *Manager) update(ctx context.Context, id string, stage func(*draft) error) (committed bool, err error) {
	a := &allowance{memory: m.memory}
	defer a.release()
	for range maxConflicts {
		d, err := m.load(ctx, id, a)
		if err != nil {
			return false, err
		}
		if err := stage(d); err != nil && d.torn(ctx) {
			continue
		} else if err != nil || !d.changed {
			return false, err
		}
		if err = m.commit(ctx, d); !errors.Is(err, stream.ErrMetadataConflict) {
			return true, err
		}
	}
	return false, fmt.Errorf("%w: %q", ErrContended, id)
}

// torn reports whether links may have been read after another change. A commit notices that by itself, but a refusal
// could rest on an old head and newer links.
func (d *draft) torn(ctx context.Context) bool {
	if !d.read && len(d.some) == 0 {
		return false
	}
	_, version, err := d.metadata.Get(ctx, Home(d.head.ID), headKey(d.head.ID))
	return err == nil && version != d.version
}

func (m *Manager) commit(ctx context.Context, d *draft) error {
	batch, err := d.batch()
	if err != nil {
		return wrap("encode", err)
	}
	switch err = m.metadata.Commit(ctx, Home(d.head.ID), batch); {
	case err != nil && !errors.Is(err, stream.ErrMetadataConflict) && !errors.Is(err, ErrNotCommitted):
		m.unsettle(d.head.ID)
	case err == nil && d.skipped > 0:
		m.skipped.Add(int64(d.skipped))
		m.options.Log.Warn("subscription skips data that was trimmed before it was acknowledged", "id", d.head.ID, "bytes", d.skipped)
	}
	if err == nil && d.head.Listed && len(d.staged) > 0 {
		m.tell(func(s *scheduler) { s.shortlistLinks(d.head.ID, d.staged) })
	}
	return wrap("commit", err)
}

// link returns one link with its staged change.
func (d *draft) link(ctx context.Context, path string) (link wake.Link, ok bool, err error) {
	if staged, is := d.staged[path]; is {
		if staged == nil {
			return wake.Link{}, false, nil
		}
		return *staged, true, nil
	}
	if d.read {
		i, ok := slices.BinarySearchFunc(d.stored, wake.Link{Path: path}, byPath)
		if ok {
			link = d.stored[i]
		}
		return link, ok, nil
	}
	if _, known := d.some[path]; !known {
		err = d.readLinks(ctx, []string{path})
	}
	if stored := d.some[path]; stored != nil {
		return *stored, true, nil
	}
	return wake.Link{}, false, err
}

// all returns all links with their staged changes, sorted by path.
func (d *draft) all(ctx context.Context) ([]wake.Link, error) {
	if err := d.readAll(ctx); err != nil {
		return nil, err
	}
	if len(d.staged) == 0 {
		return d.stored, nil
	}
	links := slices.DeleteFunc(slices.Clone(d.stored), func(link wake.Link) bool {
		_, is := d.staged[link.Path]
		return is
	})
	for _, staged := range d.staged {
		if staged != nil {
			links = append(links, *staged)
		}
	}
	slices.SortFunc(links, byPath)
	return links, nil
}

func byPath(a, b wake.Link) int { return strings.Compare(a.Path, b.Path) }

// named returns the existing links of paths.
func (d *draft) named(ctx context.Context, paths []string) (links []wake.Link, err error) {
	if err := d.readLinks(ctx, paths); err != nil {
		return nil, err
	}
	for _, path := range paths {
		link, ok, err := d.link(ctx, path)
		if err != nil {
			return nil, err
		}
		if ok {
			links = append(links, link)
		}
	}
	return links, nil
}

// readLinks reads the links of paths that the draft lacks. For more than a batch that may be most links, it reads all.
func (d *draft) readLinks(ctx context.Context, paths []string) error {
	if d.read || len(paths) > max(linkBatch, d.head.Links/2) {
		return d.readAll(ctx)
	}
	for batch := range slices.Chunk(paths, linkBatch) {
		if err := d.readBatch(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// readBatch is readLinks in one call.
func (d *draft) readBatch(ctx context.Context, paths []string) error {
	var missing, keys []string
	for _, path := range paths {
		if _, known := d.some[path]; !known {
			missing, keys = append(missing, path), append(keys, linkKey(d.head.ID, path))
		}
	}
	if len(keys) == 0 {
		return nil
	}
	if err := d.allowance.use(ctx, int64(len(keys))*(linkWork+wake.MaxError)); err != nil {
		return err
	}
	values, err := d.metadata.GetAll(ctx, Home(d.head.ID), keys)
	if err != nil {
		return wrap("read links", err)
	}
	for i, path := range missing {
		if values[i] == nil {
			d.some[path] = nil
			continue
		}
		link, err := wake.DecodeLink(path, values[i])
		if err != nil {
			return err
		}
		d.some[path] = &link
	}
	return nil
}

// readAll reads all stored links, once.
func (d *draft) readAll(ctx context.Context) error {
	if d.read {
		return nil
	}
	links := int64(d.head.Links)
	if err := d.allowance.expect(ctx, links*(linkWork+2*streamWork)); err != nil { // their tails mostly follow
		return err
	}
	d.allowance.used += links * linkWork
	prefix := linksKey(d.head.ID)
	var damage error
	err := d.metadata.List(ctx, Home(d.head.ID), prefix, func(key string, value []byte, _ uint64) bool {
		link, err := wake.DecodeLink(strings.TrimPrefix(key, prefix), value)
		d.stored, damage = append(d.stored, link), err
		d.allowance.used += int64(len(link.Attempt.Error))
		return damage == nil
	})
	d.read = errors.Join(err, damage) == nil
	return wrap("list links", errors.Join(err, damage))
}

// tail returns the stream at path; exists is false if clients cannot read it.
func (d *draft) tail(ctx context.Context, path string) (info stream.Info, exists bool, err error) {
	err = d.readTails(ctx, []string{path})
	info = d.tails[path]
	return info, info.Name != "", err
}

// readTails reads the tails of streams in one call, because each call may ask other
// nodes. The draft keeps the result; later appends are reported.
func (d *draft) readTails(ctx context.Context, paths []string) error {
	var names []stream.Name
	var work int64
	for _, path := range paths {
		if _, known := d.tails[path]; known {
			continue
		}
		name, err := nameOf(d.head, path)
		if err != nil {
			return err
		}
		names, work = append(names, name), work+workFor(path)
	}
	if len(names) == 0 {
		return nil
	}
	if err := d.allowance.use(ctx, work); err != nil {
		return err
	}
	infos, err := d.streams.Tails(ctx, names)
	for i, info := range infos {
		d.tails[names[i].Path()] = info
	}
	return wrap("read tails", err)
}

// views returns the links in the set with their streams. It stages the changes of links
// whose streams were deleted, replaced or trimmed. No worker may have the lease, because it may have read what is trimmed now.
// While a webhook's request is repeated, an earlier one may have arrived. Its acks of streams that are gone need their links,
// which therefore stay.
func (d *draft) views(ctx context.Context, in dirty) ([]wake.View, error) {
	links, err := d.known(ctx, in)
	if err != nil {
		return nil, err
	}
	views := make([]wake.View, 0, len(links))
	for _, link := range links {
		info, exists, err := d.tail(ctx, link.Path)
		if err != nil {
			return nil, err
		}
		look := d.view
		if d.head.Deadline != 0 && link.Stream != 0 {
			look = d.follow
		}
		if view, ok := look(link, info, exists); ok {
			views = append(views, d.skip(view))
		}
	}
	return views, nil
}

// skip stages the move of a cursor from which the stream cannot be read any more.
func (d *draft) skip(view wake.View) wake.View {
	next, bytes := view.Skip()
	if bytes == 0 || d.streams.ReplacesTrimmed(&view.Info) {
		return view
	}
	d.put(next.Link)
	d.head.Skipped, d.skipped = d.head.Skipped+bytes, d.skipped+bytes
	return next
}

// known returns the links in the set, and reads the tails of their streams.
func (d *draft) known(ctx context.Context, in dirty) (links []wake.Link, err error) {
	if in.scope >= linked {
		links, err = d.all(ctx)
	} else {
		links, err = d.named(ctx, slices.Sorted(maps.Keys(in.paths)))
	}
	paths := make([]string, 0, len(links))
	for _, link := range links {
		paths = append(paths, link.Path)
	}
	return links, errors.Join(err, d.readTails(ctx, paths))
}

// view stages the change of a link whose stream was deleted or replaced; ok is false if it was dropped.
func (d *draft) view(link wake.Link, info stream.Info, exists bool) (view wake.View, ok bool) {
	switch view, ok = d.follow(link, info, exists); {
	case !ok:
		d.drop(link.Path)
	case view.Link != link:
		d.put(view.Link)
	}
	return view, ok
}

// follow is view, but stages nothing.
func (d *draft) follow(link wake.Link, info stream.Info, exists bool) (view wake.View, ok bool) {
	next, keep := link.Follow(info, exists, d.head.Config.Selects(link.Path))
	if !exists { // show a stream that ends at the cursor, without work, which nothing could acknowledge
		info, next = stream.Info{ID: next.Acked.Incarnation, Tail: next.Acked.Position}, next.MoveTo(next.Acked)
		next.CloseAcked = link.CloseAcked
	}
	return wake.View{Link: next, Info: info, Closes: d.head.Closes}, keep
}

// stamp stages since when the streams are pending, if the draft is committed anyway.
func (d *draft) stamp(views []wake.View) {
	if !d.changed || !d.extended() {
		return
	}
	for _, view := range views {
		switch link := view.Link; {
		case view.Pending() && link.Since == 0:
			link.Since = view.PendingSince(d.now())
			d.put(link)
		case !view.Pending() && link.Since != 0:
			link.Since = 0
			d.put(link)
		}
	}
}

// patterns returns the subscription's pattern and the paths of its explicit links, each after its bucket.
func (d *draft) patterns(ctx context.Context) (all []string, err error) {
	if d.head.Config.Pattern != "" {
		all = append(all, inBucket(d.head, d.head.Config.Pattern))
	}
	links, err := d.all(ctx)
	for _, link := range links {
		if link.Explicit {
			all = append(all, covering(inBucket(d.head, link.Path)))
		}
	}
	return all, err
}
