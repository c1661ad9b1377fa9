package cluster

import (
	"errors"
	"slices"
	"testing"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/node"
	"ursula/core/storage/datadir"
	"ursula/core/storage/vfs"
)

// TestFirstVotersDoNotChange has a founder open its groups for the first time when one of them has moved.
func TestFirstVotersDoNotChange(t *testing.T) {
	d, err := datadir.Claim(datadir.Options{FS: vfs.OS{}, Dir: t.TempDir(), NodeID: "1", Engine: node.RaftWAL})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	members, err := openRoster(Options{Directory: d}, func(membership.List) {}, func() {})
	if err != nil {
		t.Fatal(err)
	}
	var founders []membership.Founder
	ids := []string{"1", "2", "3", "4"}
	for _, id := range ids {
		founders = append(founders, membership.Founder{ID: id, Disk: "disk " + id, Traits: membership.Traits{Store: "s3://bucket", Replicas: 3}})
	}
	first := placement.Initial(founders, 4)
	moved := placement.Placement{Version: 2, Groups: slices.Clone(first.Groups)}
	moved.Groups[1] = []string{"1", "3", "4"}
	if err := errors.Join(members.SetFounders(founders, first), d.Form("c", 4, ids), members.LearnPlacement(moved)); err != nil {
		t.Fatal(err)
	}
	if got, want := members.firstVoters()(1), []string{"2", "3", "4"}; !slices.Equal(got, want) {
		t.Errorf("the first voters of a group that has moved are %v, want %v", got, want)
	}
}
