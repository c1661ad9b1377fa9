package terraform_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/testtier"
)

const (
	service = "module.edge[0].aws_ecs_service.this"
	rule    = "module.edge[0].aws_lb_listener_rule.all"
)

// closingPolicy allows everything with streams, and closes the admin port.
const closingPolicy = `allow = [
  {subject = "*", may = ["read", "append", "create", "delete", "manage"], bucket = "*", streams = ["**"]},
  {subject = "operator", may = ["administer"]},
]`

// testSwitches turns edges, the Lambda and a policy on, and off again. Clients always have somebody
// who answers.
func testSwitches(t *testing.T, w *workspace, aws *account) {
	before := w.price()
	write(t, filepath.Join(w.dir, "policy.toml"), closingPolicy)
	on := []string{"-var", "edges=true", "-var", "lambda=true", "-var", "policy=policy.toml"}
	changes, steps := w.apply(on...)
	var documented int
	_, row, _ := strings.Cut(read(t, "docs/reference/aws.md"), "| edges | ")
	_, err := fmt.Sscanf(row, "$%d a month", &documented)
	// Both totals are rounded, so their difference can be a dollar off the rounded price of the
	// edges.
	if added := w.price() - before; err != nil || max(added-documented, documented-added) > 1 {
		t.Errorf("edges add $%d a month, but docs/reference/aws.md says $%d: %v", added, documented, err)
	}
	testOnly(t, changes, "create")
	testOrder(t, steps, "create_complete "+service, "create_start "+rule)
	if testtier.IsLong() { // TestUpgradeFromRelease also ends with an empty plan of both
		w.settled(on...)
	}
	state := w.state()
	t.Run("rehearsal", func(t *testing.T) { testRehearsal(t, w.in(t), aws, state) })
	t.Run("who gets what", func(t *testing.T) { testRules(t, state) })
	t.Run("no server can touch versions", func(t *testing.T) { testRolesCannotTouchVersions(t, state) })

	changes, steps = w.apply("-var", "remove_policy=true")
	testOnly(t, changes, "delete")
	testOrder(t, steps, "delete_complete "+rule, "delete_start "+service)
}

// price returns the list price of a month, in US dollars.
func (w *workspace) price() (dollars int) {
	w.t.Helper()
	if _, err := fmt.Sscanf(w.run("output", "-raw", "price"), "$%d", &dollars); err != nil {
		w.t.Fatal(err)
	}
	return dollars
}

// testOnly checks that the nodes only hear of the edges, and that nothing happens to the listener.
func testOnly(t *testing.T, changes []string, action string) {
	t.Helper()
	for _, change := range changes {
		ours := strings.HasPrefix(change, action+" module.edge[0].") || strings.HasPrefix(change, action+" module.lambda[0].") ||
			strings.HasPrefix(change, action+" module.telemetry.aws_cloudwatch_metric_alarm.health[") && strings.HasSuffix(change, `-edge"]`) ||
			change == action+` module.telemetry.aws_cloudwatch_metric_alarm.silent["edge"]` || change == action+` module.nodes.aws_s3_object.file["policy.toml"]`
		if !ours && change != "update module.nodes.aws_s3_object.cluster" && change != "update module.telemetry.aws_cloudwatch_dashboard.this" {
			t.Errorf("the switch does this, too: %s", change)
		}
	}
}

func testOrder(t *testing.T, steps []string, first, then string) {
	t.Helper()
	if a, b := slices.Index(steps, first), slices.Index(steps, then); a < 0 || b < a {
		t.Errorf("%q is not before %q: %d, %d", first, then, a, b)
	}
}
