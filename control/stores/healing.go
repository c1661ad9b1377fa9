package stores

import (
	"context"
	"path/filepath"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold"
	"ursula/core/cold/heal"
	"ursula/core/objstore"
	"ursula/core/objstore/peerstore"
)

// checksumScanFile is the file in the data directory that says how far the local objects have been
// checked.
const checksumScanFile = "patrol.json"

// openHealing prepares the checks and repairs of a store on this node's disk. It returns the store
// for a member's reads.
func (m *Manager) openHealing(local objstore.Store) objstore.Store {
	o := &m.options
	if o.Store.Shared() || o.Volatile {
		return local
	}
	options := heal.Options{Local: local, MaxObject: peerstore.DefaultMaxObject, Report: m.reportCopy, Log: o.Log}
	if m.Peers != nil {
		options.Remote, options.Peers = m.Peers.client, m.Peers.Holders
	}
	m.healer = heal.New(options)
	m.checksumScan = heal.NewChecksumScan(heal.ChecksumScanOptions{
		Objects: m.current,
		Healer:  m.healer,
		FS:      o.FS,
		File:    filepath.Join(o.Data, checksumScanFile),
		Pacer:   o.Pacer,
		Log:     o.Log,
	})
	return m.healer
}

func (m *Manager) startHealing(ctx context.Context) {
	if m.healer == nil {
		return
	}
	m.healing.Go(func() { m.checksumScan.Run(ctx) })
	if m.Peers != nil {
		m.healing.Go(func() { m.queueListedCopies(ctx) })
	}
}

// reportCopy implements heal.Options.Report. The auditor notices by itself when a copy is good
// again.
func (m *Manager) reportCopy(key string, found heal.Finding) {
	if found != heal.Intact {
		m.Auditor.Report(cold.Damage{Key: key, Anywhere: true})
	}
	if m.Peers != nil && m.Peers.Mirror() != nil {
		m.Peers.Mirror().Checked(key, found != heal.Intact)
	}
}

// queueListedCopies gives the mirror the damaged copies on the list of damage, which may have been
// found before a restart.
func (m *Manager) queueListedCopies(ctx context.Context) {
	for pause := 10 * time.Second; backoff.Sleep(ctx, pause) == nil; pause = time.Minute {
		for _, d := range m.Auditor.Objects() {
			if !d.Missing() {
				m.Peers.Mirror().Checked(d.Key, true)
			}
		}
	}
}

// stopHealing waits for the goroutines of startHealing, whose context must have ended, and ends the
// repairs.
func (m *Manager) stopHealing() {
	m.healing.Wait()
	if m.healer != nil {
		m.healer.Close()
	}
}

// HealStats returns the statistics of repairs and of the checksum scan, which are zero with S3.
// Call it after Open.
func (m *Manager) HealStats() (heal.Stats, heal.ChecksumScanStats) {
	if m.healer == nil {
		return heal.Stats{}, heal.ChecksumScanStats{}
	}
	return m.healer.Stats(), m.checksumScan.Stats()
}
