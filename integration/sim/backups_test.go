package sim

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/cold/manifest"
	"ursula/integration/lib/wire"
)

// The kinds of backups. The operator keeps the newest of each, and restores them all in the end.
const (
	namedBackup  = "backup"
	firstBackup  = "backup of the standalone node"
	copiedBackup = "copied backup"
	copiedDisks  = "copy of the data directories"

	newestScheduled = "scheduled backup"
	oldestScheduled = "scheduled backup that is next to be deleted"
)

// copiesURL names the store to which the operator copies backups.
const copiesURL = "s3://simulation/copies"

// backup is a named backup, or a copy of the data directories.
type backup struct {
	name   string
	holder *Server // server whose directory has the backup; nil if it is in S3
	disks  []*Disk

	streams map[string][]byte // content of some streams at the backup request; they only grow
}

// sample reads the streams that a backup is checked by.
func (o *operator) sample() (_ map[string][]byte, err error) {
	streams := map[string][]byte{"lasting/0": nil, "lasting/1": nil, "lasting/2": nil}
	for _, f := range o.load.feeders {
		streams[f.stream] = nil
	}
	for name := range streams {
		if streams[name], err = o.load.readAll(o.random, name); err != nil {
			return nil, err
		}
	}
	return streams, nil
}

// keepBackup creates a named backup, and deletes the last one of its kind.
func (o *operator) keepBackup(kind string) error {
	streams, err := o.sample()
	if err != nil {
		return err
	}
	o.named++
	last, next := o.backups[kind], &backup{name: fmt.Sprint("backup-", o.named), streams: streams}
	o.backups[kind] = next
	if err := o.CreateBackup(next.name); err != nil || last == nil {
		return err
	}
	o.deleted = append(o.deleted, last.name)
	return o.DeleteBackup(last.name)
}

// copyBackup creates a backup, copies it to another store, and verifies that.
func (o *operator) copyBackup() error {
	if err := o.keepBackup(namedBackup); err != nil {
		return err
	}
	b := *o.backups[namedBackup]
	if err := o.CopyBackup(b.name, o.store, copiesURL); err != nil {
		return err
	}
	o.backups[copiedBackup] = &b
	return o.VerifyStore(copiesURL)
}

// copyDisks takes atomic snapshots of all disks, at one instant at which none is damaged.
func (o *operator) copyDisks() error {
	streams, err := o.sample()
	if err != nil || slices.ContainsFunc(o.Nodes(), (*Server).hasDamage) {
		return err
	}
	b := &backup{streams: streams}
	for _, s := range o.Nodes() {
		b.disks = append(b.disks, s.FS().KillClone())
	}
	o.backups[copiedDisks] = b
	return nil
}

// holdsBackup reports whether a node's disk has the only copy of a backup.
func (o *operator) holdsBackup(s *Server) bool {
	return o.backups[firstBackup] != nil && o.backups[firstBackup].holder == s
}

// moveBackups notes where the backups are after a change of store. They move to S3, and never to
// the members' disks.
func (o *operator) moveBackups() {
	if o.store == "" {
		delete(o.backups, namedBackup)
		delete(o.backups, firstBackup)
	} else if b := o.backups[firstBackup]; b != nil {
		b.holder = nil
	}
}

// backupsIn returns the sorted names of the backups of which a store has any part.
func (c *Cluster) backupsIn(url string) (names []string, err error) {
	store, err := c.OpenStore(context.Background(), coldstore.Description{URL: url})
	if err != nil {
		return nil, err
	}
	ids, err := manifest.Backups(context.Background(), store, 1)
	for _, id := range ids {
		names = append(names, id.Name)
	}
	return names, err
}

// checkBackups restores each backup in place of the successor s. A backup must have what was
// acknowledged before it was requested, and nothing that the successor lacks.
func (o *operator) checkBackups(ctx context.Context, s *Server) error {
	final := map[string][]byte{}
	for _, b := range o.backups {
		for name := range b.streams {
			reply, err := wire.Patient{Client: s.Wire()}.ReadAll(ctx, name)
			if err != nil {
				return err
			}
			final[name] = reply.Body
		}
	}
	for i, kind := range slices.Sorted(maps.Keys(o.backups)) {
		s.Stop()
		if err := o.restoreBackup(ctx, s, kind, fmt.Sprint("s3://simulation/restored-", i)); err != nil {
			return fmt.Errorf("restore the %s: %w", kind, err)
		}
		for name, saved := range o.backups[kind].streams {
			got, err := wire.Patient{Client: s.Wire()}.ReadAll(ctx, name)
			if err != nil || !got.OK() || !bytes.HasPrefix(got.Body, saved) || !bytes.HasPrefix(final[name], got.Body) {
				return fmt.Errorf("the %s has %d bytes of %s (status %d, %v), want a prefix of %d to %d bytes",
					kind, len(got.Body), name, got.Status, err, len(saved), len(final[name]))
			}
		}
		o.Count(operatorPrefix+"restore of a "+kind, 1)
	}
	return nil
}

// restoreBackup starts a standalone node from a backup. A named one is restored to another store.
func (o *operator) restoreBackup(ctx context.Context, s *Server, kind, to string) (err error) {
	var disk *Disk
	b := o.backups[kind]
	flags := []string{"--backup", b.name, "--to", to, "--promote"}
	switch {
	case kind == copiedDisks:
		to = ""
		disk, _, err = o.Recover(s, b.disks)
	case kind == copiedBackup:
		disk, _, err = o.Restore(s, copiesURL, flags...)
	case b.holder != nil:
		disk, _, err = o.RestoreDirectory(s, b.holder, flags...)
	default:
		disk, _, err = o.Restore(s, o.store, flags...)
	}
	if err != nil {
		return err
	}
	return startAlone(ctx, s, disk, to)
}

// TestLostAppendsAreReported shows that the checks of backups and of the feeders' streams can fail.
func TestLostAppendsAreReported(t *testing.T) {
	t.Parallel()
	p := NewPlan(1, time.Minute)
	p.Nodes, p.Edges, p.Config.Groups, p.Mix.On = 1, 0, 1, []string{saturationMode}
	Run(t, fitSaturation(p), func(c *Cluster) (err error) {
		ctx := context.Background()
		var l *load
		var o *operator
		if err := inTurn(
			func() error { return c.Start(ctx) },
			func() error { l, err = newLoad(c); return err },
			func() error { return l.Prepare(ctx) },
			func() error { l.feeders, err = newFeeders(l); return err },
			func() error { o = newOperator(c, l); return o.keepBackup(namedBackup) },
		); err != nil {
			return err
		}
		node, f := c.Nodes()[0], l.feeders[0]
		if _, err := node.Wire().Append(ctx, f.stream, f.line(0)); err != nil {
			return err
		}
		ended, end := context.WithCancel(ctx)
		end()
		if err := f.run(ended); err == nil || !strings.Contains(err.Error(), "that differ") {
			return fmt.Errorf("an append that the feeder has not sent is reported as: %v", err)
		}
		o.backups[namedBackup].streams[f.stream] = f.line(0)
		if err := o.checkBackups(ctx, node); err == nil || !strings.Contains(err.Error(), "want a prefix of 64") {
			return fmt.Errorf("an append that the backup lacks is reported as: %v", err)
		}
		return nil
	})
}
