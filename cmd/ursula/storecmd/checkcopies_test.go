package storecmd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/cold/repair"
	"ursula/core/restore"
)

// checking is a cluster whose node 1 needs some polls and misses one of them, and whose node 2 is
// down.
type checking struct {
	repair.Cluster
	polls    int
	unhealed []string
}

func (*checking) Describe(context.Context) (d repair.Description, _ error) { return d, nil }

func (c *checking) Check(context.Context, repair.Check) ([]repair.Checked, error) {
	c.polls++
	return []repair.Checked{
		{Node: "1", Silent: c.polls == 2, Done: c.polls > showCopiesEvery, Unhealed: c.unhealed}, {Node: "2", Silent: true},
	}, nil
}

func TestARepairWaitsForTheMembersChecks(t *testing.T) {
	for _, left := range [][]string{nil, {"k"}} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			c := &checking{unhealed: []string{"k"}}
			err := repairPrinter{out: &out, notes: &out}.withCheckedCopies(t.Context(), c, nil, func(suspects []string) error {
				if c.polls <= showCopiesEvery || !slices.Equal(suspects, c.unhealed) {
					t.Errorf("the repair began after %d polls, with %v", c.polls, suspects)
				}
				c.unhealed = left
				return nil
			})
			if (err == nil) != (left == nil) || !strings.Contains(out.String(), "not checked: node 2") || !strings.Contains(out.String(), "progress: node 1") {
				t.Errorf("with %v left: %v\n%s", left, err, &out)
			}
		})
	}
}

func TestADryRunChecksNoCopies(t *testing.T) {
	var out strings.Builder
	c := new(checking)
	err := repairPrinter{out: &out, dryRun: true}.withCheckedCopies(t.Context(), c, nil, func([]string) error { return nil })
	if err != nil || c.polls != 0 || !strings.Contains(out.String(), "not checked") {
		t.Errorf("%v after %d polls: %s", err, c.polls, &out)
	}
}

func TestVerifyingADirectoryAdvisesARepair(t *testing.T) {
	var out strings.Builder
	cmd := new(cobra.Command)
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	err := printObjects(cmd, coldstore.Description{}, &restore.Findings{OnlyObjects: true, Damage: []error{errors.New("short")}})
	if err == nil || !strings.Contains(out.String(), "ursula ctl cold repair") {
		t.Errorf("%v: %s", err, &out)
	}
}
