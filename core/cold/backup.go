package cold

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/cold/rootcheck"
	"ursula/core/objstore"
)

// backupWriter writes and deletes a group's parts of named backups. A group's part is a copy of its
// manifest.Root, which describes its latest checkpoint.
type backupWriter struct {
	store       objstore.Store
	claim       *atomic.Pointer[claim]
	roots       *rootClaimer
	checkpoints *checkpointer
	log         *slog.Logger
	kick        func()
}

// due reports whether backUp has a step to take now. After a checkpoint has failed, parts wait for
// the next one that succeeds. The part of a large group also waits until the node has room for a
// long job.
func (w *backupWriter) due(r *replica) bool {
	if r.notes.Paused(time.Now()) {
		return false
	}
	p, cp := r.published, w.checkpoints
	return slices.ContainsFunc(r.Backups(), func(n BackupNote) bool {
		if !needsStep(n) || n.Gone || n.Term != p.term {
			return needsStep(n)
		}
		return p.done == p.begun && (cp.long < maxLongBackups || !cp.isLong(p.root.Tables))
	})
}

// needsStep reports whether a backup's part must still be written or deleted.
func needsStep(n BackupNote) bool { return (n.To == 0 || n.Gone) && n.Name != "" }

// backUp takes the next step for each backup that has a BackupNote in the group. For a new backup,
// it writes the group's part. For a backup that is being deleted (BackupNote.Gone), it deletes the
// part.
//
// It stops if a step fails. It also stops if the Raft term has changed since this node claimed the
// group's root, because the root must first be claimed for the new term (see rootClaimer).
func (w *backupWriter) backUp(ctx context.Context, r *replica) {
	notes := r.Backups()
	// The pins must see each note before a step changes it.
	r.published.pins.update(notes, r.gate.Findings().Backups, time.Now())
	for _, n := range startingAfter(notes, r.failedBackup) {
		if !needsStep(n) {
			continue
		}
		if !r.inClaimedTerm() || r.backoff.unsettled {
			// This node must claim the root for the new term before it numbers objects in that
			// term.
			return
		}
		if n.Gone {
			deleted, err := w.deletePart(ctx, r, n.BackupID)
			if err != nil {
				r.failedBackup = n.Name
				w.roots.publishFailed(ctx, r, r.published.term, err)
				return
			}
			if !deleted {
				continue
			}
		} else if n.Term != r.published.term {
			// Commit this term to the note before writing the part, so that earlier leaders cannot
			// update the note.
			n.Term = r.published.term
		} else {
			n.To, n.BackupDamage = w.backUpTo(ctx, r, n.BackupID)
			if n.To == 0 && (r.published == nil || r.backoff.Closed(time.Now())) {
				r.failedBackup = n.Name
				return
			} else if n.To == 0 {
				continue // the part has to wait, but another backup's step need not
			}
		}
		if err := r.NoteBackup(ctx, n); err != nil {
			w.noteFailed(r, err)
			return
		}
		r.notes.Succeed()
		// Wake the flusher for the backup's next step, or to delete garbage that the backup kept.
		w.kick()
	}
}

// startingAfter returns the notes, which are sorted by name, with those up to the given name moved
// to the end. A backup whose step keeps failing thus holds up no other.
func startingAfter(notes []BackupNote, name string) []BackupNote {
	next := max(slices.IndexFunc(notes, func(n BackupNote) bool { return n.Name > name }), 0)
	return slices.Concat(notes[next:], notes[:next])
}

// deletePart deletes the group's part of a backup, unless the claim on the root is lost. A restored
// cluster keeps the backups that it has found, and the old one may not have noticed the restore.
//
// If the store denies the deletion, deleted is false without an error, so that the group keeps its
// claim and its other backups go on.
func (w *backupWriter) deletePart(ctx context.Context, r *replica, id manifest.BackupID) (deleted bool, err error) {
	if err := r.published.writer.Check(ctx); err != nil {
		return false, err
	}
	err = deletion.BackupPart(ctx, w.claim.Load().roots, id, r.ID())
	if !errors.Is(err, objstore.ErrRefused) {
		return err == nil, err
	}
	first := r.notes.Fail(time.Now())
	if first {
		w.log.Warn("the store refuses to delete a part of a backup", "backup", id.Name, "group", r.ID(), "err", err)
	}
	return false, nil
}

