package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
)

const (
	// maxProbes limits the data objects that are probed before the deletion of one backup, apart
	// from those that nodes have reported. Each group has an equal share.
	maxProbes    = 10_000
	probesAtOnce = 16
)

// partNeeds is what one part of a backup needs.
type partNeeds struct {
	deletion.RootNeeds
	unread error // why the tables could not be read; RootNeeds then has only Keys
}

// readNeeds reads the parts of a backup, and their tables.
func readNeeds(ctx context.Context, store objstore.Conditional, id manifest.BackupID) ([]partNeeds, error) {
	parts, err := manifest.ReadBackupParts(ctx, store, id)
	if err != nil {
		return nil, err
	}
	var all []partNeeds
	for _, part := range parts {
		needs, unread := deletion.ReadRootNeeds(ctx, store, &part.Root)
		all = append(all, partNeeds{needs, unread})
	}
	return all, nil
}

// reportedWithheld returns the keys of Scheduler.Withheld.
func (s *Scheduler) reportedWithheld() []string {
	if s.Withheld == nil {
		return nil
	}
	return s.Withheld()
}

// checkReported returns an error if a backup needs an object that a node has reported as withheld,
// and that the store still does not deliver. Without reports, it reads nothing.
func (s *Scheduler) checkReported(ctx context.Context, id manifest.BackupID) error {
	reported := s.reportedWithheld()
	if len(reported) == 0 {
		return nil
	}
	parts, err := readNeeds(ctx, s.Manager.Store, id)
	if err != nil {
		return err
	}
	for _, part := range parts {
		if part.unread != nil {
			return part.unread
		}
		if err := probeAll(ctx, s.Manager.Store, onlyIn(part.RootNeeds, deletion.RootNeeds{}, reported)); err != nil {
			return err
		}
	}
	return nil
}

// successor is the newest backup with intact parts, during one rotation. It replaces an older
// backup only if the store delivers the objects that it needs and the older one does not.
//
// A withheld object that both need keeps both from being restored, so it is no reason to keep the
// older one. Otherwise one such object would fill the record, and so stop new backups.
type successor struct {
	id        manifest.BackupID
	store     objstore.Conditional
	parts     []partNeeds
	reported  []string        // see Scheduler.Withheld
	delivered map[string]bool // the keys that have passed a probe
}

func (s *Scheduler) readSuccessor(ctx context.Context, id manifest.BackupID) (*successor, error) {
	parts, err := readNeeds(ctx, s.Manager.Store, id)
	if err != nil {
		return nil, fmt.Errorf("read backup %s: %w", id.Name, err)
	}
	return &successor{
		id: id, store: s.Manager.Store, parts: parts, reported: s.reportedWithheld(), delivered: make(map[string]bool),
	}, nil
}

// checkReplaces returns an error unless the successor replaces an older backup.
func (n *successor) checkReplaces(ctx context.Context, older manifest.BackupID) error {
	// What cannot be read of the older backup excuses no object, so an error only adds probes.
	olderParts, _ := readNeeds(ctx, n.store, older)
	olderNeeds := make(map[uint32]deletion.RootNeeds)
	for _, part := range olderParts {
		olderNeeds[part.Group] = part.RootNeeds
	}
	var keys []string
	for _, part := range n.parts {
		shared := olderNeeds[part.Group]
		if part.unread != nil && !n.sharesWithheldTable(ctx, part, shared) {
			return part.unread
		}
		keys = append(keys, onlyIn(part.RootNeeds, shared, slices.Concat(n.reported, part.Keys))...)
		keys = append(keys, newestOnlyIn(part.RootNeeds, shared, maxProbes/len(n.parts))...)
	}
	slices.Sort(keys)
	keys = slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return n.delivered[key] })
	if err := probeAll(ctx, n.store, keys); err != nil {
		return err
	}
	for _, key := range keys {
		n.delivered[key] = true
	}
	return nil
}

// sharesWithheldTable reports whether a part cannot be read because of a withheld object that an
// older part needs too.
func (n *successor) sharesWithheldTable(ctx context.Context, part partNeeds, older deletion.RootNeeds) bool {
	if !objcheck.IsWithheld(part.unread) {
		return false
	}
	for _, key := range part.Keys {
		if older.Has(key) && objcheck.IsWithheld(objcheck.Probe(ctx, n.store, key)) {
			return true
		}
	}
	return false
}

// onlyIn returns those of the keys that needs has, and other has not.
func onlyIn(needs, other deletion.RootNeeds, keys []string) (found []string) {
	for _, key := range keys {
		if needs.Has(key) && !other.Has(key) {
			found = append(found, key)
		}
	}
	return found
}

// newestOnlyIn returns the keys of the newest data objects that needs has, and other has not.
func newestOnlyIn(needs, other deletion.RootNeeds, limit int) (found []string) {
	for _, object := range slices.Backward(needs.Objects) {
		if len(found) == limit {
			break
		}
		if key := coldobject.Of(needs.Group, object).Key(); !other.Has(key) {
			found = append(found, key)
		}
	}
	return found
}

// probeAll reads a byte of each object, and stops at the first that the store does not deliver.
func probeAll(ctx context.Context, store objstore.Store, keys []string) error {
	probes, probing := errgroup.WithContext(ctx)
	probes.SetLimit(probesAtOnce)
	for _, key := range keys {
		if probing.Err() != nil {
			break
		}
		probes.Go(func() error { return objcheck.Probe(ctx, store, key) })
	}
	return errors.Join(probes.Wait(), ctx.Err())
}
