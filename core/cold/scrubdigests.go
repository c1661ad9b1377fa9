package cold

import (
	"context"
	"errors"
	"slices"

	"ursula/core/stream"
)

// A stream's digest has up to 63 of its last bytes in clear text. These steps of a scrub look for deleted ones in entries.

// scrubDigests has the group remove trimmed bytes from its digests, and notes the streams that keep some.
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

// findBackupsByTables finds the backups whose tables have deleted bytes in digests. They need not keep an object with these bytes.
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
