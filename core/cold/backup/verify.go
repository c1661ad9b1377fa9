package backup

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/pacer"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/rootcheck"
	"ursula/core/objstore"
)

// objectPause is the longest time between two objects of a verification. Objects of 8 MiB are thus
// read at 32 MiB a second, unless that would miss verifier.within.
const objectPause = 250 * time.Millisecond

// handover is a backup that rotation would delete, and the next newer intact one.
//
// An object that only the next one needs may be the rewrite of one that only the older one keeps.
// So this is the last moment at which its damage can be repaired. Each object comes up in one
// handover, so rotation reads it once.
type handover struct{ older, next manifest.BackupID }

// progress counts, by group, the objects in the order of neededKeys that need no further read.
type progress map[uint32]int

// partError is a failure in a group's part of the next backup.
type partError struct {
	group uint32
	err   error
}

func (e *partError) Error() string { return e.err.Error() }
func (e *partError) Unwrap() error { return e.err }

// verifier checks all checksums of the objects of handovers. It holds the numbers of the objects of
// two backups, and a few MiB of data.
type verifier struct {
	store  objstore.Conditional
	pacer  *pacer.Pacer
	within time.Duration // pauses shrink so that a handover takes no longer
}

// verify reads the objects that the next backup needs and the older one does not. It stops at the
// first failure, and a call with the same progress continues there.
func (v verifier) verify(ctx context.Context, h handover, done progress) error {
	older, err := readOlder(ctx, v.store, h.older)
	if err != nil {
		return fmt.Errorf("read backup %s: %w", h.older.Name, err)
	}
	next, err := readNeeds(ctx, v.store, h.next)
	if err != nil {
		return err
	}
	count := 1
	for _, part := range next {
		for range older.lacks(part.RootNeeds, done[part.Group]) {
			count++
		}
	}
	run := verifyRun{v, time.Now(), min(objectPause, v.within/time.Duration(count)), time.Now()}
	for _, part := range next {
		err := run.verifyPart(ctx, part.RootNeeds, older, done)
		if err == nil && part.Unread != nil && !sharesWithheldTable(ctx, v.store, part, older.of(part.Group)) {
			err = part.Unread
		}
		if err != nil {
			return &partError{part.Group, err}
		}
	}
	return nil
}

// olderNeeds is what the parts of a handover's older backup are known to need.
type olderNeeds []deletion.RootNeeds

// readOlder leaves out what is lost or withheld, which only adds reads. It fails in an outage,
// which would otherwise have the whole next backup read.
func readOlder(ctx context.Context, store objstore.Conditional, id manifest.BackupID) (older olderNeeds, _ error) {
	parts, err := readNeeds(ctx, store, id)
	if err != nil && !rootcheck.IsFault(err) {
		return nil, err
	}
	for _, part := range parts {
		if part.Unread != nil && !rootcheck.IsFault(part.Unread) {
			return nil, part.Unread
		}
		older = append(older, part.RootNeeds)
	}
	return older, nil
}

// of returns the needs of a group, which are empty if it has no part.
func (o olderNeeds) of(group uint32) deletion.RootNeeds {
	if i := slices.IndexFunc(o, func(n deletion.RootNeeds) bool { return n.Group == group }); i >= 0 {
		return o[i]
	}
	return deletion.RootNeeds{}
}

// lacks yields the keys of a newer part that no older part needs, with their positions in
// neededKeys, beginning at from. A split may have moved an object to another group's part.
func (o olderNeeds) lacks(part deletion.RootNeeds, from int) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		own := o.of(part.Group)
		for i, key := range neededKeys(part) {
			has := func(n deletion.RootNeeds) bool { return n.Has(key) }
			if i >= from && !has(own) && !slices.ContainsFunc(o, has) && !yield(i, key) {
				return
			}
		}
	}
}

// neededKeys yields the keys of all objects of a part. Keys come first, so that positions do not
// depend on whether the tables could be read.
func neededKeys(part deletion.RootNeeds) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for i, key := range part.Keys {
			if !yield(i, key) {
				return
			}
		}
		for i, object := range part.Objects {
			if !yield(len(part.Keys)+i, coldobject.Of(part.Group, object).Key()) {
				return
			}
		}
	}
}

// verifyRun paces the reads of one call of verify.
type verifyRun struct {
	verifier
	began time.Time
	pause time.Duration // for each object
	due   time.Time     // of the next batch
}

func (r *verifyRun) verifyPart(ctx context.Context, part deletion.RootNeeds, older olderNeeds, done progress) error {
	var batch []string
	for i, key := range older.lacks(part, done[part.Group]) {
		if len(batch) == rootcheck.Whole.AtOnce() {
			if err := r.verifyBatch(ctx, batch); err != nil {
				return err
			}
			batch, done[part.Group] = nil, i
		}
		batch = append(batch, key)
	}
	if err := r.verifyBatch(ctx, batch); err != nil {
		return err
	}
	done[part.Group] = max(done[part.Group], len(part.Keys)+len(part.Objects))
	return nil
}

func (r *verifyRun) verifyBatch(ctx context.Context, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	if err := backoff.Sleep(ctx, time.Until(r.due)); err != nil {
		return err
	}
	r.due = time.Now().Add(time.Duration(len(keys)) * r.pause)
	urgency := func() float64 { return float64(time.Since(r.began)) / float64(r.within) }
	job := r.pacer.Begin(pacer.ChecksumScan, 0, urgency)
	defer job.End()
	return rootcheck.Require(pacer.With(ctx, job), r.store, keys, rootcheck.Whole)
}

// lostObject returns the key and the group of the object that an error of verify proves missing or
// damaged.
func lostObject(err error) (key string, group uint32, ok bool) {
	part, inPart := errors.AsType[*partError](err)
	fault, ofObject := errors.AsType[*rootcheck.Fault](err)
	if !inPart || !ofObject || !manifest.IsLost(fault) {
		return "", 0, false
	}
	return fault.Key, part.group, true
}