// noteFailed handles an error of NoteBackup. A refusal pauses only the group's backups: a full disk
// refuses notes, and the group's deletions may be needed to free it.
func (w *backupWriter) noteFailed(r *replica, err error) {
	if r.backoff.unsettled {
		r.commitFailed(err)
	} else if r.notes.Fail(time.Now()) {
		w.log.Warn("a step of a backup cannot be recorded for now", "group", r.ID(), "err", err)
	}
}

// backUpTo writes the group's part of a backup. A group numbers its cold objects in increasing
// order, and the first result is an upper bound on the numbers of the objects that the part needs
// (BackupNote.To), or 0 after a failure. The second result describes any objects that the part
// needs but that are missing from the store.
func (w *backupWriter) backUpTo(ctx context.Context, r *replica, id manifest.BackupID) (uint64, manifest.BackupDamage) {
	if p, cp := r.published, w.checkpoints; p.done != p.begun || cp.isLong(p.root.Tables) && !cp.admitLong(r, maxLongBackups) {
		return 0, manifest.BackupDamage{}
	}
	missing, ok := w.checkedCheckpoint(ctx, r, id)
	if ok && slices.ContainsFunc(r.published.root.Keys(), func(key string) bool { return slices.Contains(missing, key) }) {
		// A missing object holds the checkpoint's tables or metadata entries. Unlike stream data,
		// these can be rewritten from the group's state, so write another checkpoint that does so.
		r.dropTables()
		r.published.metadata = unknownVersion
		missing, ok = w.checkedCheckpoint(ctx, r, id)
	}
	if !ok {
		return 0, manifest.BackupDamage{}
	}
	part := manifest.BackupPart{To: r.NextObject(), Root: r.published.root}
	// The lineage tells a search which history the bytes belong to.
	part.Root.Lineage, part.Root.Waiting = r.Lineage(), 0
	if !r.inClaimedTerm() {
		// The bound may be of a later term, and would then outrank the part of another leader.
		return 0, manifest.BackupDamage{}
	}
	if len(missing) > 0 {
		// Once the part or its note says "damaged", an operator may delete another backup. The
		// guard of the last good copy reads only the list of damage.
		if err := w.listDamage(ctx, r, missing); err != nil {
			w.noteFailed(r, err)
			return 0, manifest.BackupDamage{}
		}
		part.BackupDamage = manifest.BackupDamage{Missing: len(missing), FirstMissing: missing[0]}
		w.log.Error("a backup needs objects that the store lacks", "backup", id.Name, "group", r.ID(), "objects", len(missing), "first", missing[0])
	}
	if invariants.Enabled {
		for _, object := range tablesOf(&part.Root) {
			invariants.Check(object <= part.To, "a backup's bound covers the objects with its tables")
		}
	}
	writer := r.published.writer
	err := r.jobs.call(func() error {
		if err := manifest.AdvanceBackup(ctx, w.claim.Load().roots, id, &part); err != nil {
			return err
		}
		// A restore claims the roots and then lists the backups. So either it finds the part, or
		// this check fails.
		return writer.Check(ctx)
	})
	if err != nil {
		w.roots.publishFailed(ctx, r, r.published.term, err)
		return 0, manifest.BackupDamage{}
	}
	return part.To, part.BackupDamage
}

