// Package rootcheck answers whether a store has the objects that a checkpoint or a part of a backup
// needs. deletion.RootNeeds defines those objects, and package objcheck reads each one.
//
// Every check separates two kinds of failure. A Fault concerns one object, which is missing,
// damaged, withheld or of a newer format. Any other failure, such as an outage, ends the check with
// an error, and proves nothing.
//
// The deletion gate does not use this package, because it exists to give a second opinion.
package rootcheck

import (
	"context"
	"slices"

	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
)

// Needs is what a root needs, as far as its tables can be read.
type Needs struct {
	deletion.RootNeeds
	Unread error // why the tables could not be read; RootNeeds then has only Keys
}

// ReadNeeds reads a root's tables.
func ReadNeeds(ctx context.Context, store objstore.Store, root *manifest.Root) Needs {
	needs, unread := deletion.ReadRootNeeds(ctx, store, root)
	return Needs{needs, unread}
}

// Report is the result of Checker.Check.
type Report struct {
	Needs
	// Missing has the sorted keys of the needed objects that are absent, empty or excluded. If one
	// of Keys is among them, or Unread is set, the objects with stream bytes were not checked.
	Missing []string
}

// Unusable returns the sorted keys of the objects that keep the root from being restored. A lost
// table may not tell its object, so all of Keys count then. The error is that of tables which could
// not be read for another reason.
func (r Report) Unusable() ([]string, error) {
	switch {
	case len(r.Missing) > 0 || r.Unread == nil:
		return r.Missing, nil
	case manifest.IsLost(r.Unread):
		return sorted(r.Keys), nil
	}
	return nil, r.Unread
}

// Checker compares roots with a listing of the store. It lists each group's objects only once, so
// check only roots that were written before its first use. A later root may need objects that were
// uploaded after the listing.
type Checker struct {
	store    objstore.Store
	listing  *objcheck.Listing
	excluded map[string]bool
}

// New returns a Checker for a store. It makes no request yet.
func New(store objstore.Store) *Checker {
	return &Checker{store, objcheck.NewListing(store), make(map[string]bool)}
}

// Exclude makes an object count as missing, for damage that a listing does not show.
func (c *Checker) Exclude(key string) { c.excluded[key] = true }

// Check reads a root's tables, and finds the needed objects that the store lacks.
func (c *Checker) Check(ctx context.Context, root *manifest.Root) (r Report, err error) {
	if r.Missing, err = c.missing(ctx, sorted(root.Keys())); err != nil {
		return Report{}, err
	}
	r.Needs = ReadNeeds(ctx, c.store, root)
	switch {
	case r.Unread != nil && !IsFault(r.Unread):
		return Report{}, r.Unread
	case r.Unread != nil || len(r.Missing) > 0:
		return r, nil
	}
	r.Missing, err = c.missing(ctx, r.All())
	return r, err
}

// missing returns those of the sorted keys that the store lacks, or that are excluded.
func (c *Checker) missing(ctx context.Context, keys []string) ([]string, error) {
	missing, err := c.listing.Missing(ctx, keys)
	if err != nil {
		return nil, err
	}
	for key := range c.excluded {
		if _, needed := slices.BinarySearch(keys, key); needed {
			missing = append(missing, key)
		}
	}
	return sorted(missing), nil
}

func sorted(keys []string) []string { return slices.Compact(slices.Sorted(slices.Values(keys))) }
