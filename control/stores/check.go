package stores

import (
	"context"
	"errors"
	"time"

	"ursula/core/cold/repair"
	"ursula/core/objstore"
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
		pass := m.patrol.CheckNow(c.Run, m.node.Needs, func(ctx context.Context, found func(string, bool)) error {
			m.ForgetDirectories() // they may have been removed with the copies
			return m.refill(ctx, ctx, found)
		})
		checked = repair.Checked{Done: pass.Done, Read: pass.Read, Of: pass.Of, Healed: pass.Healed, Unhealed: pass.Unhealed}
		err = pass.Err
	}
	if err != nil {
		checked.Error = err.Error()
	}
	if m.Peers != nil && checked.Done {
		m.Peers.Mirror().Rescan() // for copies that have disappeared
	}
	return &checked
}

func (m *Manager) checkSizes(ctx context.Context, checked *repair.Checked) error {
	healing, cancel := context.WithTimeout(ctx, healSizesFor)
	defer cancel()
	for object, err := range m.current.List(ctx, "") {
		if err != nil {
			return err
		}
		switch size := m.node.Size(object.Key); {
		case size == 0 || size == object.Size:
		case healing.Err() == nil && m.healer.Restore(healing, object.Key):
			checked.Healed++
		case len(checked.Unhealed) < repair.MaxSuspects:
			checked.Unhealed = append(checked.Unhealed, object.Key)
		}
	}
	if m.Peers == nil || m.Peers.joining() { // a joining member is known to lack copies
		return nil
	}
	return m.refill(ctx, healing, func(key string, fetched bool) {
		if fetched {
			checked.Healed++
		} else if len(checked.Missing) < repair.MaxSuspects {
			checked.Missing = append(checked.Missing, key)
		}
	})
}

// refill looks for the objects that this member's replicas refer to, and calls found for each that
// it lacked. It fetches them until fetching ends. A standalone node has no peers, and the repair
// itself finds what it lacks.
func (m *Manager) refill(ctx, fetching context.Context, found func(key string, fetched bool)) error {
	if m.Peers == nil {
		return nil
	}
	for _, prefix := range m.node.Catalog.Prefixes() {
		for _, key := range m.node.Catalog.Named(prefix) {
			if _, err := m.Peers.own.Stat(ctx, key); err == nil {
				continue
			} else if !errors.Is(err, objstore.ErrNotFound) {
				return err
			}
			err := fetching.Err()
			if err == nil {
				if err = m.Peers.Mirror().Fetch(fetching, key); err != nil {
					// The object may have been deleted. If that stays unknown, it counts as needed.
					err = errors.Join(err, m.node.CatchUp(fetching, key))
				}
			}
			if err == nil || m.node.Needs(key) {
				found(key, err == nil)
			}
		}
	}
	return ctx.Err()
}
