package subscription

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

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