// listDamage adds the objects that the group's checkpoint lacks to the list of damage.
func (w *backupWriter) listDamage(ctx context.Context, r *replica, missing []string) error {
	options, known := w.checkpoints.options, r.Damage()
	if options.RecordDamage == nil {
		options.Reader.suspect(known, missing)
		return nil
	}
	var notes []DamageNote
	for _, key := range missing {
		note := DamageNote{Key: key, Group: r.ID()}
		if i := slices.IndexFunc(known, note.sameEntry); i >= 0 {
			note.Damage = known[i].Damage // the object may be damaged rather than absent
		}
		notes = append(notes, note)
	}
	return r.jobs.call(func() error { return options.RecordDamage(ctx, notes) })
}

// unknownVersion is a value for published.metadata that forces the next checkpoint to write the
// group's metadata entries. That field normally holds the version of the entries that were written
// last, and a checkpoint skips them if they still have this version. No real version equals
// unknownVersion.
const unknownVersion = ^uint64(0)

// checkedCheckpoint writes a checkpoint, and returns the keys of any objects that the checkpoint
// references but that are missing from the store, or on the list of damage.
//
// After a failed check, it writes no checkpoint until the stored root can be checked, apart from
// one that replaces the tables. An unfinished backup stops all deletions, so a checkpoint for each
// attempt would fill the store.
func (w *backupWriter) checkedCheckpoint(
	ctx context.Context, r *replica, id manifest.BackupID,
) (missing []string, ok bool) {
	if r.rootUnreadable && !r.rewriteTables {
		if _, err := w.checkRoot(ctx, r); err != nil {
			w.checkFailed(ctx, r, id, err)
			return nil, false
		}
	}
	if !w.checkpoints.checkpoint(ctx, r) {
		return nil, false
	}
	missing, err := w.checkRoot(ctx, r)
	if err != nil {
		w.checkFailed(ctx, r, id, err)
		return nil, false
	}
	r.rootUnreadable, r.replacedFor = false, manifest.BackupID{}
	return missing, true
}

// checkRoot returns the keys of the missing or damaged objects that the stored root needs.
func (w *backupWriter) checkRoot(ctx context.Context, r *replica) (missing []string, err error) {
	root, damage := r.published.root, r.Damage()
	err = r.jobs.call(func() error {
		checker := rootcheck.New(w.store)
		if err := w.excludeDamage(ctx, checker, damage); err != nil {
			return err
		}
		report, err := checker.Check(ctx, &root)
		if err != nil {
			return err
		}
		if len(report.Missing) == 0 {
			w.checkpoints.options.Reader.report(report.Unread)
		}
		missing, err = report.Unusable()
		return err
	})
	return missing, err
}

// excludeDamage makes the objects on the list of damage count as missing, unless they read well
// again.
func (w *backupWriter) excludeDamage(ctx context.Context, checker *rootcheck.Checker, notes []DamageNote) error {
	for _, n := range notes {
		if n.Missing() {
			continue // the listing shows it
		}
		if _, err := n.Check(ctx, w.store); manifest.IsLost(err) || objcheck.IsWithheld(err) {
			checker.Exclude(n.Key)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// checkFailed handles an error of checkRoot by pausing the group's backups. The claim on the root
// stays: no write has failed, and each new claim would write the root and a checkpoint.
func (w *backupWriter) checkFailed(ctx context.Context, r *replica, id manifest.BackupID, err error) {
	if ctx.Err() != nil {
		return
	}
	if objcheck.IsWithheld(err) && !r.awaitsPart(r.replacedFor) {
		// The next attempt gets new tables. If the store withholds those too, more would not help.
		r.replacedFor = id
		r.dropTables()
	}
	if !r.rootUnreadable {
		w.log.Warn("a backup waits until the group's checkpoint can be read", "group", r.ID(), "err", err)
	}
	r.rootUnreadable = true
	r.notes.Fail(time.Now())
}

// awaitsPart reports whether the group's part of a backup must still be written.
func (r *replica) awaitsPart(id manifest.BackupID) bool {
	return slices.ContainsFunc(r.Backups(), func(n BackupNote) bool {
		return n.BackupID == id && needsStep(n) && !n.Gone
	})
}
