package cluster

import (
	"errors"
	"slices"
	"testing"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/node"
	"ursula/core/node/datadir"
	"ursula/core/storage/vfs"
)

// TestFirstVotersDoNotChange has an initial member open its groups for the first time when one of
// them has moved.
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
	var initialMembers []membership.InitialMember
	ids := []string{"1", "2", "3", "4"}
	for _, id := range ids {
		initialMembers = append(initialMembers, membership.InitialMember{ID: id, Disk: "disk " + id, Store: "s3://bucket", Replicas: 3})
	}
	first := placement.Initial(initialMembers, 4)
	moved := placement.Placement{Version: 2, Groups: slices.Clone(first.Groups)}
	moved.Groups[1] = []string{"1", "3", "4"}
	if err := errors.Join(members.SetInitialMembers(initialMembers, first), d.Form("c", 4, ids), members.LearnPlacement(moved)); err != nil {
		t.Fatal(err)
	}
	if got, want := members.initialVoters()(1), []string{"2", "3", "4"}; !slices.Equal(got, want) {
		t.Errorf("the first voters of a group that has moved are %v, want %v", got, want)
	}
}

// The agent lists all machines as peers, also lost ones. As joining members they would block its
// replacements.
func TestOnlyAFounderThatHasAskedItsPeersInvitesThem(t *testing.T) {
	for want, traits := range map[int]membership.Traits{0: {}, 1: {Replicas: 3, Splits: true}} {
		d, err := datadir.Claim(datadir.Options{FS: vfs.OS{}, Dir: t.TempDir(), NodeID: "1", Engine: node.RaftWAL})
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		members, err := openRoster(Options{Directory: d, Peers: map[string]string{"1": "h:1", "2": "h:2"}}, func(membership.List) {}, func() {})
		if err != nil {
			t.Fatal(err)
		}
		initialMember := membership.InitialMember{ID: "1", Address: "h:1", Disk: d.Identity().Disk, Traits: traits}
		if err := errors.Join(members.SetInitialMembers([]membership.InitialMember{initialMember}, placement.Placement{}), d.Form("c", 3, []string{"1"})); err != nil {
			t.Fatal(err)
		}
		if got := members.initialList().Count(membership.Joining); got != want {
			t.Errorf("a founder with the traits %+v invites %d nodes, want %d", traits, got, want)
		}
	}
}
