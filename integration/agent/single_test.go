package agent

import (
	"context"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// TestASingleNodeRestarts changes the settings of a node that has nobody to hand its groups to.
func TestASingleNodeRestarts(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	s := newSite(t, "a")
	a := s.start()["a"]
	s.wanted["serve"].(map[string]any)["long-poll-timeout"] = "2s"
	s.write()
	await(t, func(context.Context) error { return a.said("the node runs what is wanted") })
	s.awaitWhole()
}
