package stores

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"ursula/core/cold/repair"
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
		checked.Done, err = true, m.checkSizes(ctx, &checked)
	} else {
		pass := m.checksumScan.CheckNow(c.Run, m.node.Needs, func(ctx context.Context, found func(string, bool)) error {
			m.ForgetDirectories() // they may have been removed with the copies
			// The pass has dealt with the copies that exist.
			return m.refill(ctx, ctx, func(bad bool) bool { return !bad }, func(key string, _, fetched bool) { found(key, fetched) })
		})
		checked = repair.Checked{Done: pass.Done, Read: pass.Read, Of: pass.Of, Healed: pass.Healed, Unhealed: pass.Unhealed}
		err = pass.Err
	}
	if err != nil {
		checked.Error = err.Error()
	}
	return &checked
}

func (m *Manager) checkSizes(ctx context.Context, checked *repair.Checked) error {
	healing, cancel := context.WithTimeout(ctx, healSizesFor)
	defer cancel()
	found := func(key string, bad, fetched bool) {
		switch {
		case fetched:
			checked.Healed++
		case bad && len(checked.Unhealed) < repair.MaxSuspects:
			checked.Unhealed = append(checked.Unhealed, key)
		case !bad && len(checked.Missing) < repair.MaxSuspects:
			checked.Missing = append(checked.Missing, key)
		}
	}
	if m.Peers != nil {
		// A joining member is known to lack copies.
		return m.refill(ctx, healing, func(bad bool) bool { return bad || !m.Peers.joining() }, found)
	}
	for object, err := range m.current.List(ctx, "") {
		if err != nil {
			return err
		}
		if size := m.node.Size(object.Key); size != 0 && size != object.Size {
			// There is no other copy, but the attempt reports the damage.
			found(object.Key, true, healing.Err() == nil && m.healer.Restore(healing, object.Key))
		}
	}
	return nil
}

// refill has the mirror scan now, fetches the included copies until fetching ends, and calls found
// for each. A copy is either bad or absent. A standalone node has no mirror, and the repair itself
// finds what it lacks.
func (m *Manager) refill(ctx, fetching context.Context, include func(bad bool) bool, found func(key string, bad, fetched bool)) error {
	if m.Peers == nil {
		return nil
	}
	mirror := m.Peers.Mirror()
	missing, err := mirror.Scan(ctx)
	defer mirror.Retry()
	for _, key := range slices.Sorted(maps.Keys(missing)) {
		bad, fetched := missing[key], false
		switch {
		case !include(bad):
			continue
		case fetching.Err() != nil:
		case bad:
			fetched = m.healer.Restore(fetching, key)
		default:
			if fetched = mirror.Fetch(fetching, key) == nil; !fetched {
				// The object may have been deleted. If that stays unknown, it counts as needed.
				_ = m.node.CatchUp(fetching, key)
			}
		}
		if fetched || bad || m.node.Needs(key) {
			found(key, bad, fetched)
		}
	}
	return errors.Join(err, ctx.Err())
}
