package agent

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// TestAMachineNeverLaunches boots two of three machines. Status and alarm say so, and a restart
// waits for the third.
func TestAMachineNeverLaunches(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	const absent = "node c is wanted, but is not a member"
	s := newSite(t, "a", "b", "c")
	a, b := s.boot("a", s.at["a"]), s.boot("b", s.at["b"])
	awaitVerdict := func(want string) {
		await(t, func(ctx context.Context) error {
			said, err := harness.TryCommand(ctx, nil, "ctl", "cluster", "status", "--admin", "http://"+s.at["a"].admin)
			if !strings.Contains(said, "\n"+want) || (err == nil) != strings.Contains(said, "\nhealthy\n") {
				return fmt.Errorf("want %q and the matching exit status, got %v:\n%s", want, err, said)
			}
			return nil
		})
	}
	await(t, func(ctx context.Context) error { return s.at["a"].whole(ctx, 2) })
	awaitVerdict("not healthy: " + absent)
	await(t, func(context.Context) error { return a.said("alarm: " + absent) })

	s.wanted["serve"].(map[string]any)["long-poll-timeout"] = "2s"
	s.write()
	await(t, func(context.Context) error {
		if a.said("would have no quorum") == nil {
			return nil
		}
		return b.said("would have no quorum")
	})

	s.boot("c", s.at["c"])
	for _, m := range []*machine{a, b} {
		await(t, func(context.Context) error { return m.said("the node runs what is wanted") })
	}
	awaitVerdict("healthy")
}
