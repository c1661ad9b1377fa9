package stores

import (
	"context"
	"time"

	"ursula/core/cold/repair"
)

// healSizesFor is how long a comparison of sizes heals copies. It then only lists them, and leaves them to the mirror.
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
		pass := m.patrol.CheckNow(c.Run, m.node.Needs)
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
	return nil
}
