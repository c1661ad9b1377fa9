package leader

import (
	"bytes"
	"context"
	"fmt"
	"io"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/cold/search"
	"ursula/core/objstore"
)

// Read implements repair.Cluster.
func (n *Node) Read(ctx context.Context, r repair.Read) (repair.Part, error) {
	if r.Copy != nil {
		return repair.Part{}, refuse("the store %s is unknown", r.Copy.Store)
	}
	return ReadFrom(ctx, n.options.Objects, r)
}

// ReadFrom reads a part of a cold object or of a backup's part from a store, past its caches.
func ReadFrom(ctx context.Context, store objstore.Store, r repair.Read) (repair.Part, error) {
	ctx = objstore.Unreported(ctx)
	if _, ok := coldobject.ParseAnyKey(r.Key); !ok && !manifest.IsBackupKey(r.Key) {
		return repair.Part{}, refuse("%q is not the key of a cold object or of a backup's part", r.Key)
	}
	if r.Offset < 0 || r.Length < 0 || r.Length > repair.MaxRead {
		return repair.Part{}, refuse("a read has no negative offset, and 0 to %d bytes", repair.MaxRead)
	}
	ctx = objstore.Direct(ctx)
	object, err := store.Stat(ctx, r.Key)
	if err != nil || r.Length == 0 || r.Offset >= object.Size {
		return repair.Part{Size: object.Size}, err
	}
	data := make([]byte, min(int64(r.Length), object.Size-r.Offset))
	read, err := store.Get(ctx, r.Key, data, r.Offset)
	if err != nil && err != io.EOF {
		return repair.Part{}, err
	}
	return repair.Part{Size: object.Size, Data: data[:read]}, nil
}

// ReadStream implements repair.Cluster.
func (n *Node) ReadStream(ctx context.Context, s *search.Stream, from, to uint64) (data []byte, err error) {
	ctx = objstore.Unreported(ctx)
	if to < from || to-from > search.MaxRead {
		return nil, refuse("a read of a stream has 0 to %d bytes", search.MaxRead)
	}
	g, err := n.lead(ctx, s.Group)
	if err != nil {
		return nil, err
	}
	state := g.Freeze()
	defer state.Release()
	plan, err := state.InheritedPlan(s.Group, s.Name, s.ID, from, to)
	if state.Err() != nil {
		return nil, state.Err()
	}
	gone := fmt.Errorf("%w: [%d, %d) of %q", objstore.ErrNotFound, from, to, s.Name)
	if err != nil || plan.To != to {
		return nil, gone
	}
	for _, span := range plan.Spans {
		parts := span.Hot
		if at := span.Cold; at != nil {
			parts, err = n.open(coldobject.At(*at).Key()).read(ctx, at.Offset, at.Offset+span.To-span.From)
		}
		if span.Inherited != nil || manifest.IsLost(err) || cannotCheck(err) {
			return nil, gone
		} else if err != nil {
			return nil, err
		}
		data = append(data, bytes.Join(parts, nil)...)
	}
	return data, nil
}

// listingSize is the number of keys on a page of a listing. Each page lists the store from its
// beginning.
const listingSize = 50_000

// List implements repair.Cluster.
func (n *Node) List(ctx context.Context, l repair.Listing) (repair.ListingPage, error) {
	if l.Copy != nil {
		return repair.ListingPage{}, refuse("the store %s is unknown", l.Copy.Store)
	}
	return ListFrom(ctx, n.options.Objects, l)
}

// ListFrom lists the objects of a store that ReadFrom reads.
func ListFrom(ctx context.Context, store objstore.Store, l repair.Listing) (page repair.ListingPage, _ error) {
	for o, err := range store.List(ctx, l.Prefix) {
		if err != nil {
			return repair.ListingPage{}, err
		}
		if _, ok := coldobject.ParseAnyKey(o.Key); o.Key < l.After || !ok && !manifest.IsBackupKey(o.Key) {
			continue
		}
		if len(page.Objects) == listingSize {
			page.Next = o.Key
			break
		}
		page.Objects = append(page.Objects, repair.Object{Key: o.Key, Size: o.Size})
	}
	return page, nil
}
