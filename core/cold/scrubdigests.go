package cold

import (
	"context"
	"errors"
	"slices"

	"ursula/core/stream"
)

// A stream's digest is the state of a running SHA-256, which holds up to 63 of the stream's last bytes in clear text.
// The scrub steps in this file handle deleted bytes in digests.

// scrubDigests removes trimmed bytes from the group's digests, and lists in the scrub's report the streams whose
// digests still hold trimmed bytes.
func (sc *scrubber) scrubDigests(ctx context.Context, r *replica) (scrubStep, bool) {
	s, group := r.scrub, r.ID()
	if s.digestsScrubbed || sc.digests == nil {
		return sc.beginScrub, true
	}
	if !sc.tasks.busy() {
		var left Sample
		sc.tasks.start(func() error {
			return sc.digests(ctx, group, func(name stream.Name) { left.add(string(name)) })
		}, func(err error) {
			if s.report.Digests, s.digestsScrubbed = left, err == nil; err != nil {
				s.fail(err)
			}
		})
	}
	return s.wait("removing trimmed bytes from digests")
}

// findBackupsByTables adds further backups to the scrub's report: those whose tables have a stream entry with deleted
// bytes in its digest. The previous step, findBackupsByObjects, can miss such a backup, because it looks only at stream
// data and not at stream entries.
func (sc *scrubber) findBackupsByTables(ctx context.Context, r *replica) (scrubStep, bool) {
	s, group := r.scrub, r.ID()
	notes := slices.DeleteFunc(r.Backups(), func(n BackupNote) bool {
		return n.To == 0 || n.Gone || slices.Contains(s.report.Backups, n.Name)
	})
	if s.tablesRead || len(notes) == 0 {
		return nil, true
	}
	if !sc.tasks.busy() {
		state := r.Freeze()
		var retaining []string
		sc.tasks.start(func() error {
			defer state.Release()
			for _, n := range notes {
				if !sc.backups.hasOnlyLiveDigests(ctx, n, group, state) {
					retaining = append(retaining, n.Name)
				}
			}
			return errors.Join(ctx.Err(), state.Err())
		}, func(err error) {
			if err != nil {
				s.fail(err)
				return
			}
			s.report.Backups, s.tablesRead = append(slices.Clip(s.report.Backups), retaining...), true
		})
	}
	return s.wait("reading the tables of backups")
}
