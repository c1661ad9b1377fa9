package cluster

import (
	"testing"
	"time"

	"ursula/integration/lib/harness"
)

// TestAlertsNameTheSickNode gives each node another fault in turn. infra/monitoring checks how long
// the rules take.
func TestAlertsNameTheSickNode(t *testing.T) {
	harness.Parallel(t)
	c := startWatched(t, nil)
	p := startPrometheus(t, c)
	p.awaitSamples(t, len(c.All()))

	heal := c.Node(1).DelayDisk(harness.Syncs, 700*time.Millisecond)
	p.awaitFiring(t, "UrsulaMemberSlow", c.Node(1))
	heal()

	heal = c.Node(2).DelayDisk(harness.Syncs+","+harness.Writes, harness.Hang)
	p.awaitFiring(t, "UrsulaDiskStalled", c.Node(2))
	heal()

	c.Node(3).Kill()
	c.Configure(3, []int{1, 2, 3}, "--unfit-below", "100000TiB")
	c.Node(3).Relaunch()
	p.awaitFiring(t, "UrsulaDiskPressure", c.Node(3))
	for _, a := range p.alerts(t) { // on a busy machine, other nodes may be stalled or slow too
		if a.Labels.Alertname == "UrsulaDiskPressure" && a.Labels.Instance != instance(c.Node(3)) {
			t.Errorf("an alert names another node: %+v", a)
		}
	}
}
