package node

import (
	"context"

	"ursula/core/cold/audit"
	"ursula/core/cold/backup"
	"ursula/core/cold/heartbeat"
	"ursula/core/cold/manifest"
)

// This file keeps cmd/ursula/server compiling until it uses Cold.

// Backup is backup.Status in its earlier form.
type Backup struct {
	backup.Status
	Gone    bool
	Damaged map[string]int
}

// Backups forwards to Cold.
func (n *Node) Backups(ctx context.Context) (all []Backup, err error) {
	found, err := n.cold.Backups.Backups(ctx)
	for _, b := range found {
		all = append(all, Backup{b, b.Deleted, map[string]int{b.FirstMissing: b.Missing}})
	}
	return all, err
}

// CreateBackup forwards to Cold.
func (n *Node) CreateBackup(ctx context.Context, id manifest.BackupID) error {
	return n.cold.Backups.CreateBackup(ctx, id.Name, id.Request)
}

// DeleteBackup forwards to Cold.
func (n *Node) DeleteBackup(ctx context.Context, name string) error {
	return n.cold.Backups.DeleteBackup(ctx, name)
}

// LookAtBackups forwards to Cold.
func (n *Node) LookAtBackups() { n.flusher.Kick() }

// AwaitStore forwards to Cold.
func (n *Node) AwaitStore(ctx context.Context) error { return n.cold.Gate.Wait(ctx) }

// Statuses forwards to Cold.
func (n *Node) Statuses(ctx context.Context) heartbeat.Statuses {
	return n.cold.Heartbeat.Statuses(ctx)
}

// Audited forwards to Cold.
func (n *Node) Audited() audit.Options { return n.cold.Audit }

// LearnIdentity forwards to Cold.
func (n *Node) LearnIdentity(ctx context.Context) {
	n.directory.store.Store(n.cold.Identity)
	n.cold.Identity.Learn(ctx)
}

// Store forwards to Cold.
func (d *Directory) Store() manifest.Identity {
	if id := d.store.Load(); id != nil {
		return id.Known()
	}
	return manifest.Identity{}
}

// ReadStoreIdentity forwards to Cold.
func ReadStoreIdentity(ctx context.Context, n *Node) (manifest.Identity, error) {
	return n.cold.Identity.Read(ctx)
}
