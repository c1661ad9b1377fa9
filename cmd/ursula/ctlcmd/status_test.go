package ctlcmd

import (
	"strings"
	"testing"

	"ursula/control/admin"
	"ursula/control/placement"
)

func TestTheStatusTellsOfSplits(t *testing.T) {
	s := admin.Status{Status: placement.Status{Groups: []placement.GroupStatus{{ID: 0}, {ID: 1, Into: 3}, {ID: 2}}}}
	var out strings.Builder
	if err := printStatus(&out, s, false); err != nil || !strings.Contains(out.String(), "\nSPLITTING\ngroup 1, into 1 and 3\n") {
		t.Errorf("%v\n%s", err, out.String())
	}
}
