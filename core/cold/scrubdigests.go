package cold

import (
	"context"
	"errors"
	"slices"

	"ursula/core/stream"
)

// scrubDigests is the scrub step that removes trimmed bytes from the digests of the group's
// streams. A digest can hold such bytes, because SHA-256 buffers up to 63 bytes of input in clear
// text. The step cannot remove them while any member runs a release without support for that. The
// scrub's report then lists the streams that still hold such bytes.
func (sc *scrubber) scrubDigests(ctx context.Context, r *replica) (scrubStep, bool) {
	s, group := r.scrub, r.ID()
	if s.digestsScrubbed || sc.digests == nil {
		return sc.beginScrub, true
	}
	if !sc.slots.full() {
		sc.slots.start(func() {
			var left Sample
			err := r.jobs.call(func() error {
				return sc.digests(ctx, group, func(name stream.Name) { left.add(string(name)) })
			})
			s.report.Digests, s.digestsScrubbed = left, err == nil
			if err != nil {
				s.fail(err)
			}
		})
	}
	return s.wait("removing trimmed bytes from digests")
}

// findBackupsByTables is the scrub step that reports which backups still hold deleted bytes in
// their manifest tables. A table has no stream data, but each of its stream entries has a digest.
// That digest holds up to 63 of the stream's last bytes in clear text. The previous step,
// findBackupsByObjects, looks only at stream data, and so can miss such a backup.
func (sc *scrubber) findBackupsByTables(ctx context.Context, r *replica) (scrubStep, bool) {
	s, group := r.scrub, r.ID()
	notes := slices.DeleteFunc(r.Backups(), func(n BackupNote) bool {
		return n.To == 0 || n.Gone || slices.Contains(s.report.Backups, n.Name)
	})
	if s.tablesRead || len(notes) == 0 {
		return nil, true
	}
	if !sc.slots.full() {
		state := r.Freeze()
		sc.slots.start(func() {
			var retaining []string
			err := r.jobs.call(func() error {
				defer state.Release()
				for _, n := range notes {
					if !sc.backups.hasOnlyLiveDigests(ctx, n, group, state) {
						retaining = append(retaining, n.Name)
					}
				}
				return errors.Join(ctx.Err(), state.Err())
			})
			if err != nil {
				s.fail(err)
				return
			}
			s.report.Backups, s.tablesRead = append(slices.Clip(s.report.Backups), retaining...), true
		})
	}
	return s.wait("reading the tables of backups")
}
