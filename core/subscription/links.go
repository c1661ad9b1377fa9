package subscription

import (
	"context"
	"errors"
	"slices"
	"strings"

	"ursula/core/subscription/wake"
)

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
