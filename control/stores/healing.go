package stores

import (
	"context"
	"path/filepath"

	"ursula/core/cold"
	"ursula/core/cold/heal"
	"ursula/core/objstore"
	"ursula/core/objstore/peerstore"
)

// patrolFile is the file in the data directory that says how far the local objects have been
// checked.
const patrolFile = "patrol.json"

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
	m.patrol = heal.NewPatrol(heal.PatrolOptions{
		Objects: m.current,
		Healer:  m.healer,
		FS:      o.FS,
		File:    filepath.Join(o.Data, patrolFile),
		Pacer:   o.Pacer,
		Log:     o.Log,
	})
	return m.healer
}

func (m *Manager) startHealing(ctx context.Context) {
	if m.healer == nil {
		return
	}
	m.healing.Go(func() { m.patrol.Run(ctx) })
	if m.Peers != nil {
		m.healing.Go(func() { m.healer.Retry(ctx, m.damagedCopies) })
	}
}

// reportCopy implements heal.Options.Report. The auditor notices by itself when a copy is good
// again.
func (m *Manager) reportCopy(key string, found heal.Finding) {
	if found != heal.Intact {
		m.Auditor.Report(cold.Damage{Key: key, Anywhere: true})
	}
}

// damagedCopies returns the keys of the local copies that are on the list of damage. The mirror
// fetches the missing ones.
func (m *Manager) damagedCopies() (keys []string) {
	for _, d := range m.Auditor.Objects() {
		if !d.Missing() {
			keys = append(keys, d.Key)
		}
	}
	return keys
}

// stopHealing waits for the patrol and the retries, whose context must have ended, and ends the
// repairs.
func (m *Manager) stopHealing() {
	m.healing.Wait()
	if m.healer != nil {
		m.healer.Close()
	}
}

// HealStats returns the statistics of repairs and of the patrol, which are zero with S3. Call it
// after Open.
func (m *Manager) HealStats() (heal.Stats, heal.PatrolStats) {
	if m.healer == nil {
		return heal.Stats{}, heal.PatrolStats{}
	}
	return m.healer.Stats(), m.patrol.Stats()
}
