package stores

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"ursula/core/cold/repair"
	"ursula/core/objstore/peerstore"
)

// healSizesFor is how long a comparison of sizes heals copies. It then only lists them, and leaves
// them to the mirror.
const healSizesFor = 2 * time.Second

// CheckCopies carries out a repair.Check. It returns nil unless the store is on this node's disk.
func (m *Manager) CheckCopies(ctx context.Context, c repair.Check) *repair.Checked {
	if m.healer == nil {
		return nil
	}
	var checked repair.Checked
	var err error
	if c.Run == "" {
		checked, err = m.checkSizes(ctx)
	} else {
		checked, err = m.checkChecksums(c.Run)
	}
	if err != nil {
		checked.Error = err.Error()
	}
	return &checked
}

// faultyCopy is this node's copy of an object, which is either bad or absent.
type faultyCopy struct {
	key    string
	bad    bool // the disk has the copy, but with wrong content; false if the copy is absent
	healed bool // the disk now has a good copy
}

// checkChecksums returns the progress of a pass that reads every copy. The first call with a run
// starts the pass.
func (m *Manager) checkChecksums(run string) (repair.Checked, error) {
	pass := m.checksumScan.CheckNow(run, m.node.Needs, m.fetchAbsentCopies)
	checked := repair.Checked{Done: pass.Done, Read: pass.Read, Of: pass.Of, Healed: pass.Healed, Unhealed: pass.Unhealed}
	return checked, pass.Err
}

// fetchAbsentCopies is the last step of a pass, a heal.Refill.
func (m *Manager) fetchAbsentCopies(ctx context.Context, found func(key string, fetched bool)) error {
	m.ForgetDirectories() // they may have been removed with the copies
	if m.Peers == nil {
		return nil // a standalone node has no mirror, and the repair itself finds what it lacks
	}
	mirror := m.Peers.Mirror()
	defer mirror.Retry()
	copies, err := scanMirror(ctx, mirror)
	for _, c := range copies {
		if c.bad {
			continue // the pass has dealt with the copies that exist
		}
		c.healed = m.healCopy(ctx, mirror, c)
		if m.isReported(c) {
			found(c.key, c.healed)
		}
	}
	return errors.Join(err, ctx.Err())
}

// checkSizes finds the copies that are absent or have the wrong size, without reading them.
func (m *Manager) checkSizes(ctx context.Context) (repair.Checked, error) {
	healing, cancel := context.WithTimeout(ctx, healSizesFor)
	defer cancel()
	if m.Peers == nil {
		return m.checkStandaloneSizes(ctx, healing)
	}
	return m.checkMemberSizes(ctx, healing)
}

// checkMemberSizes heals copies until healing ends, and lists the remaining ones.
func (m *Manager) checkMemberSizes(ctx, healing context.Context) (repair.Checked, error) {
	checked := repair.Checked{Done: true}
	mirror := m.Peers.Mirror()
	defer mirror.Retry()
	copies, err := scanMirror(ctx, mirror)
	for _, c := range copies {
		if !c.bad && m.Peers.joining() {
			continue // a joining member is known to lack copies
		}
		c.healed = m.healCopy(healing, mirror, c)
		if m.isReported(c) {
			c.addTo(&checked)
		}
	}
	return checked, errors.Join(err, ctx.Err())
}

// checkStandaloneSizes finds only bad copies. The repair itself finds the absent ones.
func (m *Manager) checkStandaloneSizes(ctx, healing context.Context) (repair.Checked, error) {
	checked := repair.Checked{Done: true}
	for object, err := range m.current.List(ctx, "") {
		if err != nil {
			return checked, err
		}
		if size := m.node.Size(object.Key); size == 0 || size == object.Size {
			continue
		}
		c := faultyCopy{key: object.Key, bad: true}
		if healing.Err() == nil {
			// There is no other copy, but the attempt reports the damage.
			c.healed = m.healer.Restore(healing, c.key)
		}
		c.addTo(&checked)
	}
	return checked, nil
}

// scanMirror has the mirror scan the disk now, and returns the faulty copies in the order of their
// keys. After an error, the list may be incomplete.
func scanMirror(ctx context.Context, mirror *peerstore.Mirror) ([]faultyCopy, error) {
	isBad, err := mirror.Scan(ctx)
	var copies []faultyCopy
	for _, key := range slices.Sorted(maps.Keys(isBad)) {
		copies = append(copies, faultyCopy{key: key, bad: isBad[key]})
	}
	return copies, err
}

// healCopy replaces a bad copy or fetches an absent one, and reports whether it has succeeded. It
// makes no attempt once ctx has ended.
func (m *Manager) healCopy(ctx context.Context, mirror *peerstore.Mirror, c faultyCopy) bool {
	if ctx.Err() != nil {
		return false
	}
	if c.bad {
		return m.healer.Restore(ctx, c.key)
	}
	err := mirror.Fetch(ctx, c.key)
	if err != nil {
		// The object may have been deleted. If that stays unknown, it counts as needed.
		_ = m.node.CatchUp(ctx, c.key)
	}
	return err == nil
}

// isReported is false for a copy that is still absent and that the node no longer needs. For
// example, a compaction has deleted the object since the scan.
func (m *Manager) isReported(c faultyCopy) bool {
	return c.healed || c.bad || m.node.Needs(c.key)
}

// addTo records c in the result of a check. Each list has at most repair.MaxSuspects keys.
func (c faultyCopy) addTo(checked *repair.Checked) {
	switch {
	case c.healed:
		checked.Healed++
	case c.bad && len(checked.Unhealed) < repair.MaxSuspects:
		checked.Unhealed = append(checked.Unhealed, c.key)
	case !c.bad && len(checked.Missing) < repair.MaxSuspects:
		checked.Missing = append(checked.Missing, c.key)
	}
}
