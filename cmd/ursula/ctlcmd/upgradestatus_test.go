package ctlcmd

import (
	"strings"
	"testing"

	"ursula/control/admin"
	"ursula/control/placement"
)

func TestTheStatusNamesTheMembersThatAnUpgradeWaitsFor(t *testing.T) {
	const waits = "\nfeature version 9; version 10 waits for nodes that are down or not upgraded: "
	for _, c := range []struct {
		supported [3]uint64 // 0 for a member that is down
		want      string
	}{
		{[3]uint64{9, 9, 9}, ""},
		{[3]uint64{9, 9, 0}, ""},
		{[3]uint64{10, 10, 9}, waits + "c\n"},
		{[3]uint64{0, 9, 10}, waits + "a, b\n"},
		{[3]uint64{10, 10, 10}, ""},
	} {
		var status admin.Status
		status.FeatureVersion = 9
		for i, id := range []string{"a", "b", "c"} {
			status.Members = append(status.Members, placement.MemberStatus{ID: id, Disk: id, Features: placement.Features{Supported: c.supported[i]}})
		}
		var got strings.Builder
		if printUpgrade(&got, status); got.String() != c.want {
			t.Errorf("with the versions %v: %q, want %q", c.supported, got.String(), c.want)
		}
	}
}
