package node

import "testing"

// Prometheus takes any decrease of a counter for a restart, and reports the remaining value as new events.
func TestClusterCountersSurviveADroppedReplica(t *testing.T) {
	onMoving(t, withOneGroup, func(t *testing.T, m *moving) {
		m.finish(0)
		p := m.leader(0)
		before := p.ClusterStats().Elections
		m.move(0, p.id, m.outside(0)[0])
		if after := p.ClusterStats().Elections; before.Won == 0 || after.Won < before.Won || after.Begun < before.Begun || after.Changes < before.Changes {
			t.Errorf("%+v with the replica, %+v after it was dropped", before, after)
		}
	})
}
