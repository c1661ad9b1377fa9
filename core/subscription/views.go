package subscription

import (
	"context"
	"errors"
	"maps"
	"slices"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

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
